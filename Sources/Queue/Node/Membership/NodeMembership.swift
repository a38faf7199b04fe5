internal import Cluster
internal import Journal
package import Primitives

/// Changes of the cluster's members (`protocol.md`, 'Members').
extension Node {
    /// The key of the record that moves a node's copies away. Its value is the disk's id, so a later disk is not affected.
    package static func removalKey(_ node: String) -> String { "remove/\(node)" }

    package static func prefixOfForgottenDisks(of node: String) -> String { "\(RecordKey.forgottenDiskPrefix)\(node)/" }

    /// Whether this node may have missed a confirmed change, such as a revocation. A standalone node ignores former peers.
    var isInMinority: Bool {
        !members.hasMajority && !configuration.isStandalone
    }

    /// Whether this node has met its cluster, and a majority of it is alive.
    package var isInKnownMajority: Bool { members.hasMajority && members.areComplete(replicas: configuration.replicas) }

    /// The names that have had a forgotten disk. A member may have taken one of them since.
    package var forgottenNodeNames: Set<String> { members.forgottenNames }

    package var otherMemberNames: Set<String> {
        members.names.union(cluster.otherNodes.map(\.node)).subtracting([replica.node])
    }

    /// `baton node forget`: removes all disks of the named node from the cluster, except a live one that is not being removed.
    mutating func forget(_ ticket: Ticket, _ node: String, acceptsLoss: Bool) {
        func refuse(_ reason: String) { turn.emit(.writeAnswer(ticket, refused: reason)) }
        let known = cluster.knownDisks.union(cluster.gossip.knownNodes).filter { $0.node == node && $0 != replica }
        guard !known.isEmpty else { return refuse("\(replica.node) has never met \(node); ask another node") }
        let disks = known.subtracting(Set(cluster.liveNodes(at: now.instant)).subtracting(members.leaving)).sorted()
        guard !disks.isEmpty else { return refuse("\(node) is still running; run: baton node remove \(node)") }
        guard members.hasMajority || acceptsLoss || isMutationEnabled(.minorityForgets) else {
            return refuse("nothing was done, because this node reaches no majority; see baton status")
        }
        var writes = disks.map { RecordWrite(key: RecordKey.forgotten($0), value: Array("forgotten".utf8)) }
        if !members.leaving.isDisjoint(with: disks) {
            writes += [Node.removalKey(node), RecordKey.drain(node)].map { RecordWrite(key: $0, value: nil) }
        }
        writeRecords(ticket, writes, ignoringDeadNodes: acceptsLoss)
    }
}

/// Lets journals continue on their remaining copies after an operator confirms that a majority of their disks is permanently lost
/// (`protocol.md`, 'Lost majority'). This loses the frames that only those disks had, but without it the journals would never get
/// an owner again.
extension Node {
    /// The value of a forgotten disk's record if the disk also no longer counts towards majorities.
    private static let lostDiskRecordValue = Array("given up".utf8)

    mutating func declareDisksLost(_ ticket: Ticket, _ disks: [ReplicaID]) {
        let live = cluster.liveNodes(at: now.instant)
        if let alive = disks.first(where: live.contains) {
            return turn.emit(
                .writeAnswer(ticket, refused: "\(alive.node) is still running, so its copies are not lost"))
        }
        let writes = disks.map { RecordWrite(key: RecordKey.forgotten($0), value: Node.lostDiskRecordValue) }
        writeRecords(ticket, writes, ignoringDeadNodes: true)
    }

    /// Tells the core which disks were given up. This is read from cluster records, so it survives restarts and reaches
    /// all nodes.
    mutating func applyGivenUpDisks() {
        for id in cluster.journals.keys {
            let disks = (cluster.journals[id]?.replicas ?? []).filter {
                records.value(RecordKey.forgotten($0), at: now.wall) == Node.lostDiskRecordValue
            }
            if !disks.isEmpty { run(.abandonDisks(id, Set(disks))) }
        }
    }
}

extension Node {
    /// Messages whose last attempt has no outcome in this node's copies of these journals: they may have been delivered.
    package func possiblyDeliveredMessages(in ids: Set<JournalID>) -> [MessageID] {
        ids.flatMap { journals.unfinished(in: $0, queue) }.filter { queue.hasOpenAttempt($0) }
            .map { queue[$0].id }.sorted()
    }
}
