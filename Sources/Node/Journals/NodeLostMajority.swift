internal import Cluster
internal import Journal
package import Primitives

/// A majority of some journals' disks is gone for good, and a person lets the copies that are left go on without them
/// (`protocol.md`, 'Lost majority'). What the lost ones alone had is lost; nothing else would ever move again.
extension Node {
    /// In the record of a forgotten disk: it has no vote either.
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

    /// The record is what counts: it outlives the process, and the other nodes that are left go by it too.
    mutating func goOnWithoutGivenUp(_ now: Now, _ effects: inout [NodeEffect]) {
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
