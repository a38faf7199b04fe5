internal import Cluster
internal import DataDirectory
internal import EventLoop
internal import Glibc
internal import HistoryRecording
internal import Node
internal import Platform
internal import Primitives
internal import Synchronization

/// The only thread that writes a node's journals and ledger. It does group commit: it writes all queued jobs, syncs
/// each changed file once, and reports what is durable (architecture.md, 'Threads').
///
/// The jobs of one journal run in order. The queue is processed in *steps*: each step takes the first jobs of every journal, as
/// long as they are of one `JobKind`. So storing the promises for all journals of a dead owner needs only one sync of the ledger.
///
/// On a full disk no job is dropped: it is retried at once using the reserve, and then every second. Any other error
/// ends the process, because the state of the disk is unknown after a failed sync.
// Sendable: after `start`, only the thread itself touches mutable state, except for the mailbox and `syncDurations`.
final class DiskThread: @unchecked Sendable {
    /// The threads to which the disk thread delegates work, and its callbacks.
    struct Helpers: Sendable {
        /// Serves reads, so that copying a journal never delays a sync.
        var readerThread: WorkThread
        /// Saves traces, compacts journals, deletes files and creates the spare file.
        var backgroundThread: WorkThread
        /// Saves the traces of a retired journal's messages. Called on the background thread.
        var saveTraces: @Sendable (JournalID, OpenJournal) -> Void = { _, _ in }
        /// Called on any thread after a journal's traces have been saved, or its file has been deleted or set aside.
        var onRetirement: @Sendable () -> Void = {}
        /// Selects what the history keeps of a journal that is compacted. Called on the background thread.
        var traceFilter: @Sendable (OpenJournal) -> TraceFilter = { _ in TraceFilter() }
        /// Enforces the history's limits after a compaction has added to it; on the background thread.
        var trimTraces: @Sendable () -> Void = {}
        /// Passes events to the node. Called on the disk thread and the reader thread.
        var report: @Sendable ([NodeEvent]) -> Void
        /// Called on the disk thread for any error other than a full disk. It returns only in tests.
        var onDiskFailure: @Sendable (FileError) -> Void
    }

    let files: JournalFiles
    let helpers: Helpers
    let syncDurations = Mutex(Histogram())
    let directory: DataDirectory
    /// How many bytes of a journal's file are zero-filled at a time.
    let zeroFillChunkSize: UInt64
    private let inbox = Mailbox<Job>()
    private var thread: SystemThread?

    var openJournals: [JournalID: JournalFile] = [:]
    var compactions: [JournalID: RunningCompaction] = [:]
    var ledger: JournalLedger
    /// Retired journals whose files still exist. The value is true if the tombstone is to be dropped after deletion.
    var pendingDeletions: [JournalID: Bool] = [:]
    /// Retired journals whose files could not be deleted. Deletion is retried at each check of free space.
    var failedDeletions: Set<JournalID> = []
    /// Journals whose files were created here and not deleted since.
    var createdJournals: Set<JournalID>
    var reserve: DiskReserve
    var spareFileState = SpareFileState.none
    var buffer: [UInt8] = []
    var queue: [Job] = []
    /// The jobs being executed, all of one kind.
    var currentJobs: [Job] = []
    /// Journals whose next job waits for disk space.
    var journalsAwaitingSpace: Set<JournalID> = []
    /// Jobs without a journal that wait for disk space.
    var jobsAwaitingSpace: [Job] = []
    private var unreportedEvents: [NodeEvent] = []
    private var hasReportedDiskFull = false
    /// When the current batch began, or `reportProgressIfDue` last reported.
    private var lastReportedAt = Clock.instant()

    init(
        directory: DataDirectory, ledger: JournalLedger = JournalLedger(), made: Set<JournalID> = [],
        files: JournalFiles,
        zeroFillChunkSize: UInt64 = JournalFile.zeroFillChunkSize, helpers: Helpers
    ) {
        self.directory = directory
        self.ledger = ledger
        self.createdJournals = made
        self.files = files
        self.zeroFillChunkSize = zeroFillChunkSize
        self.helpers = helpers
        reserve = DiskReserve(path: directory.reservePath, total: DiskSpace(at: directory.path)?.total.bytes ?? 0)
    }

    /// Registers the journal's file, replacing any earlier one. Other threads may call it only before `start`.
    func adopt(_ journal: JournalID, _ file: OpenJournal, length: UInt64) {
        openJournals[journal] = JournalFile(file, allocatedLength: length)
        files.set(journal, file)
    }

    func start() {
        thread = SystemThread("disk") { [self] in run() }
    }

    /// Queues the jobs in order, and empties `jobs`.
    func enqueue(_ jobs: inout [Job]) { inbox.put(all: &jobs) }

    func enqueue(_ job: Job) { inbox.put(job) }

    /// Finishes the queued jobs, ends the thread, and closes the files.
    func stop() {
        inbox.close()
        thread?.join()
        openJournals = [:]
        files.removeAll()
    }

