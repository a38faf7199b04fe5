internal import Cluster
internal import EventLoop
internal import Node
internal import NodeServices
internal import Primitives
internal import Relay
internal import Submission
internal import Synchronization

/// Keeps canaries and their findings in the cluster's records.
final class CanaryStore: Sendable {
    /// Longer than all slots last at the longest interval. It removes the records of former upstreams and seeds.
    private static let retention = Duration.days(10)

    private struct Decoded {
        var changeCount: UInt64
        var sent: [SentCanary]
        var findings: [CanaryFinding]
    }

    private let services: NodeServices
    private let relay: RelayHandle
    private let decoded = Mutex<Decoded?>(nil)

    init(_ services: NodeServices, _ relay: RelayHandle) { (self.services, self.relay) = (services, relay) }

    /// What this node knows.
    func ledger() async -> CanaryLedger {
        let changeCount = await relay.read { node, _ in
            node.recordChangeCount(ofKind: SentCanary.kind) &+ node.recordChangeCount(ofKind: CanaryFinding.kind)
        }
        if let known = decoded.withLock({ $0 }), known.changeCount == changeCount {
            return CanaryLedger(known.sent, known.findings, at: Clock.wall())
        }
        let new = await Decoded(
            changeCount: changeCount, sent: services.recordValues(SentCanary.self),
            findings: services.recordValues(CanaryFinding.self))
        decoded.withLock { $0 = new }
        return CanaryLedger(new.sent, new.findings, at: Clock.wall())
    }

    /// What a majority knows; nil if none responds.
    func currentLedger() async -> CanaryLedger? { await services.records.catchUpRecords() ? await ledger() : nil }

    /// Runs `work` with the current ledger, while no other node plans canaries. Nil without a majority.
    func withClaim<Result>(_ work: (CanaryLedger) async -> Result?) async -> Result? {
        guard let claim = await services.requestClaims.claimRequest("canaries", among: nil) else { return nil }
        defer { services.requestClaims.release(claim) }
        guard let ledger = await currentLedger() else { return nil }
        return await work(ledger)
    }

    /// Returns whether a majority has the values. `status` reports the reasons why it may not.
    @discardableResult
    func save(_ values: [some ClusterRecordValue]) async -> Bool {
        await write(
            values.map(\.recordWrite).map {
                RecordWrite(key: $0.key, value: $0.value, expiry: Clock.wall() + Self.retention)
            })
    }

    func remove(_ canaries: [SentCanary]) async -> Bool { await write(canaries.map(\.removalWrite)) }

    private func write(_ writes: [RecordWrite]) async -> Bool {
        writes.isEmpty ? true : await services.records.write(writes) == .done
    }
}
