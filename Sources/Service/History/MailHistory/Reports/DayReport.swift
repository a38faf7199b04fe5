internal import Primitives
internal import Routing

/// Counts this node's share of one day for a report.
struct DayReport {
    /// The SQL expression for a clicked link: the full URL for a broadcast, otherwise only its origin
    /// (`MailNote.textWithoutLinkPath`).
    private static let publicLinkSQL = """
        CASE WHEN \(MailNote.hasTagSQL("GLOB 'broadcast-[0-7]*' AND length(words) = 36")) THEN words ELSE substr(words, 1,
            instr(words, '://') + 1 + instr(substr(replace(words, '?', '/') || '/', instr(words, '://') + 3), '/')) END
        """

    private let database: Database
    private let file: HistoryFile
    private let query: ReportQuery
    private let rowsPerStep: Int
    private let hasNotes: Bool
    /// The origin node of each segment that this node counts, by journal key. Complaints are in `originNodesByComplaintSegment`.
    private var originNodesBySegment: [Int64: String] = [:]
    private var originNodesByComplaintSegment: [Int64: String]

    /// - Parameter me: This node's name. The node counts the segments that `query.counters` assigns to it, and each unassigned
    ///   segment for which it is the first replica among `query.nodes`.
    init(_ database: Database, _ file: HistoryFile, _ query: ReportQuery, me: String, rowsPerStep: Int)
        throws(DatabaseError)
    {
        (self.database, self.file, self.query, self.rowsPerStep) = (database, file, query, rowsPerStep)
        // Read one snapshot, because `note_sums` holds corrections to `sums`. Closing the connection ends the transaction.
        try database.run("BEGIN")
        hasNotes = try database.hasNotes()
        // Count this node's own complaints by default, because no peer has them until they are published.
        originNodesByComplaintSegment = [MailHistory.ownComplaintsSegmentKey: me]
        try database.run("SELECT key, nodes, id FROM journals") { row in
            let nodes = row.text(1).split(separator: " ").map(String.init)
            let assigned =
                query.countingNodeBySegment.isEmpty
                ? nil : query.countingNodeBySegment["\(file.day).\(ULID(bytes: row.blob(2)))"]
            let counting = query.nodes.isEmpty ? me : assigned ?? nodes.first { query.nodes.contains($0) }
            let origin = counting == me ? nodes.first ?? "" : nil
            if nodes.last == MailHistory.complaintsSegmentMarker {
                originNodesByComplaintSegment[row.integer(0)] = origin
            } else {
                originNodesBySegment[row.integer(0)] = origin
            }
        }
    }

    private var countedSegmentsSQL: String {
        "journal IN (\(originNodesBySegment.keys.map(String.init).joined(separator: ",")))"
    }

    /// Counts the next rows, from this key on. Returns where to continue, and the part of the day that is done; nil at the end.
    func count(from start: Int64, into report: inout ReportSums) throws(DatabaseError) -> (key: Int64, done: Double)? {
        if start == .min, !query.usesTags { try addStoredTotals(to: &report) }
        guard file.hasMessages, hasNotes || !query.usesTags else { return nil }
        var keys = periodKeys.clamped(to: start..<Int64.max)
        let next = query.needsRowScan ? try endOfStep(in: keys) : nil
        keys = keys.lowerBound..<(next ?? keys.upperBound)
        if query.needsRowScan { try countRows(keys, by: query.by, into: &report.groups) }
        if query.by == .tag { try countRows(keys, by: .node, into: &report.taggedTotal) }
        if query.links != nil, hasNotes { try addClicks(keys, to: &report) }
        guard let next else { return nil }
        let first = Double(try database.queryInteger("SELECT min(key) FROM mail"))
        let last = Double(try database.queryInteger("SELECT max(key) FROM mail"))
        return (next, (Double(next) - first) / max(1, last - first))
    }

    /// The keys of the rows in the query's period.
    private var periodKeys: Range<Int64> {
        // Round the end up to a full hour, as the totals do, or to a full minute when grouping by minute.
        let end = query.until.roundedUp(toMilliseconds: query.by.resolutionMilliseconds)
        let first = RowKey.day(of: query.since) == file.day ? RowKey.lowestKey(at: query.since) : .min
        return first..<max(first, RowKey.day(of: end) == file.day ? RowKey.lowestKey(at: end) : .max)
    }

    private func endOfStep(in keys: Range<Int64>) throws(DatabaseError) -> Int64? {
        var end: Int64?
        try database.run(
            "SELECT key FROM mail WHERE key >= ? AND key < ? ORDER BY key LIMIT 1 OFFSET \(rowsPerStep)",
            [.integer(keys.lowerBound), .integer(keys.upperBound)]
        ) { end = $0.integer(0) }
        return end
    }