    private func run() {
        // Report free space first, because the node accepts no mail until it has received that report.
        reportFreeSpace()
        reportEvents()
        removeLeftovers()
        var batch: [Job] = []
        var nextSpaceCheck = Clock.instant() + .seconds(1)
        while inbox.receive(into: &batch, within: 1) {
            if queue.isEmpty { swap(&queue, &batch) } else { queue.append(contentsOf: batch) }
            workThroughQueue()
            if Clock.instant() >= nextSpaceCheck {
                nextSpaceCheck = Clock.instant() + .seconds(1)
                checkSpace()
                reportEvents()
            }
        }
    }

    func checkSpace() {
        for journal in failedDeletions { removeFile(of: journal) }
        failedDeletions = []
        guard let space = reportFreeSpace() else { return }
        reserve.refill(free: space.free.bytes)
        createSpareFile(free: space.free.bytes)
        // Lets `reportDiskFull` report a full disk again.
        hasReportedDiskFull = false
    }

    @discardableResult
    func reportFreeSpace() -> DiskSpace? {
        guard let space = DiskSpace(at: directory.path) else { return nil }
        unreportedEvents.append(.diskSpace(free: space.free, total: space.total))
        return space
    }

    // MARK: Reports

    /// Reports to the node that all jobs of the current step are durable.
    func reportCurrentJobsStored() {
        if currentJobs.count == 1, let journal = currentJobs[0].journal, let mark = currentJobs[0].mark {
            return unreportedEvents.append(.cluster(.stored(journal, through: mark)))
        }
        var marks: [JournalID: DiskWriteSequence] = [:]
        for job in currentJobs {
            if let journal = job.journal, let mark = job.mark { marks[journal] = max(mark, marks[journal] ?? mark) }
        }
        for (journal, mark) in marks { unreportedEvents.append(.cluster(.stored(journal, through: mark))) }
    }

    func queueEvent(_ event: NodeEvent) { unreportedEvents.append(event) }

    func reportDiskFull() {
        if !hasReportedDiskFull { unreportedEvents.append(.diskFull) }
        hasReportedDiskFull = true
    }

    /// Reports progress during a long batch, so that a slow disk is not mistaken for a stalled one. Call it after each sync.
    func reportProgressIfDue() {
        let now = Clock.instant()
        guard now - lastReportedAt > .milliseconds(500) else { return }
        lastReportedAt = now
        reportFreeSpace()
        reportEvents()
    }

    private func reportEvents() {
        guard !unreportedEvents.isEmpty else { return }
        helpers.report(unreportedEvents)
        unreportedEvents.removeAll(keepingCapacity: true)
    }

    // MARK: Steps

    private func workThroughQueue() {
        lastReportedAt = Clock.instant()
        journalsAwaitingSpace.removeAll(keepingCapacity: true)
        queue.append(contentsOf: jobsAwaitingSpace)
        jobsAwaitingSpace.removeAll()
        while let kind = dequeueNextJobs() {
            do throws(FileError) {
                switch kind {
                case .ledger: try updateLedger()
                case .write: try writeCurrentJobs()
                case .unbatched: try performUnbatchedJobs()
                }
            } catch {
                return helpers.onDiskFailure(error)
            }
            reportProgressIfDue()
            reportEvents()
        }
    }

    /// Fills `currentJobs` with each journal's leading jobs of the first runnable job's kind. Returns that kind, or nil
    /// if no job can run.
    private func dequeueNextJobs() -> JobKind? {
        currentJobs.removeAll(keepingCapacity: true)
        if !journalsAwaitingSpace.isEmpty { dropJobsOfRetiredJournals() }
        var kind: JobKind?
        var passed = journalsAwaitingSpace
        var rest: [Job] = []
        for job in queue {
            let journal = job.journal
            if let journal, passed.contains(journal) {
                rest.append(job)
            } else if kind ?? job.kind == job.kind {
                kind = job.kind
                currentJobs.append(job)
            } else {
                if let journal { passed.insert(journal) }
                rest.append(job)
            }
        }
        queue = rest
        return kind
    }

    /// Returns jobs that hit a full disk to the front of the queue, and blocks their journals.
    func requeueUntilSpaceIsFree(_ jobs: [Job]) {
        guard !jobs.isEmpty else { return }
        reportDiskFull()
        for job in jobs { if let journal = job.journal { journalsAwaitingSpace.insert(journal) } }
        queue.insert(contentsOf: jobs, at: 0)
    }

    /// Drops the jobs that wait for disk space if their journal is about to be deleted anyway.
    private func dropJobsOfRetiredJournals() {
        for case .request(.writeTombstone(let tombstone, _)) in queue
        where journalsAwaitingSpace.contains(tombstone.journal) {
            let before = queue.count
            queue.removeAll { job in
                switch job {
                case .request(.writeTombstone), .whenWritten: false
                default: job.journal == tombstone.journal
                }
            }
            // If nothing was dropped, the tombstone itself is waiting for space.
            if queue.count < before { journalsAwaitingSpace.remove(tombstone.journal) }
        }
    }

    /// Runs `write`. If the disk is full, deletes the spare file and releases the reserve piece by piece to retry.
    func withDiskReserve<Result>(_ write: () throws(FileError) -> Result) throws(FileError) -> Result {
        do throws(FileError) {
            return try write()
        } catch {
            guard error.isDiskFull else { throw error }
            _ = deleteSpareFile()
            return try reserve.spend(on: write)
        }
    }
}
