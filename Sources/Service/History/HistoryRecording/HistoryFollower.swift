package import Crashes
internal import CLinux
package import Configuration
package import DataDirectory
internal import EventLoop
internal import EventStore
internal import Glibc
package import Logging
package import MailHistory
package import Node
internal import Platform
package import Primitives
internal import Routing
internal import Synchronization

/// Runs the lowest-priority thread that records committed frames in the message history (`architecture.md`, 'History'). The queue
/// does not depend on it.
package final class HistoryFollower: Sendable {
    /// The polling interval for new journal frames, in seconds.
    private static let pollSeconds = 1.0

    /// A search that waits until the history is up to date.
    private final class CatchUpWaiter: Sendable {
        private let continuation: Mutex<UnsafeContinuation<Bool, Never>?>

        init(_ continuation: UnsafeContinuation<Bool, Never>) { self.continuation = Mutex(continuation) }

        func resume(isCurrent: Bool) { continuation.withLock { $0.take() }?.resume(returning: isCurrent) }
    }

    private enum Work: Sendable {
        case wake(CatchUpWaiter, hasAllNotes: Bool)
        case run(@Sendable (HistoryWriter?) -> Void)
    }

    /// Each activity has its own health, so that a successful search does not hide a failing writer.
    private let writerHealth = DatabaseHealth()
    private let upkeepHealth = DatabaseHealth()
    let directory: DataDirectory
    package let history: MailHistory
    let upkeep: HistoryUpkeep
    package let traceDrafts = TraceDrafts()
    package let retirements = RetiringJournals.Signal()
    let exportThread = WorkThread("history-export")
    let readLimit = Mutex<HistoryReader.Limit?>(nil)
    let eventLog = Mutex<EventLog?>(nil)
    let eventCollector = Mutex<EventCollector?>(nil)
    let completeness = HistoryCompleteness()
    let queryThreads = HistoryQueryThreads()
    let isStopping = Atomic(false)
    let isCopyingNotes = Atomic(false)
    private let isReplicated: Bool
    private let classifier: ReplyClassifier
    private let quarantinedItems: QuarantinedItems
    let log: LogWriter
    private let limits: Mutex<MailHistory.Limits>
    private let inbox = Mailbox<Work>()
    private let thread = Mutex<SystemThread?>(nil)

    package init(
        _ configuration: Configuration, _ nodeConfiguration: NodeConfiguration, _ directory: DataDirectory,
        _ quarantined: QuarantinedItems, _ log: LogWriter
    ) {
        self.directory = directory
        self.quarantinedItems = quarantined
        self.log = log
        limits = Mutex(configuration.history)
        history = MailHistory(
            directory: directory.historyPath, node: directory.replica.node, cluster: configuration.cluster.name)
        isReplicated = configuration.cluster.replicas > 1
        upkeep = HistoryUpkeep(
            history, path: directory.path, nodeConfiguration: nodeConfiguration,
            isReplicated: isReplicated, log: log)
        let rules = configuration.delivery.replyRules
        do {
            classifier = try rules.map { try ReplyClassifier(extending: $0.text, named: $0.file) } ?? .standard
        } catch {
            log.logHistoryFailure(error)
            classifier = .standard
        }
    }

    /// - Parameter traces: The trace files. The history thread prunes them too, since an idle node has no writes to trigger that.
    package func start(with gateway: any HistoryGateway, traces: TraceFiles) {
        thread.withLock {
            $0 = SystemThread("history") { [self] in
                log.catchingHistoryFailure { try history.loadRecentDeliveries(for: gateway) }
                run(gateway, traces)
            }
        }
    }

    package func reload(_ new: MailHistory.Limits) {
        limits.withLock { $0 = new }
    }

    /// Does not wait for the backlog, which stays in the journals and trace files.
    package func stop() {
        isStopping.store(true, ordering: .relaxed)
        eventCollector.withLock { $0 = nil }
        inbox.close()
        thread.withLock { $0.take() }?.join()
        queryThreads.stop()
        exportThread.stop()
    }

    // MARK: State

    package var isEnabled: Bool { limits.withLock { $0.retention != nil } }

    package var keepsSubjects: Bool { limits.withLock { $0.retention != nil && $0.hasSubjects } }

    /// Erasures apply even while the history is off, since trace files are still written.
    package var erasures: Erasures { history.erasures }

    package var failure: DatabaseError? { writerFailure ?? upkeepHealth.failure ?? queryThreads.health.failure }
    var writerFailure: DatabaseError? { writerHealth.failure }

    package var condition: HistoryFileStatus { upkeep.condition }

    var currentLimits: MailHistory.Limits { limits.withLock { $0 } }

    /// The first day within the retention period.
    var firstRetainedDay: Int {
        let retention = currentLimits.retention ?? .zero
        guard let now = RetentionClock.timeForDeletion(retention: retention) else { return 0 }
        return MailHistory.day(of: now + (Duration.zero - retention))
    }

    /// Trace files that were written from this time on may not have been read, and are kept unless the disk is short.
    package var oldestUnreadTime: WallTime? { isEnabled && upkeep.diskPressure == .none ? completeness.readUpTo : nil }

    // MARK: Changes

    /// Erases an address, and prevents its mail up to `time` from being recorded again. Returns the number of affected rows.
    package func erase(
        _ address: String, at time: WallTime, key: String, progress: @escaping @Sendable (Double) -> Void
    )
        async -> Result<Int, DatabaseError>
    {
        await catchUp()
        return await runOnWriterThread { [upkeep] writer throws(DatabaseError) in
            try upkeep.erase(address, at: time, key: key, writer, progress: progress)
        }
    }

    /// Runs `work` on the history's thread, between two commits.
    func runOnWriterThread<Value: Sendable>(
        _ work: @escaping @Sendable (HistoryWriter?) throws(DatabaseError) -> Value
    ) async -> Result<Value, DatabaseError> {
        await withUnsafeContinuation { continuation in
            inbox.put(
                .run { [history] writer in
                    let result = Result { () throws(DatabaseError) in try work(writer) }
                    if case .failure(let error) = result { history.recordDamage(error) }
                    continuation.resume(returning: result)
                })
        }
    }

    /// Waits until all committed frames and new notes are read. Returns false if some may be missing.
    @discardableResult
    package func catchUp(within limit: Duration = .milliseconds(500)) async -> Bool {
        await eventCollector.withLock { $0 }?.awaitNotes(within: limit)
        return await withUnsafeContinuation { continuation in
            let waiter = CatchUpWaiter(continuation)
            Task(executorPreference: TaskPool.shared) { [self] in
                let end = Clock.instant() + limit
                // Errors can be ignored here, because `follow` logs them.
                var hasMore = try? await copyNotesFromEventLog()
                while hasMore == true, Clock.instant() < end {
                    try? await Task.sleep(for: .milliseconds(10))
                    hasMore = try? await copyNotesFromEventLog()
                }
                inbox.put(.wake(waiter, hasAllNotes: hasMore == false))
            }
            Task(executorPreference: TaskPool.shared) {
                // Only cancellation throws, and nobody cancels this task.
                try? await Task.sleep(for: limit)
                waiter.resume(isCurrent: false)
            }
        }
    }

    // MARK: The thread

    private func run(_ gateway: any HistoryGateway, _ traces: TraceFiles) {
        // Lowers the priority of this thread only.
        _ = baton_yield_to_others(19)
        var reader: HistoryReader?
        var retryAt = Instant(nanoseconds: 0)
        var limitsDueAt = Clock.instant() + .minutes(1)
        var quarantines = 0
        var batch: [Work] = []
        while inbox.receive(into: &batch, within: upkeep.hasMaintenanceDue ? 0 : HistoryFollower.pollSeconds) {
            let now = Clock.instant()
            let limits = currentLimits
            do throws(DatabaseError) {
                if now >= retryAt { try upkeep.quarantineDamagedFiles(reader?.writer) }
                if quarantines != condition.quarantineCount {
                    (reader, quarantines) = (nil, condition.quarantineCount)
                    for health in [writerHealth, upkeepHealth, queryThreads.health] { health.reset() }
                }
                if limits.retention == nil {
                    reader = nil
                    completeness.restartLag()
                } else if now >= retryAt, !upkeep.isDiskFull {
                    try writerHealth.runRecordingFailure { () throws(DatabaseError) in
                        if reader == nil {
                            reader = try HistoryReader(
                                history, classifier: classifier, directory: directory, drafts: traceDrafts,
                                retirements: retirements, quarantine: quarantinedItems, log: log,
                                completeness: completeness,
                                isStopping: { [self] in isStopping.load(ordering: .relaxed) })
                        }
                        reader?.writer.firstRetainedDay = firstRetainedDay
                        reader?.keepsSubjects = keepsSubjects
                        reader?.limit = readLimit.withLock { $0 }
                        // A single node sees all deliveries itself.
                        reader?.writer.deliveredSenders = isReplicated ? [] : nil
                        try reader?.readNewFrames(upTo: gateway.liveJournals)
                        gateway.recordPastDeliveries(from: reader?.writer.deliveredSenders ?? [])
                    }.get()
                }
            } catch {
                // A new reader rereads uncommitted frames. Retry at once if a damaged file can be quarantined, else in a minute.
                reader = nil
                log.logHistoryFailure(error)
                history.recordDamage(error)
                if !error.isDamaged || !history.hasDamage { retryAt = now + .minutes(1) }
            }
            if isStopping.load(ordering: .relaxed) {
                // The pass may have been interrupted. Closing its files rolls back what it has not committed.
                reader = nil
            } else {
                upkeep.run(limits, reader?.writer, health: upkeepHealth)
            }
            if now >= limitsDueAt {
                traces.enforceLimits()
                limitsDueAt = now + .minutes(1)
            }
            for work in batch {
                switch work {
                case .wake(let waiter, let hasAllNotes): waiter.resume(isCurrent: hasAllNotes)
                case .run(let work): work(reader?.writer)
                }
            }
        }
        for case .wake(let waiter, _) in batch { waiter.resume(isCurrent: false) }
    }
}
