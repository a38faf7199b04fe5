internal import DataDirectory
internal import EventLoop
internal import Logging
package import MailHistory
internal import Node
package import Primitives
internal import Synchronization

/// What `baton status` reports about this node's history files.
package struct HistoryFileStatus: Sendable {
    /// Damaged files whose contents have not been restored from another node yet.
    package var quarantinedFiles: [QuarantinedFile] = []
    /// How many times a file was quarantined since the process started.
    package var quarantineCount = 0
    /// When history was last dropped for lack of disk space, and the newest file that was affected.
    package var lastTrim: (at: WallTime, file: String)?
    /// The same for `history.maximumSize`, since the limits last changed.
    package var lastTrimForSize: (at: WallTime, file: String)?
    /// How many days' files have yet to be checked for erased addresses.
    package var daysToMaintain = 0
}

/// Maintains the history's files: limits, quarantine and erasure. `condition` and `diskPressure` are thread-safe.
/// Everything else must run on the history's thread, between the writer's commits.
final class HistoryUpkeep: Sendable {
    private static let interval = Duration.minutes(1)
    /// How long `baton erase` waits for files to be rewritten.
    private static let scrubTimeLimit = Duration.seconds(10)
    /// A low estimate of the rewrite speed, so that `erase` starts no rewrite that would exceed `scrubTimeLimit`.
    private static let scrubbedBytesPerSecond = 5e6

    private struct Schedule {
        var limits: MailHistory.Limits?
        var limitCheckDueAt = Instant(nanoseconds: 0)
        var diskPressure = MailHistory.DiskPressure.none
        /// The days that `maintainNextDay` has yet to visit; nil before the list is made.
        var daysToMaintain: [Int]?
        var maintenanceDueAt = Instant(nanoseconds: 0)
    }

    private let history: MailHistory
    private let path: String
    private let nodeConfiguration: NodeConfiguration
    private let isReplicated: Bool
    private let log: LogWriter
    private let publishedCondition = Mutex(HistoryFileStatus())
    private let schedule = Mutex(Schedule())

    init(_ history: MailHistory, path: String, nodeConfiguration: NodeConfiguration, isReplicated: Bool, log: LogWriter)
    {
        self.history = history
        self.path = path
        self.nodeConfiguration = nodeConfiguration
        self.isReplicated = isReplicated
        self.log = log
    }

    var condition: HistoryFileStatus { publishedCondition.withLock { $0 } }

    /// `.tight` if free disk space is below 1.5 times the configured minimum, and `.critical` if it is below 1.1 times.
    var diskPressure: MailHistory.DiskPressure {
        isFreeSpaceBelow(percent: 110) ? .critical : isFreeSpaceBelow(percent: 150) ? .tight : .none
    }

    /// Whether free space is below the minimum. The node then accepts no mail, and the remaining space is left to the queue.
    var isDiskFull: Bool { isFreeSpaceBelow(percent: 100) }

    private func isFreeSpaceBelow(percent: UInt64) -> Bool {
        guard let space = DiskSpace(at: path) else { return false }
        return nodeConfiguration.isBelowMinimumFree(
            free: ByteCount(bytes: space.free.bytes / percent * 100), total: space.total)
    }

    var hasMaintenanceDue: Bool {
        schedule.withLock { $0.daysToMaintain?.isEmpty == false && $0.maintenanceDueAt <= Clock.instant() }
    }

    /// Runs the maintenance steps that are due. A failed step is logged, and retried after a minute.
    func run(_ limits: MailHistory.Limits, _ writer: HistoryWriter?, health: DatabaseHealth) {
        notice(limits)
        let (now, pressure) = (Clock.instant(), diskPressure)
        // Until a majority of the nodes agrees on the time, delete only if disk space is low.
        let mayDelete = RetentionClock.timeForDeletion(retention: limits.retention ?? .zero) != nil || pressure > .none
        let (isBoundDue, isTidyDue) = schedule.withLock { schedule in
            let isDue = mayDelete && now >= schedule.limitCheckDueAt || pressure > schedule.diskPressure
            if isDue { (schedule.limitCheckDueAt, schedule.diskPressure) = (now + HistoryUpkeep.interval, pressure) }
            return (isDue, schedule.daysToMaintain != [] && now >= schedule.maintenanceDueAt)
        }
        func attempt(_ work: () throws(DatabaseError) -> Void) {
            guard case .failure(let error) = health.runRecordingFailure(work) else { return }
            log.logHistoryFailure(error)
            history.recordDamage(error)
            schedule.withLock { $0.maintenanceDueAt = now + HistoryUpkeep.interval }
        }
        if isBoundDue { attempt { () throws(DatabaseError) in try enforceLimits(limits, writer) } }
        if isTidyDue { attempt { () throws(DatabaseError) in try maintainNextDay(writer) } }
    }

    private func enforceLimits(_ limits: MailHistory.Limits, _ writer: HistoryWriter?) throws(DatabaseError) {
        defer { publishQuarantinedFiles() }
        try history.enforceLimits(
            limits, now: Clock.wall(), pressure: { diskPressure }, close: { writer?.close(day: $0) },
            dropped: recordDroppedFile)
    }

