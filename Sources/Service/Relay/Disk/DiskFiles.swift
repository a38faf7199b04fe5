internal import Cluster
internal import DataDirectory
internal import Glibc
internal import Journal
internal import Node
internal import Platform
internal import Primitives

/// The disk thread's jobs other than writing frames.
extension DiskThread {
    // MARK: The ledger

    /// Stores all promises, tombstones and damage marks of the current step with one write and one sync.
    func updateLedger() throws(FileError) {
        var new = ledger
        var retired: [JournalID] = []
        for case .request(let request) in currentJobs {
            switch request {
            case .storePromise(let journal, let promise, _): new.promises[journal] = promise
            case .markDamaged(let journal): new.damagedJournals.insert(journal)
            case .clearDamagedMark(let journal): new.damagedJournals.remove(journal)
            case .writeTombstone(let tombstone, _):
                let journal = tombstone.journal
                new.tombstones[journal] = tombstone.disks
                new.promises[journal] = nil
                new.damagedJournals.remove(journal)
                retired.append(journal)
            case .forgetTombstone(let journal):
                // Keep the tombstone until the file is deleted, or the journal would reappear at the next start.
                if pendingDeletions[journal] == nil {
                    new.tombstones[journal] = nil
                } else {
                    pendingDeletions[journal] = true
                }
            default: break
            }
        }
        do throws(FileError) {
            try store(new)
        } catch {
            guard error.isDiskFull else { throw error }
            return requeueUntilSpaceIsFree(currentJobs)
        }
        reportCurrentJobsStored()
        for journal in retired { retireJournalFile(journal) }
    }

    private func store(_ new: JournalLedger) throws(FileError) {
        guard new != ledger else { return }
        try withDiskReserve { () throws(FileError) in try directory.store(new) }
        ledger = new
    }

    // MARK: Retired journals

    /// Saves the journal's trace and then deletes its file, both on the background thread.
    private func retireJournalFile(_ journal: JournalID) {
        openJournals[journal] = nil
        compactions[journal]?.isObsolete = true
        guard let file = files[journal] else { return }
        pendingDeletions[journal] = false
        helpers.backgroundThread.enqueue { [helpers] in
            helpers.saveTraces(journal, file)
            helpers.onRetirement()
        }
        removeFile(of: journal)
    }

    /// Deletes the file in the background, and reports the result as a job.
    func removeFile(of journal: JournalID) {
        let path = directory.journalPath(journal)
        helpers.backgroundThread.enqueue { [self] in
            let isGone = unlink(path) == 0 || errno == ENOENT
            helpers.onRetirement()
            enqueue(isGone ? .journalFileRemoved(journal) : .removalFailed(journal))
        }
    }

    private func finishRemoval(_ journal: JournalID) throws(FileError) {
        try synchronizeDirectory(directory.journalsPath)
        files.set(journal, nil)
        createdJournals.remove(journal)
        if pendingDeletions.removeValue(forKey: journal) == true { queue.append(.request(.forgetTombstone(journal))) }
    }

    /// Deletes what the previous process left behind: the spare file, and the files of retired journals.
    func removeLeftovers() {
        unlink(directory.sparePath)
        for journal in ledger.tombstones.keys {
            let path = directory.journalPath(journal)
            do throws(FileError) {
                files.set(journal, try OpenJournal(journal, try OpenFile(path, .read)))
                retireJournalFile(journal)
            } catch {
                guard error.code != ENOENT else { continue }
                pendingDeletions[journal] = false
                failedDeletions.insert(journal)
            }
        }
    }

    // MARK: Jobs that run one by one

    func performUnbatchedJobs() throws(FileError) {
        // A job that replaces a whole file makes earlier jobs for that file unnecessary.
        let records =
            currentJobs.lastIndex { if case .request(.storeRecords(_, at: 0, _)) = $0 { true } else { false } } ?? 0
        let acquainted = currentJobs.lastIndex { if case .storeKnownPeers = $0 { true } else { false } }
        var late: [Job] = []
        for (index, job) in currentJobs.enumerated() {
            switch job {
            case .request(.storeRecords) where index < records: continue
            case .storeKnownPeers where index != acquainted: continue
            default: break
            }
            guard job.journal.map({ !journalsAwaitingSpace.contains($0) }) ?? true else {
                late.append(job)
                continue
            }
            do throws(FileError) {
                try perform(job)
                reportProgressIfDue()
            } catch {
                guard error.isDiskFull else { throw error }
                reportDiskFull()
                guard let journal = job.journal else {
                    jobsAwaitingSpace.append(job)
                    continue
                }
                journalsAwaitingSpace.insert(journal)
                late.append(job)
            }
        }
        requeueUntilSpaceIsFree(late)
    }

    private func perform(_ job: Job) throws(FileError) {
        switch job {
        case .request(let request): try perform(request)
        case .whenWritten(_, let go): go()
        case .storeKnownPeers(let acquainted):
            try withDiskReserve { () throws(FileError) in try directory.store(acquainted) }
        case .journalFileRemoved(let journal): try finishRemoval(journal)
        case .removalFailed(let journal): failedDeletions.insert(journal)
        case .compacted(let journal, let result): try finishCompaction(of: journal, result)
        case .spareFileFinished(let isReady): spareFileState = isReady ? .ready : .none
        }
    }

