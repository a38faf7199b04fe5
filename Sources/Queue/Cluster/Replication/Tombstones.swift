package import Primitives

/// Replaces this disk's copy of a retired journal (`protocol.md`, 'Retire').
///
/// The node that holds a tombstone sends `Bury` to every disk that was ever in the replica set `R(J)`. It deletes the tombstone
/// when all have answered `Buried` or were forgotten by the operator. Until then, it answers any claim with `Buried`.
package struct Tombstone: Hashable, Sendable {
    package let journal: JournalID
    package let disks: Set<ReplicaID>
    /// The disks that have not answered `Buried` yet.
    package private(set) var unacknowledgedDisks: Set<ReplicaID>
    package var deletionRequestedAt: Instant?

    package init(journal: JournalID, disks: Set<ReplicaID>, me: ReplicaID) {
        self.journal = journal
        self.disks = disks
        unacknowledgedDisks = disks.subtracting([me])
    }

    package mutating func recordAcknowledgement(by disk: ReplicaID) { unacknowledgedDisks.remove(disk) }
    package var isAcknowledgedByAll: Bool { unacknowledgedDisks.isEmpty }
}

/// Recently buried journals whose tombstones are gone. The set keeps a delayed peer message from recreating a copy. It
/// need not be persisted, because connections end with the process.
package struct RecentlyDeletedJournals: Sendable {
    static let capacity = 4096

    private var order = Deque<JournalID>()
    private var journalIDs: Set<JournalID> = []

    package func contains(_ journal: JournalID) -> Bool { journalIDs.contains(journal) }

    package mutating func insert(_ journal: JournalID) {
        guard journalIDs.insert(journal).inserted else { return }
        order.append(journal)
        if order.count > RecentlyDeletedJournals.capacity, let oldest = order.popFirst() { journalIDs.remove(oldest) }
    }
}
