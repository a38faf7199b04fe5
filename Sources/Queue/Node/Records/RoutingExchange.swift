internal import Cluster
internal import Primitives
internal import Routing

/// When routing state is next shared, and how much of what the other nodes share has been read.
struct RoutingExchange: Sendable {
    /// How far each peer's gossip has been read.
    private var readGossipDigests: [ReplicaID: GossipDigest] = [:]
    private(set) var nextExchangeAt: Instant
    /// For each kind of routing record, the change count at which it was last read.
    private var readChangeCountsByKind: [String: UInt64] = [:]

    /// Kinds of the router's cluster records.
    private static let recordKinds = ["count", "spent", "warmup"]

    init(at now: Instant) { nextExchangeAt = now }

    mutating func schedule(at time: Instant) { nextExchangeAt = time }
    mutating func rereadGossip() { readGossipDigests = [:] }
    mutating func rereadRecords() { readChangeCountsByKind = [:] }

    mutating func takeUnreadGossip(of peer: ReplicaID, _ gossip: Gossip) -> [GossipRecord] {
        let (news, seen) = gossip.changedRecords(of: peer, since: readGossipDigests[peer])
        readGossipDigests[peer] = seen
        return news
    }

    /// Passes changed routing records to the router: the peers' counts, and this node's own from before a restart.
    mutating func applyRecords(_ router: inout Router, _ records: ClusterRecords, _ now: Now) {
        for kind in Self.recordKinds where records.changeCount(ofKind: kind) != readChangeCountsByKind[kind] {
            readChangeCountsByKind[kind] = records.changeCount(ofKind: kind)
            for record in records.records(prefix: kind + "/", at: now.wall) {
                router.limits.recordChanged(key: record.key, value: record.value, at: now)
                router.cost.recordChanged(key: record.key, value: record.value, at: now)
            }
        }
        router.updateDailyBudgetLimits(at: now)
    }

    func isAlone(_ router: Router, _ cluster: ClusterNode) -> Bool {
        cluster.otherNodes.isEmpty && router.limits.isAlone
    }

    /// When `shareRouting` must run next; nil on a standalone node whose router needs no timer.
    func nextDeadline(_ router: Router, _ cluster: ClusterNode) -> Instant? {
        isAlone(router, cluster) && !router.hasTimeBasedAccounting ? nil : nextExchangeAt
    }
}
