internal import Cluster
internal import Primitives

/// A journal of which this node's disk does not give back what was written to it (`architecture.md`, 'Storage rules').
extension Node {
    /// Whoever holds another copy takes the journal over; where nobody does, or this node has it again, the message waits for a
    /// person instead of being tried again and again.
    mutating func unreadable(
        _ id: JournalID, _ message: MessageID?, _ reason: String, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        let isNew = storage.damage.unreadable.insert(id).inserted
        if isNew {
            storage.damage.reports.append("journal \(id): \(reason)")
            effects.append(.note(.damage(id, at: 0, reason: reason)))
        }
        guard journals.isOwned(id) else { return }
        if isNew, mayBeTakenOver(id, now) { return run(.release(id), now, &effects) }
        guard let message else { return }
        // Nobody asked: nobody is answered.
        let hold = Command(.hold, message, by: "node", reason: "its content cannot be read: \(reason)")
        command(Ticket(0), hold, now, &effects)
    }

    private func mayBeTakenOver(_ id: JournalID, _ now: Now) -> Bool {
        let replicas = cluster.journals[id]?.replicas ?? []
        let live = replicas.filter(Set(cluster.live(at: now.instant)).contains)
        return live.count > 1 && live.count > replicas.count / 2
    }
}
