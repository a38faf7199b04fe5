internal import Cluster
internal import Primitives

/// Handles read errors in journals (`architecture.md`, 'Storage rules').
extension Node {
    /// At the first read error, releases the journal so that a node with another copy takes it over. If there is no such node, or
    /// the error recurs, holds the message for an operator instead of retrying it forever.
    mutating func unreadable(_ id: JournalID, _ message: MessageID?, _ reason: String) {
        let isNew = storage.damage.unreadable.insert(id).inserted
        if isNew {
            storage.damage.reports.append("journal \(id): \(reason)")
            turn.log(.damage(id, at: 0, reason: reason))
        }
        guard journals.isOwned(id) else { return }
        if isNew, mayBeTakenOver(id) { return run(.release(id)) }
        guard let message else { return }
        // No request has the ticket 0, so the answer is discarded.
        let hold = Command(.hold, message, by: "node", reason: "its content cannot be read: \(reason)")
        command(Ticket(0), hold)
    }

    private func mayBeTakenOver(_ id: JournalID) -> Bool {
        let replicas = cluster.journals[id]?.replicas ?? []
        let live = replicas.filter(Set(cluster.live(at: now.instant)).contains)
        return live.count > 1 && live.count > replicas.count / 2
    }
}