    private func perform(_ request: DiskRequest) throws(FileError) {
        switch request {
        case .truncate(let journal, let length, let mark):
            try truncateJournal(journal, to: length)
            queueEvent(.cluster(.stored(journal, through: mark)))
        case .writeWithGaps(let journal, let offset, let bytes, let mark):
            try writeWithGaps(bytes, to: journal, at: offset)
            queueEvent(.cluster(.stored(journal, through: mark)))
        case .compact(let journal, let checkpoint, let end): compact(journal, checkpoint: checkpoint, end: end)
        case .read(let request): read(request)
        case .scan(let journal, let scan, let end): self.scan(journal, scan, upTo: end)
        case .setAsideAsDamaged(let journal): try setAsideAsDamaged(journal)
        case .setAsideForRequeue(let journal): try setAsideForRescue(journal)
        case .storeProgress(let progress):
            try withDiskReserve { () throws(FileError) in try directory.store(progress) }
            queueEvent(.cluster(.progressStored))
        case .storeRecords(let records, let offset, let version):
            try withDiskReserve { () throws(FileError) in try directory.storeRecords(records, at: offset) }
            queueEvent(.recordsStored(version: version))
        case .storeDiskVersion(let version):
            try withDiskReserve { () throws(FileError) in try directory.storeClusterVersion(version: version) }
            queueEvent(.diskVersionStored(version: version))
        case .storePromise, .write, .writeTombstone, .forgetTombstone, .markDamaged, .clearDamagedMark: break
        }
    }

    private func truncateJournal(_ journal: JournalID, to end: UInt64) throws(FileError) {
        guard let file = openJournals[journal]?.file else { return }
        compactions[journal]?.isObsolete = true
        adopt(journal, try file.truncated(journal, to: end, in: directory), length: end)
    }

    private func setAsideAsDamaged(_ journal: JournalID) throws(FileError) {
        let path = directory.journalPath(journal)
        guard rename(path, path + ".damaged") == 0 || errno == ENOENT else { throw FileError("rename", path) }
        helpers.onRetirement()
        try synchronizeDirectory(directory.journalsPath)
        var new = ledger
        new.promises[journal] = nil
        new.damagedJournals.remove(journal)
        openJournals[journal] = nil
        createdJournals.remove(journal)
        try store(new)
    }

    private func setAsideForRescue(_ journal: JournalID) throws(FileError) {
        let path = directory.journalPath(journal)
        let target = "\(path).\(hexadecimal(randomBytes(4)))\(DataDirectory.rescuedSuffix)"
        guard rename(path, target) == 0 || errno == ENOENT else { throw FileError("rename", path) }
        helpers.onRetirement()
        try synchronizeDirectory(directory.journalsPath)
        compactions[journal]?.isObsolete = true
        openJournals[journal] = nil
        files.set(journal, nil)
        createdJournals.remove(journal)
        try withDiskReserve { () throws(FileError) in try directory.store(made: createdJournals) }
    }

    // MARK: Reading

    /// Reads frames on the reader thread. Earlier writes are visible; the caller must allow for a later truncation.
    private func read(_ request: ReadRequest) {
        let file = files[request.journal]
        let report = helpers.report
        helpers.readerThread.enqueue {
            do throws(FileError) {
                let frames = try request.frames { (offset, count) throws(FileError) in
                    try file?.read(at: offset, count: count) ?? []
                }
                report([.cluster(.read(request, frames))])
            } catch {
                report([
                    .unreadable(request.journal, nil, reason: error.description), .cluster(.read(request, [])),
                ])
            }
        }
    }

    private func scan(_ journal: JournalID, _ scan: UInt64, upTo end: UInt64) {
        let file = files[journal]
        let report = helpers.report
        helpers.readerThread.enqueue {
            var reading = BatchedJournalScan(journal: journal, scanID: scan, report: report)
            reading.run(file, upTo: end)
        }
    }
}

/// Scans a journal's file and reports its frames to the node in batches.
private struct BatchedJournalScan {
    private static let framesPerBatch = 1024

    let journal: JournalID
    let scanID: UInt64
    let report: @Sendable ([NodeEvent]) -> Void
    private var frames: [ScannedFrame] = []

    init(journal: JournalID, scanID: UInt64, report: @escaping @Sendable ([NodeEvent]) -> Void) {
        self.journal = journal
        self.scanID = scanID
        self.report = report
    }

    /// An error only ends the scan early. The `Node` detects and handles the missing frames.
    mutating func run(_ file: OpenJournal?, upTo end: UInt64) {
        if let file {
            _ = try? scanJournal(
                journal, length: end, afterDamage: .stop,
                read: { offset, count in try file.read(at: offset, count: count) }, frame: { addFrame($0) })
        }
        reportBatch(isLast: true)
    }

    private mutating func addFrame(_ frame: ScannedFrame) {
        frames.append(frame)
        if frames.count == BatchedJournalScan.framesPerBatch { reportBatch(isLast: false) }
    }

    private mutating func reportBatch(isLast: Bool) {
        report([.scanned(journal, scan: scanID, frames, isLast: isLast)])
        frames = []
    }
}
