internal import Cluster
internal import Journal
package import Primitives

/// Lets journals continue on their remaining copies after an operator confirms that a majority of their disks is permanently lost
/// (`protocol.md`, 'Lost majority'). This loses the frames that only those disks had, but without it the journals would never get
/// an owner again.
extension Node {
    /// The value of a forgotten disk's record if the disk also no longer counts towards majorities.
    private static let givenUp = Array("given up".utf8)

    mutating func giveUp(_ ticket: Ticket, _ disks: [ReplicaID], _ now: Now, _ effects: inout [NodeEffect]) {
        let live = cluster.live(at: now.instant)
        if let alive = disks.first(where: live.contains) {
            return effects.append(
                .recorded(ticket, refused: "\(alive.node) is still running, so its copies are not lost"))
        }
        let writes = disks.map { RecordWrite(key: RecordKey.forgotten($0), value: Node.givenUp) }
        record(ticket, writes, by: "", now, &effects)
    }

    /// Tells the core which disks were given up. This is read from cluster records, so it survives restarts and reaches
    /// all nodes.
    mutating func applyGivenUpDisks(_ now: Now, _ effects: inout [NodeEffect]) {
        for id in cluster.journals.keys {
            let disks = (cluster.journals[id]?.replicas ?? []).filter {
                shared.records.value(RecordKey.forgotten($0), at: now.wall) == Node.givenUp
            }
            if !disks.isEmpty { run(.giveUp(id, Set(disks)), now, &effects) }
        }
    }
}

extension Node {
    /// Messages whose last attempt has no outcome in this node's copies of these journals: they may have been delivered.
    package func undecidedMessages(in journals: Set<JournalID>) -> [MessageID] {
        journals.flatMap { unfinished(in: $0) }.filter { queue.hasOpenAttempt($0) }
            .map { queue[$0].id }.sorted()
    }
}
