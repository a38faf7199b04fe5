internal import Cluster
internal import Primitives

/// Shares the condition of the nodes' disks by gossip, and remembers since when each has been stalled.
struct DiskStalls: Sendable {
    /// When this node first learned of each stalled disk in the cluster.
    private(set) var since: [ReplicaID: Instant] = [:]
    private var lastGossipValue = ""

    /// The new value for `Node.diskConditionGossipKey`; nil if it has not changed.
    mutating func takeGossipUpdate(_ watch: DiskWatch) -> [UInt8]? {
        let text = watch.isStalled ? Node.diskStalledGossipValue : watch.expectedWait.map { "\($0.milliseconds)" } ?? ""
        guard text != lastGossipValue else { return nil }
        lastGossipValue = text
        return Array(text.utf8)
    }

    mutating func update(stalled: Set<ReplicaID>, at now: Instant) {
        guard !stalled.isEmpty || !since.isEmpty else { return }
        since = Dictionary(uniqueKeysWithValues: stalled.map { ($0, since[$0] ?? now) })
    }

    static func conditions(
        of me: ReplicaID, _ watch: DiskWatch, peers: Set<ReplicaID>, _ gossip: Gossip, limit: Duration
    ) -> DiskConditions {
        var disks = DiskConditions()
        if watch.isStalled { disks.stalled.insert(me) }
        disks.ownWriteLatency = watch.expectedWait ?? .zero
        disks.slowestWriteLatency = disks.ownWriteLatency
        for peer in peers {
            guard let text = gossip.text(Node.diskConditionGossipKey, of: peer) else { continue }
            if text == Node.diskStalledGossipValue {
                disks.stalled.insert(peer)
            } else if let wait = UInt32(text) {
                disks.slowestWriteLatency = max(disks.slowestWriteLatency, min(.milliseconds(wait), limit))
            }
        }
        return disks
    }
}
