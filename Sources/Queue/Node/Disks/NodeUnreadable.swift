internal import Cluster
internal import Primitives

/// Handles read errors in journals (`architecture.md`, 'Storage rules').
extension Node {
    /// At the first read error, releases the journal so that a node with another copy takes it over. If there is no such node, or
    /// the error recurs, holds the message for an operator instead of retrying it forever.
    mutating func handleReadError(_ id: JournalID, _ message: MessageID?, _ reason: String) {
        let isNew = damage.recordReadError(in: id, reason)
        if isNew { turn.log(.damage(id, at: 0, reason: reason)) }
        guard journals.isOwned(id) else { return }
        if isNew, cluster.mayBeTakenOver(id, now) { return run(.release(id)) }
        guard let message else { return }
        // No request has the ticket 0, so the answer is discarded.
        let hold = Command(.hold, message, by: "node", reason: "its content cannot be read: \(reason)")
        handleCommand(Ticket(0), hold)
    }

}
