internal import Cluster
internal import Journal
internal import Primitives

extension DiskThread {
    /// What is asked of the thread.
    enum Job: Sendable {
        case request(DiskRequest)
        /// For who reads the file himself: what was asked for the journal before is in it.
        case whenWritten(JournalID, @Sendable () -> Void)
        /// All that are known.
        case storeAcquainted([Acquaintance])

        // From the background.
        /// The history of a buried journal is kept, and its file gone.
        case removed(JournalID)
        case notRemoved(JournalID)
        /// Whether there is a file of zeros that can become a journal now.
        case spare(isReady: Bool)
        indirect case compacted(JournalID, CompactionResult)
    }

    /// What can share its syncs with others of its kind, and what is done one by one.
    enum Kind { case ledger, write, single }
}

extension DiskThread.Job {
    /// What is asked for one journal is done in order; nil is in nobody's way.
    var journal: JournalID? {
        switch self {
        case .request(let request): request.journal
        case .whenWritten(let journal, _): journal
        case .storeAcquainted, .removed, .notRemoved, .spare, .compacted: nil
        }
    }

    var mark: DiskMark? {
        if case .request(let request) = self { request.mark } else { nil }
    }

    var kind: DiskThread.Kind {
        guard case .request(let request) = self else { return .single }
        return switch request {
        case .storePromise, .entomb, .forgetTombstone, .damaged, .whole: .ledger
        case .write: .write
        default: .single
        }
    }
}