    private func addStoredTotals(to report: inout ReportSums) throws(DatabaseError) {
        func add(
            _ columns: String, from table: String, _ origins: [Int64: String], _ sums: (Database.Row) -> OutcomeSums
        )
            throws(DatabaseError)
        {
            guard try database.has(table: table) else { return }
            try database.run(
                "SELECT hour, provider, upstream, user, \(columns) FROM \(table) WHERE hour BETWEEN ? AND ?",
                [.integer(query.since.milliseconds / 3_600_000), .integer((query.until.milliseconds - 1) / 3_600_000)]
            ) { row in
                guard let origin = origins[row.integer(5)], case let key = SumKey(row), query.includes(key) else {
                    return
                }
                let found = sums(row)
                if !key.cause.isEmpty { report.causes.add(found, to: key.cause) }
                if !query.needsRowScan { report.groups.add(found, to: query.groupName(key, origin)) }
            }
        }
        try add("cause, journal, \(OutcomeSums.columns)", from: "sums", originNodesBySegment) { row in
            var sums = OutcomeSums(row, from: 6)
            if query.reportingUpstreams.contains(row.text(2)) { sums.noteCounts[.confirmable] = sums.delivered }
            return sums
        }
        try add("cause, journal, counts, example", from: "note_sums", originNodesBySegment) { row in
            var sums = OutcomeSums(NoteCounts(encoded: row.blob(6)))
            sums.exampleReply = row.text(7)
            return sums
        }
        for (table, journal) in [
            ("complaints", "\(MailHistory.ownComplaintsSegmentKey)"), ("complaint_copies", "journal"),
        ] {
            try add("'', \(journal), count", from: table, originNodesByComplaintSegment) { row in
                var sums = OutcomeSums()
                sums.complained = Int(row.integer(6))
                return sums
            }
        }
    }

    // MARK: Rows

    /// Counts individual rows, for a grouping or a filter that the stored totals do not support.
    private func countRows(_ keys: Range<Int64>, by grouping: ReportQuery.Grouping, into groups: inout GroupSums)
        throws(DatabaseError)
    {
        let (condition, values) = try rowFilterSQL(keys)
        var isComplaint =
            originNodesByComplaintSegment[MailHistory.ownComplaintsSegmentKey] != nil ? "is_complaint" : "0"
        if try database.has(table: "complaint_marks") {
            let keys = originNodesByComplaintSegment.keys.map(String.init).joined(separator: ",")
            isComplaint += " OR mail.key IN (SELECT key FROM complaint_marks WHERE journal IN (\(keys)))"
        }
        let (group, name) = groupingExpression(for: grouping)
        let source =
            (query.usesTags ? "noted CROSS JOIN mail" : hasNotes ? "mail LEFT JOIN noted" : "mail")
            + (hasNotes ? " ON row = mail.key" : "")
            + (grouping == .tag ? " CROSS JOIN notes ON \(MailNote.tagJoinSQL)" : "")
        func add(_ sums: OutcomeSums, _ upstream: String, _ row: Database.Row) {
            guard sums != OutcomeSums(), query.upstream ?? upstream == upstream else { return }
            groups.add(sums, to: grouping == .upstream ? upstream : name(row))
        }
        try database.run(
            """
            SELECT \(group), (SELECT text FROM names WHERE key = \(group)), state, \(countedSegmentsSQL), count(*), total(was_deferred),
                total(\(isComplaint)), (SELECT text FROM names WHERE key = upstream), \(hasNotes ? "contributions" : "NULL")
            FROM \(source) WHERE \(condition) GROUP BY 1, 3, 4, upstream, 9
            """, values
        ) { row in
            let (count, upstream) = (Int(row.integer(4)), row.text(7))
            var sums = OutcomeSums()
            // Complaints form separate segments, so they count even if another node counts the row's journal.
            sums.complained = Int(row.integer(6))
            guard row.integer(3) == 1 else { return add(sums, upstream, row) }
            (sums.accepted, sums.deferred) = (count, Int(row.integer(5)))
            switch MailRow.State(rawValue: Int(row.integer(2))) ?? .waiting {
            case .delivered: sums.delivered = count
            case .bounced, .expired: sums.bounced = count
            case .suppressed: sums.suppressed = count
            case .cancelled: sums.cancelled = count
            case .waiting, .deferred, .held: break
            }
            if query.reportingUpstreams.contains(upstream) { sums.noteCounts[.confirmable] = sums.delivered }
            add(sums, upstream, row)
            for one in NoteContribution.decode(row.blob(8)) {
                var counts = NoteCounts()
                counts.add(one.counts, times: count)
                // A resend has already reset the row's state, so its first delivery must not be subtracted again.
                if query.reportingUpstreams.contains(one.upstream) { counts[.confirmable] = counts[.undoneByResend] }
                counts[.undoneByResend] = 0
                add(OutcomeSums(counts), one.upstream, row)
            }
        }
        guard grouping == .minute else { return }
        let (delivered, parameters) = try rowFilterSQL(keys, upstream: query.upstream)
        var minutes: [Int64: (name: String, sums: OutcomeSums)] = [:]
        try database.run(
            "SELECT \(group), delay FROM \(source) WHERE \(delivered) AND state = 1 AND \(countedSegmentsSQL)",
            parameters
        ) {
            row in
            minutes[row.integer(0), default: (name(row), OutcomeSums())].sums.delays.record(
                .milliseconds(row.integer(1)))
        }
        for (name, sums) in minutes.values { groups.add(sums, to: name) }
    }

