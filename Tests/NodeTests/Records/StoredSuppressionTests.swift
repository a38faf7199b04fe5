import Cluster
import Journal
import Primitives
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite("Suppressions in the store", .timeLimited)
struct StoredSuppressionTests {
    private func record(_ address: String, _ probe: NodeProbe, isRemoved: Bool = false) -> ClusterRecord {
        let write = Suppression(address: address, cause: .manual, reason: "", by: "me", at: probe.now.wall, until: nil)
            .write
        return ClusterRecord(
            key: write.key, value: isRemoved ? [] : write.value,
            version: RecordVersion(wall: probe.now.wall, node: probe.configuration.replica), expiry: nil)
    }

    private func open(_ probe: NodeProbe, with addresses: String...) {
        probe.feed(.suppressions(.storeOpened))
        probe.feed(.suppressions(.keysStored(addresses.map { KeyFilter.Hash(Suppression.key($0)) })))
        probe.feed(.suppressions(.keysLoaded))
    }

    private func address(_ text: String) -> Address { Address(parsed: Array(text.utf8)) }

    @Test("the filter contains every key, and few others", .fullOnly)
    func filter() {
        var filter = KeyFilter()
        let hashes = (0..<200_000).map { KeyFilter.Hash("user\($0)@example.net") }
        for hash in hashes[..<150_000] { filter.insert(hash) }
        let (missing, wrong) = (
            hashes[..<150_000].count { !filter.mayContain($0) }, hashes[150_000...].count { filter.mayContain($0) }
        )
        #expect(missing == 0 && wrong < 250)
    }

    @Test("every address is looked up until the keys are loaded, and then only listed ones")
    func keys() {
        let probe = NodeProbe("up").started()
        #expect(probe.node.keysToCheck(atRCPT: address("bob@b")).isEmpty)
        probe.feed(.suppressions(.storeOpened))
        #expect(probe.node.keysToCheck(atRCPT: address("Bob@b")) == ["suppression/bob@b", "suppression/@b"])
        open(probe, with: "ann@b", "@c")
        #expect(probe.node.keysToCheck(atRCPT: address("bob@b")).isEmpty)
        #expect(probe.node.keysToCheck(atRCPT: address("bob@c")) == ["suppression/@c"])
    }

    @Test("at routing, a try waits for its lookup", arguments: [false, true])
    func routing(isListed: Bool) throws {
        let probe = NodeProbe("up") { $0.suppressions.check = .routing }.started()
        open(probe, with: "ann@b.example")
        let (id, _) = probe.submit(to: "ann@b.example")
        guard case .find(let ticket, let keys)? = probe.storeRequests.first else { throw CancellationError() }
        #expect(keys == ["suppression/ann@b.example"] && probe.wanted.isEmpty)
        probe.feed(
            .suppressions(
                .lookupCompleted(
                    ticket, SuppressionLookupResult([record("ann@b.example", probe, isRemoved: !isListed)]))))
        if !isListed { try probe.deliver(id) }
        #expect(probe.results(id) == [isListed ? "suppressed" : "sent"])
    }

    @Test("a record that changes during its move is kept, and counts until it has moved too")
    func changeDuringMove() throws {
        let probe = NodeProbe("up").started()
        probe.write(["ann@b", "bob@b"].map { RecordWrite(key: Suppression.key($0), value: record($0, probe).value) })
        open(probe)
        let moving = probe.node.suppressionRecords()
        probe.write([RecordWrite(key: Suppression.key("ann@b"), value: nil)])
        probe.feed(.suppressions(.recordsMigrated(moving)))
        let (left, stored) = (probe.node.suppressionRecords(), SuppressionLookupResult(moving))
        #expect(left.map(\.key) == ["suppression/ann@b"])
        #expect(probe.node.suppression(of: address("ann@b"), stored: stored, at: probe.now) == nil)
        #expect(probe.node.suppression(of: address("bob@b"), stored: stored, at: probe.now) != nil)
        probe.feed(.suppressions(.recordsMigrated(left)))
        let restarted = try probe.restarted()
        #expect(restarted.node.suppressionRecords().isEmpty)
    }
}
