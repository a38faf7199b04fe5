package import Primitives

/// The latest version of one node's gossip records that the sender has.
package struct GossipDigest: Hashable, Sendable {
    package var node: ReplicaID
    package var incarnation: UInt64
    package var version: UInt64
}

package struct GossipRecord: Hashable, Sendable {
    package var key: String
    package var version: UInt64
    package var value: [UInt8]
}

/// Gossip records of one node that the receiver lacks. Applying them brings the receiver up to `version`.
package struct GossipDelta: Hashable, Sendable {
    package var node: ReplicaID
    package var incarnation: UInt64
    package var version: UInt64
    package var records: [GossipRecord]
}

/// The state that each node publishes about itself, as far as this node has received it (`protocol.md`, 'Gossip').
///
/// As in Scuttlebutt (van Renesse et al. 2008), each node is the only writer of one map of versioned records. A digest
/// lists the known version of each map. The reply carries the missing records, oldest first, so that a size-limited
/// reply is still a prefix and its `version` is accurate. A node counts as alive if its version changed within the last lease
/// (`L`). Safety never depends on gossip.
package struct Gossip: Sendable {
    /// The most record bytes in one reply. A longer record is sent on its own.
    static let maximumDeltaBytes = 64 << 10
    /// A longer value is published as empty, meaning "unknown", so that a heartbeat never exceeds the message size limit.
    static let maximumValueBytes = 1 << 20
    /// The most nodes that are tracked; further ones are ignored. No real cluster has that many.
    static let maximumNodes = 1024
    /// The most keys per node. Each of up to 64 upstreams has four, and about a dozen more describe the node.
    static let maximumRecordsPerNode = 512

    private struct KnownNodeState: Sendable {
        var incarnation: UInt64
        var version: UInt64
        /// When the version last changed, by this node's clock.
        var versionChangedAt: Instant
        /// The node's process was proved dead.
        var isDead = false
        var hasVersionChanged = false
        var records: [String: GossipRecord] = [:]
    }

    package let me: ReplicaID
    private var nodes: [ReplicaID: KnownNodeState] = [:]

    package init(me: ReplicaID, incarnation: UInt64, at now: Instant) {
        self.me = me
        nodes[me] = KnownNodeState(incarnation: incarnation, version: 1, versionChangedAt: now)
    }

    // MARK: This node's own records

    package mutating func set(_ key: String, to value: [UInt8]) {
        let value = value.count <= Gossip.maximumValueBytes ? value : []
        guard var own = nodes[me], own.records[key]?.value != value else { return }
        precondition(own.records[key] != nil || own.records.count < Gossip.maximumRecordsPerNode)
        own.version += 1
        own.records[key] = GossipRecord(key: key, version: own.version, value: value)
        nodes[me] = own
    }

    /// Increments this node's version before each heartbeat. Peers take the change as a sign that this node is alive.
    package mutating func advanceHeartbeat(at now: Instant) {
        nodes[me]?.version += 1
        nodes[me]?.versionChangedAt = now
    }

    // MARK: Records of all nodes

    package func value(_ key: String, of node: ReplicaID) -> [UInt8]? { nodes[node]?.records[key]?.value }

    package func values(of node: ReplicaID) -> [String: [UInt8]] { nodes[node]?.records.mapValues(\.value) ?? [:] }

    /// Returns the node's records that changed since `seen` (all, if it has restarted), and the `seen` value for the next call.
    package func changedRecords(of node: ReplicaID, since seen: GossipDigest?) -> (
        records: [GossipRecord], seen: GossipDigest?
    ) {
        guard let known = nodes[node] else { return ([], nil) }
        let from = seen?.incarnation == known.incarnation ? seen?.version ?? 0 : 0
        let records = known.records.values.filter { $0.version > from }.sorted { $0.version < $1.version }
        return (records, GossipDigest(node: node, incarnation: known.incarnation, version: known.version))
    }

    /// The time since the node's version last changed; nil for an unknown node.
    package func timeSinceLastUpdate(of node: ReplicaID, at now: Instant) -> Duration? {
        nodes[node].map { now - $0.versionChangedAt }
    }

    package var knownNodes: [ReplicaID] { nodes.keys.sorted() }

    package func isAlive(_ node: ReplicaID, within lease: Duration, at now: Instant) -> Bool {
        guard node != me else { return true }
        guard let known = nodes[node], !known.isDead else { return false }
        return now - known.versionChangedAt < lease
    }

    /// Whether the node's version has changed since it was first heard of. That first version may be of any age.
    package func hasVersionChanged(_ node: ReplicaID) -> Bool { nodes[node]?.hasVersionChanged == true }

    package func liveNodes(within lease: Duration, at now: Instant) -> [ReplicaID] {
        knownNodes.filter { isAlive($0, within: lease, at: now) }
    }

    /// Marks a node as dead. Delayed gossip about the same incarnation does not revive it.
    package mutating func markDead(_ node: ReplicaID) {
        guard node != me else { return }
        nodes[node]?.isDead = true
    }

    /// Clears the mark of `markDead`, because the node has connected again.
    package mutating func markConnected(_ node: ReplicaID) { nodes[node]?.isDead = false }

    /// Removes a node after `baton node forget`.
    package mutating func forget(_ node: ReplicaID) {
        if node != me { nodes[node] = nil }
    }

    // MARK: Exchange with peers

    package func digest() -> [GossipDigest] {
        nodes.map { GossipDigest(node: $0, incarnation: $1.incarnation, version: $1.version) }
            .sorted { $0.node < $1.node }
    }

    /// The records that the sender of this digest lacks, up to `maximumDeltaBytes` bytes.
    package func deltas(for digest: [GossipDigest]) -> [GossipDelta] {
        var theirs: [ReplicaID: GossipDigest] = [:]
        for entry in digest { theirs[entry.node] = entry }
        var room = Gossip.maximumDeltaBytes
        var deltas: [GossipDelta] = []
        for (node, mine) in nodes.sorted(by: { $0.key < $1.key }) {
            let their = theirs[node]
            if let their, (their.incarnation, their.version) >= (mine.incarnation, mine.version) { continue }
            let from = their?.incarnation == mine.incarnation ? their?.version ?? 0 : 0
            var delta = GossipDelta(
                node: node, incarnation: mine.incarnation, version: mine.version, records: [])
            for record in mine.records.values.sorted(by: { $0.version < $1.version }) where record.version > from {
                room -= record.key.utf8.count + record.value.count + 24
                guard room >= 0 || deltas.isEmpty && delta.records.isEmpty else {
                    delta.version = delta.records.last?.version ?? from
                    break
                }
                delta.records.append(record)
            }
            if delta.version > from { deltas.append(delta) }
            if room < 0 { break }
        }
        return deltas
    }

    package mutating func merge(_ deltas: [GossipDelta], at now: Instant) {
        for delta in deltas where delta.node != me {
            guard var known = nodes[delta.node] else {
                guard nodes.count < Gossip.maximumNodes else { continue }
                var fresh = KnownNodeState(
                    incarnation: delta.incarnation, version: delta.version, versionChangedAt: now)
                Gossip.merge(delta.records, into: &fresh.records)
                nodes[delta.node] = fresh
                continue
            }
            guard (delta.incarnation, delta.version) > (known.incarnation, known.version) else { continue }
            if delta.incarnation > known.incarnation {
                known.records = [:]
                known.isDead = false
            }
            known.incarnation = delta.incarnation
            known.version = delta.version
            known.versionChangedAt = now
            known.hasVersionChanged = true
            Gossip.merge(delta.records, into: &known.records)
            nodes[delta.node] = known
        }
    }

    private static func merge(_ records: [GossipRecord], into known: inout [String: GossipRecord]) {
        for record in records where record.version > known[record.key]?.version ?? 0 {
            guard known[record.key] != nil || known.count < maximumRecordsPerNode else { continue }
            known[record.key] = record
        }
    }
}
