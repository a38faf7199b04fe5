import Cluster
import Journal
import Primitives
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite("Suppressions in the store", .timeLimited)
struct StoredSuppressionTests {
    private func entry(_ address: String, _ probe: NodeProbe) -> RecordWrite {
        Suppression(address: address, cause: .manual, reason: "", by: "me", at: probe.now.wall, until: nil).write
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
        probe.store(entry("ann@b", probe), entry("@c", probe))
        probe.feed(.suppressions(.keysLoaded))
        #expect(probe.node.keysToCheck(atRCPT: address("bob@b")).isEmpty)
        #expect(probe.node.keysToCheck(atRCPT: address("bob@c")) == ["suppression/@c"])
    }

    @Test("at routing, a try waits for its lookup", arguments: [false, true])
    func routing(isListed: Bool) throws {
        let probe = NodeProbe("up") { $0.suppressions.check = .routing }.started()
        let entry = entry("ann@b.example", probe)
        probe.store(isListed ? entry : RecordWrite(key: entry.key, value: nil))
        probe.diskAnswers = .onDemand
        let (id, _) = probe.submit(to: "ann@b.example")
        var wantedDuringLookup: [String]?
        probe.answerDisk { if !probe.storeRequests.isEmpty { wantedDuringLookup = wantedDuringLookup ?? probe.wanted } }
        guard case .find(_, let keys)? = probe.storeRequests.first else { throw CancellationError() }
        #expect(keys == ["suppression/ann@b.example"] && wantedDuringLookup == [])
        probe.diskAnswers = .atOnce
        if !isListed { try probe.deliver(id) }
        #expect(probe.results(id) == [isListed ? "suppressed" : "sent"])
    }
}