    /// Returns the SQL expression to group by, and a function that derives a group's name from a result row.
    private func groupingExpression(for grouping: ReportQuery.Grouping) -> (String, (Database.Row) -> String) {
        switch grouping {
        case .tag: return ("words", { $0.text(0) })
        case .provider: return ("domain", { Providers.builtIn.name(Providers.builtIn.peekProvider($0.text(1))) })
        case .domain, .sender: return (grouping.rawValue, { $0.text(1).isEmpty ? "<>" : $0.text(1) })
        case .user, .upstream: return (grouping.rawValue, { $0.text(1) })
        case .node, .cause: return ("NULL", { _ in "" })
        case .month, .day, .hour, .minute:
            let (unit, start) = (grouping.resolutionMilliseconds, MailHistory.start(of: file.day))
            return (
                "mail.key / \(RowKey.lowestKey(at: WallTime(milliseconds: unit)))",
                { grouping.key(at: start + .milliseconds($0.integer(0) * unit)) }
            )
        }
    }

    private func addClicks(_ keys: Range<Int64>, to report: inout ReportSums) throws(DatabaseError) {
        guard try database.queryInteger("SELECT 1 FROM noted WHERE is_clicked LIMIT 1") == 1 else { return }
        let (condition, values) = try rowFilterSQL(keys, upstream: query.upstream, startsAtNotes: true)
        try database.run(
            """
            SELECT \(query.links == .whole ? "words" : DayReport.publicLinkSQL), count(DISTINCT row), count(*)
            FROM noted CROSS JOIN mail ON row = mail.key CROSS JOIN notes ON \(MailNote.rowJoinSQL) AND kind = 'clicked'
            WHERE is_clicked AND words <> '' AND \(countedSegmentsSQL) AND \(condition)
            GROUP BY 1 ORDER BY 2 DESC, 3 DESC, 1 LIMIT \(ReportSums.maximumLinks)
            """, values
        ) { report.add(.init(recipientCount: Int($0.integer(1)), clickCount: Int($0.integer(2))), on: $0.text(0)) }
    }

    /// The SQL condition that selects the rows that the report counts.
    private func rowFilterSQL(_ keys: Range<Int64>, upstream: String? = nil, startsAtNotes: Bool = false)
        throws(DatabaseError) -> (String, [Database.Value])
    {
        var conditions = ["is_report IS NULL"]
        var values: [Database.Value] = []
        func add(_ condition: String, _ value: Database.Value) {
            conditions.append(condition)
            values.append(value)
        }
        if query.usesTags { conditions.append("is_tagged") }
        if let tag = query.tag { add(MailNote.hasTagSQL("= ?"), .text(tag)) }
        if let upstream { add("upstream = (SELECT key FROM names WHERE text = ?)", .text(upstream)) }
        if let user = query.user { add("user = (SELECT key FROM names WHERE text = ?)", .text(user)) }
        if let provider = query.provider {
            var domains: [String] = []
            try database.run("SELECT key, text FROM names WHERE NOT instr(text, '@')") { row in
                if Providers.builtIn.name(Providers.builtIn.peekProvider(row.text(1))) == provider {
                    domains.append(row.text(0))
                }
            }
            // The unary plus stops SQLite from using the index, which is slower than a scan when many rows match.
            add("+domain IN (SELECT value FROM json_each(?))", .text("[\(domains.joined(separator: ","))]"))
        }
        // The range must be on the join's first table, or each step would read all of that table.
        let key = startsAtNotes || query.usesTags ? "row" : "mail.key"
        add("\(key) >= ?", .integer(keys.lowerBound))
        add("\(key) < ?", .integer(keys.upperBound))
        return (conditions.joined(separator: " AND "), values)
    }
}
