internal import Primitives

/// Counts this node's share of a report in short steps, newest day first. It holds no file open between them, so it can be
/// abandoned, or continued by a later request.
package struct ReportScan: Sendable {
    package struct Position: Codable, Hashable, Sendable {
        package let day: Int
        /// The first row that is not counted yet.
        package let key: Int64

        package init(day: Int, key: Int64) { (self.day, self.key) = (day, key) }
    }

    private let history: MailHistory
    private let query: ReportQuery
    private let rowsPerStep: Int
    private let totalBytes: UInt64
    private var daysLeft: ArraySlice<(day: Int, bytes: UInt64)>
    /// How far the first of `daysLeft` is counted; nil before its first step.
    private var progressInDay: (key: Int64, done: Double)?

    package init(_ history: MailHistory, _ query: ReportQuery, from start: Position? = nil, rowsPerStep: Int = 50_000)
        throws(DatabaseError)
    {
        (self.history, self.query, self.rowsPerStep) = (history, query, rowsPerStep)
        let days = try history.days(from: query.since, to: query.until).map {
            (day: $0, bytes: history.size(of: $0).bytes)
        }
        totalBytes = days.reduce(0) { $0 + $1.bytes }
        daysLeft = days.drop { $0.day > start?.day ?? .max }
        if let start, start.day == daysLeft.first?.day { progressInDay = (start.key, 0) }
    }

    /// Nil once everything is counted.
    package var position: Position? { daysLeft.first.map { Position(day: $0.day, key: progressInDay?.key ?? .min) } }

    /// An estimate from 0 to 1.
    package var fractionDone: Double {
        guard let current = daysLeft.first else { return 1 }
        let left = Double(daysLeft.reduce(0) { $0 + $1.bytes }) - Double(current.bytes) * (progressInDay?.done ?? 0)
        return 1 - left / Double(max(1, totalBytes))
    }

    package mutating func step(into sums: inout ReportSums) throws(DatabaseError) {
        guard let position else { return }
        let next = try history.read(position.day) { file, database throws(DatabaseError) in
            try DayReport(database, file, query, me: history.localNode, rowsPerStep: rowsPerStep)
                .count(from: position.key, into: &sums)
        }
        progressInDay = next ?? nil
        if progressInDay == nil { daysLeft.removeFirst() }
    }
}