    func recordDroppedFile(_ name: String, _ reason: MailHistory.DropReason) {
        log.log(
            "history-trimmed", reason == .retention ? .info : .warning,
            [.init("file", name), .init("reason", reason.rawValue)])
        guard name.hasPrefix("mail-") else { return }
        publishedCondition.withLock {
            if reason == .disk { $0.lastTrim = (Clock.wall(), max(name, $0.lastTrim?.file ?? "")) }
            if reason == .size { $0.lastTrimForSize = (Clock.wall(), max(name, $0.lastTrimForSize?.file ?? "")) }
        }
    }

    /// Makes new limits due at once.
    private func notice(_ limits: MailHistory.Limits) {
        guard schedule.withLock({ exchange(&$0.limits, with: limits) }) != limits else { return }
        publishedCondition.withLock { $0.lastTrimForSize = nil }
        schedule.withLock { $0.limitCheckDueAt = Instant(nanoseconds: 0) }
    }

    // MARK: Quarantine

    /// Quarantines damaged files. This invalidates the writer's positions, so callers must watch `condition.quarantines`.
    func quarantineDamagedFiles(_ writer: HistoryWriter?) throws(DatabaseError) {
        guard history.hasDamage else { return }
        writer?.closeDayFiles()
        defer { publishQuarantinedFiles() }
        try history.quarantineDamagedFiles(now: Clock.wall(), includingRetired: !isReplicated) { name in
            log.log("history-damaged", .warning, [.init("file", name)])
            publishedCondition.withLock { $0.quarantineCount += 1 }
        }
        if history.erasures.hasPendingHistoryErasures { try emptyQuarantine() }
    }

    func markReplaced(_ file: QuarantinedFile) throws(DatabaseError) {
        try history.markReplaced(file)
        log.log("history-replaced", .info, [.init("file", file.originalName)])
        publishQuarantinedFiles()
    }

    private func publishQuarantinedFiles() {
        log.catchingHistoryFailure {
            let files = try history.quarantinedFiles.filter { !$0.isReplaced }
            publishedCondition.withLock { $0.quarantinedFiles = files }
        }
    }

    private func emptyQuarantine() throws(DatabaseError) {
        for name in try history.truncateQuarantinedFiles() { recordDroppedFile(name, .erasure) }
    }

    // MARK: Erasure

    /// Erases an address, and returns how many rows had it.
    func erase(
        _ address: String, at time: WallTime, key: String, _ writer: HistoryWriter?, progress: (Double) -> Void
    ) throws(DatabaseError) -> Int {
        let deadline = Clock.instant() + HistoryUpkeep.scrubTimeLimit
        writer?.closeDayFiles()
        try history.erasures.load()
        let hadPending = history.erasures.hasPendingHistoryErasures
        // `maintainNextDay` later completes any erasure work that this call does not finish.
        defer { if history.erasures.hasPendingHistoryErasures { restartDayMaintenance() } }
        let rows = try history.erase(address, at: time, key: key, progress: progress)
        var isScrubbed = true
        for day in try history.days where try history.needsRewriteAfterErasure(day) {
            let expected = Duration.seconds(Double(history.size(of: day).bytes) / HistoryUpkeep.scrubbedBytesPerSecond)
            if Clock.instant() + expected < deadline {
                try history.rewriteAfterErasure(day)
            } else {
                isScrubbed = false
            }
        }
        try quarantineDamagedFiles(writer)
        try emptyQuarantine()
        if !hadPending, isScrubbed { try history.erasures.markPendingApplied() }
        return rows
    }

    func add(_ erasures: [Erasures.Entry]) throws(DatabaseError) {
        if try history.erasures.add(erasures) { restartDayMaintenance() }
    }

    private func restartDayMaintenance() {
        schedule.withLock { ($0.daysToMaintain, $0.maintenanceDueAt) = (nil, Instant(nanoseconds: 0)) }
    }

    /// Applies pending erasures to one day's file, and publishes that day's complaints. All days are visited after start-up and
    /// after new erasures, one day per call, so that new mail is recorded in between.
    private func maintainNextDay(_ writer: HistoryWriter?) throws(DatabaseError) {
        try history.erasures.load()
        var days: [Int]
        if let untidy = schedule.withLock({ $0.daysToMaintain }) { days = untidy } else { days = try history.days }
        publishedCondition.withLock { [days] in $0.daysToMaintain = days.count }
        if let day = days.first {
            writer?.close(day: day)
            try history.updateComplaintsSegment(of: day)
            if history.erasures.hasPendingHistoryErasures { try history.applyErasures(to: day) }
            if try history.needsRewriteAfterErasure(day) { try history.rewriteAfterErasure(day) }
            days.removeFirst()
        }
        if days.isEmpty, history.erasures.hasPendingHistoryErasures {
            try quarantineDamagedFiles(writer)
            try emptyQuarantine()
            try history.erasures.markPendingApplied()
        }
        schedule.withLock { [days] in $0.daysToMaintain = days }
        publishedCondition.withLock { [days] in $0.daysToMaintain = days.count }
    }
}
