package import MailHistory
package import Primitives

/// What the history's thread needs from the running node.
package protocol HistoryGateway: Sendable {
    /// Blocks. Nil if the node does not respond.
    func liveJournals() -> [LiveJournal]?
    func restorePastDeliveries(_ deliveries: [(address: [UInt8], at: WallTime)])
    func recordPastDeliveries(from senders: Set<DeliveredSender>)
}

package struct LiveJournal: Sendable {
    let id: JournalID
    /// The offset up to which the journal is known to be committed.
    let committed: UInt64
    /// Higher than `committed` while the journal has no owner, and after a start until the commit offset is known again.
    let possiblyCommitted: UInt64

    package init(id: JournalID, committed: UInt64, possiblyCommitted: UInt64) {
        (self.id, self.committed, self.possiblyCommitted) = (id, committed, possiblyCommitted)
    }
}
