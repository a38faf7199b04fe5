package import Primitives
internal import Synchronization

extension MailHistory {
    /// How close the free disk space is to the minimum below which no mail is accepted.
    package enum DiskPressure: Comparable, Sendable {
        case none
        /// Finished messages are dropped from all days before today.
        case tight
        /// Finished messages are dropped from today as well.
        case critical

        package func requiresTrimming(day: Int, today: Int) -> Bool { self >= (day < today ? .tight : .critical) }
    }

    /// Why a day's messages were dropped.
    package enum DropReason: String, Sendable { case retention, size, disk, erasure }

    /// Drops messages beyond the limits, oldest day first. Totals stay for 13 months. Within the retention period unfinished
    /// messages stay too, because their outcomes are still to be counted.
    ///
    /// - Parameters:
    ///   - close: Called before a day's file is replaced.
    ///   - dropped: Called with each file that lost messages.
    package func enforceLimits(
        _ limits: Limits, now: WallTime, pressure: () -> DiskPressure, close: (Int) -> Void,
        dropped: (_ name: String, DropReason) -> Void
    ) throws(DatabaseError) {
        let retention = limits.retention ?? .zero
        let today = RowKey.day(of: now)
        let first = today - Int(retention.components.seconds / 86400)
        // An idle connection would keep an earlier day's write-ahead log on disk.
        noteReader.withLock { $0.close() }
        try removeRewriteLeftovers()
        if pressure() > .none { for name in try truncateQuarantinedFiles() { dropped(name, .disk) } }
        for file in try quarantinedFiles where now - file.time > retention {
            try HistoryFile.remove("\(directory)/\(file.name)")
            dropped(file.name, .retention)
        }
        var size = try self.size.bytes
        // Continue after a failure, so that the other days can still free disk space.
        var failure: DatabaseError?
        for file in try files().reversed() {
            do throws(DatabaseError) {
                guard file.hasMessages else {
                    guard file.day < today - MailHistory.totalsRetentionDays else { continue }
                    try withExclusiveFileAccess { () throws(DatabaseError) in try HistoryFile.remove(file.path) }
                    continue
                }
                let reason: DropReason
                if file.day < first, try !keepsNotes(of: file.day, today: today, limits) {
                    reason = .retention
                } else if pressure().requiresTrimming(day: file.day, today: today) {
                    reason = .disk
                } else if size > limits.size.bytes, file.day < today {
                    reason = .size
                } else {
                    continue
                }
                if reason != .retention, try !hasFinishedRows(file.day) { continue }
                close(file.day)
                guard try rewrite(file, keeping: reason == .retention ? .none : .unfinished) else { continue }
                size = try self.size.bytes
                dropped(file.name, reason)
            } catch {
                failure = error
            }
        }
        if let failure { throw failure }
    }

    /// While the history is off, notes are still kept for this many days, for traces and to recognise repeated reports.
    private static let noteRetentionDays = 14

    private func keepsNotes(of day: Int, today: Int, _ limits: Limits) throws(DatabaseError) -> Bool {
        guard limits.retention == nil, day >= today - MailHistory.noteRetentionDays else { return false }
        return try readWithoutLock(day, .read) { _, database throws(DatabaseError) in
            try database.queryInteger("SELECT 1 FROM mail LIMIT 1")
        } == 0
    }

    /// Whether the day has anything to trim: finished rows, or notes without a row.
    private func hasFinishedRows(_ day: Int) throws(DatabaseError) -> Bool {
        try readWithoutLock(day, .read) { _, database throws(DatabaseError) -> Int64 in
            let found = try database.queryInteger(
                "SELECT 1 FROM mail WHERE NOT \(MailHistory.changeableRowsSQL) LIMIT 1")
            guard found == 0, try database.hasNotes() else { return found }
            return try database.queryInteger("SELECT 1 FROM notes WHERE message NOT IN (SELECT id FROM mail) LIMIT 1")
        } == 1
    }
}
