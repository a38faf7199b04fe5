internal import Cluster
internal import DataDirectory
internal import Primitives

extension DiskThread {
    enum Job: Sendable {
        case request(DiskRequest)
        /// Runs the closure once the journal's earlier jobs are done, for callers that read the file directly.
        case whenWritten(JournalID, @Sendable () -> Void)
        /// Replaces the stored list of known peers.
        case storeKnownPeers([KnownPeer])

        // Results from the background thread.
        /// A retired journal's trace is saved, and its file is deleted.
        case journalFileRemoved(JournalID)
        case removalFailed(JournalID)
        /// The spare file was created, or could not be.
        case spareFileFinished(isReady: Bool)
        indirect case compacted(JournalID, CompactionResult)
    }

    /// Ledger updates share one sync, and so do the writes to a file. All other jobs run one by one.
    enum JobKind { case ledger, write, unbatched }
}

extension DiskThread.Job {
    /// Jobs of the same journal run in order. Jobs without a journal may be reordered with any others.
    var journal: JournalID? {
        switch self {
        case .request(let request): request.journal
        case .whenWritten(let journal, _): journal
        case .storeKnownPeers, .journalFileRemoved, .removalFailed, .spareFileFinished, .compacted: nil
        }
    }

    var mark: DiskWriteSequence? {
        if case .request(let request) = self { request.mark } else { nil }
    }

    var kind: DiskThread.JobKind {
        guard case .request(let request) = self else { return .unbatched }
        return switch request {
        case .storePromise, .writeTombstone, .forgetTombstone, .markDamaged, .clearDamagedMark: .ledger
        case .write: .write
        default: .unbatched
        }
    }
}
