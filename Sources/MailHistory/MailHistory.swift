package import Primitives
internal import Synchronization

/// The message history on this node's disk: one file per day (`architecture.md`, 'History').
///
/// `HistoryWriter` fills it from the journals. All functions block. Any thread may query; only the writer's thread may change
/// files, after it has closed the writer's connection to them.
package final class MailHistory: Sendable {
    package struct Limits: Hashable, Sendable {
        /// How long messages are kept; nil: there is no history.
        package var retention: Duration? = .days(30)
        package var size = ByteCount.gibibytes(20)
        package var hasSubjects = false
        package init() {}
    }

    /// Sums are kept for 13 months: a report of one month can be compared with the same month of the year before.
    package static let sumsFor = 397
    /// Of a search.
    private static let timeout = Duration.seconds(5)

    let directory: String
    let me: String
    package let erasures: Erasures
    /// Held while a query has a file open, and while a file is replaced: SQLite finds a file's log by its name.
    let fileLock = Mutex(())
    /// The names of damaged files that are not quarantined yet.
    let damaged = Mutex<Set<String>>([])

    /// - Parameter cluster: Its name is needed to read erasures that were stored without a key.
    package init(directory: String, node: String, cluster: String = "") {
        self.directory = directory
        me = node
        erasures = Erasures(path: "\(directory)/\(Erasures.fileName)", cluster: cluster)
    }

    package static func day(of time: WallTime) -> Int { RowKey.day(of: time) }
    package static func start(of day: Int) -> WallTime { WallTime(milliseconds: Int64(day) * RowKey.day) }
    /// `2026-12-01`.
    package static func date(of day: Int) -> String { String(start(of: day).rfc3339.prefix(10)) }

    /// The oldest day that has all its messages, or else the newest day that has any.
    package func begin() throws(DatabaseError) -> WallTime? {
        let days = try files().filter(\.hasMessages).map(\.day)
        for day in days.reversed()
        where try read(
            day,
            { _, database throws(DatabaseError) in
                try !database.flags().contains(.trimmed)
            }) == true
        {
            return MailHistory.start(of: day)
        }
        return days.first.map(MailHistory.start)
    }

    package var size: ByteCount {
        get throws(DatabaseError) { ByteCount(bytes: try files().reduce(0) { $0 + $1.size }) }
    }

    package func size(of day: Int) -> ByteCount { ByteCount(bytes: file(of: day)?.size ?? 0) }

    /// Newest first.
    private func days(from since: WallTime, to until: WallTime) throws(DatabaseError) -> [Int] {
        let range = RowKey.day(of: since)...max(RowKey.day(of: since), RowKey.day(of: until))
        return try files().map(\.day).filter(range.contains)
    }

    package func find(_ query: MailQuery) throws(DatabaseError) -> MailFindings {
        var findings = MailFindings()
        let began = ContinuousClock.now
        for day in try days(from: query.since, to: query.until) {
            if let ids = query.ids,
                day < RowKey.day(of: ids.lowerBound.time) || day > RowKey.day(of: ids.upperBound.time)
            {
                continue
            }
            let limit = query.limit - findings.rows.count
            do throws(DatabaseError) {
                let rows = try read(day) { file, database throws(DatabaseError) -> [MailRow] in
                    guard file.hasMessages else { return [] }
                    database.limit(to: MailHistory.timeout - began.duration(to: .now))
                    return try DaySearch(day: day, database: database).find(query, limit: limit)
                }
                findings.rows += rows ?? []
            } catch {
                guard error.isInterrupted else { throw error }
                findings.endedAt = MailHistory.start(of: day + 1)
                break
            }
            guard findings.rows.count < query.limit else { break }
        }
        return findings
    }

    /// All recipients of these messages.
    package func find(_ ids: [ULID]) throws(DatabaseError) -> [MailRow] {
        var all: [MailRow] = []
        for (day, ids) in Dictionary(grouping: ids, by: { RowKey.day(of: $0.time) }) {
            let rows = try read(day) { file, database throws(DatabaseError) -> [MailRow] in
                guard file.hasMessages else { return [] }
                database.limit(to: MailHistory.timeout)
                var rows: [MailRow] = []
                for id in ids {
                    var query = MailQuery()
                    query.ids = id...id
                    rows += try DaySearch(day: day, database: database).find(query, limit: 10_000)
                }
                return rows
            }
            all += rows ?? []
        }
        return all
    }

    package func report(_ query: ReportQuery) throws(DatabaseError) -> ReportSums {
        var report = ReportSums()
        for day in try days(from: query.since, to: query.until) {
            let sums = try read(day) { file, database throws(DatabaseError) in
                try DayReport(database: database, day: day, hasMessages: file.hasMessages).sums(query, me: me)
            }
            if let sums { report.add(sums) }
        }
        return report
    }

    /// How complete this node's copy of each segment in the period is. Keys are the day number, a dot and the journal id.
    package func positions(since: WallTime, until: WallTime) throws(DatabaseError) -> [String: Position] {
        var positions: [String: Position] = [:]
        for day in try days(from: since, to: until) {
            for (journal, position) in try segments(of: day) { positions["\(day).\(journal)"] = position }
        }
        return positions
    }
}
