internal import MailHistory
internal import Primitives

/// A finished report. It makes rows only on demand, because they take several times the memory of the sums.
package struct Report: Sendable {
    private let query: ReportQuery
    private let groups: GroupSums
    /// The groups of the preceding period.
    private var earlierGroups: GroupSums?
    /// In the order of the rows.
    private let names: [String]
    /// The answer without its rows.
    package var summary: ReportAnswer

    /// - Parameter limit: The maximum number of rows.
    init(_ query: ReportQuery, _ sums: consuming ReportSums, limit: Int?) {
        self.query = query
        var sums = sums
        var all = (query.by == .tag ? sums.taggedTotal : sums.groups).total
        all.accepted = max(all.accepted, all.finishedCount)
        summary = ReportAnswer(query, sums, total: all)
        Report.redistributeAcceptedCounts(&sums.groups, query)
        groups = sums.groups
        var sizes = groups.all.map { (name: $0.name, size: query.by.interval == nil ? $0.sums.recipientCount : 0) }
        sizes.sort { ($0.size, $1.name) > ($1.size, $0.name) }
        names = sizes.prefix(limit ?? .max).map(\.name)
        if names.count < sizes.count { summary.omittedRows = sizes.count - names.count }
    }

    /// Adds the figures of the preceding period.
    mutating func compare(with earlier: Report) {
        summary.total.setPreviousPeriod(with: earlier.summary.total)
        // Compare no rows if they are grouped by time, because the preceding period has different keys.
        if query.by.interval == nil { earlierGroups = earlier.groups }
    }

    var rowCount: Int { names.count }

    func rows(_ range: Range<Int>) -> [ReportAnswer.Row] {
        names[range.clamped(to: names.indices)].map { name in
            var row = ReportAnswer.Row(name, groups[name] ?? OutcomeSums())
            if query.by == .upstream || query.upstream != nil { row.countResendsAsFailures() }
            if let earlierGroups {
                row.setPreviousPeriod(with: earlierGroups[name].map { .init(name, $0) })
            }
            return row
        }
    }

    /// Accepted recipients are counted under the empty key, because they have no upstream or cause yet. This function moves those
    /// counts to the groups that have the recipients' results, so that each row adds up.
    private static func redistributeAcceptedCounts(_ groups: inout GroupSums, _ query: ReportQuery) {
        for (key, sums) in groups.all.filter({ $0.sums.accepted < $0.sums.finishedCount }) {
            groups[key]?.accepted = sums.finishedCount
            if query.by == .upstream { groups[""]?.accepted -= sums.finishedCount - sums.accepted }
        }
        // A report by cause omits mail that was neither rejected nor deferred.
        if query.by == .cause || query.by == .upstream && groups[""]?.accepted ?? 0 <= 0 { groups[""] = nil }
        if query.includesEmptyIntervals {
            for key in query.intervalKeys where groups[key] == nil { groups[key] = OutcomeSums() }
        }
    }
}

extension ReportAnswer {
    private static let maximumLinks = 20

    fileprivate init(_ query: ReportQuery, _ sums: ReportSums, total all: OutcomeSums) {
        by = query.by.rawValue
        since = query.since.rfc3339
        until = query.until.rfc3339
        provider = query.provider
        (rows, silent) = ([], [])
        total = Row("", all)
        if query.upstream != nil { total.countResendsAsFailures() }
        let clicked = sums.links.map { Link(url: $0, clicked: $1.recipientCount, clicks: $1.clickCount) }
            .sorted { ($0.clicked, $0.clicks, $1.url) > ($1.clicked, $1.clicks, $0.url) }
        links = clicked.isEmpty ? nil : Array(clicked.prefix(Self.maximumLinks))
        moreLinks = clicked.count > Self.maximumLinks ? true : nil
        causes = sums.causes.all.map { name, sums in
            Cause(
                cause: name, deferred: sums.deferred, bounced: sums.bounced,
                resent: sums.noteCounts[.resent] > 0 ? sums.noteCounts[.resent] : nil, example: sums.exampleReply)
        }
        func size(_ cause: Cause) -> Int { cause.deferred + cause.bounced + (cause.resent ?? 0) }
        causes.sort { (size($0), $1.cause) > (size($1), $0.cause) }
    }
}

extension OutcomeSums {
    fileprivate var recipientCount: Int { max(accepted, delivered + bounced + deferred) }
}

extension ReportAnswer.Row {
    fileprivate mutating func setPreviousPeriod(with row: ReportAnswer.Row?) {
        before = PreviousPeriod(
            accepted: row?.accepted ?? 0, delivered: row?.delivered ?? 0, deferred: row?.deferred ?? 0,
            bounced: row?.bounced ?? 0)
    }
}
