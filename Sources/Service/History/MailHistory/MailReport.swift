package import Primitives
internal import Routing

/// Which mail a report counts, and what it groups by.
package struct ReportQuery: Hashable, Sendable {
    package enum Grouping: String, Hashable, Sendable, CaseIterable {
        case provider, upstream, domain, sender, user, node, month, day, hour, minute, cause
        /// Only the event log can group by tag, because the history stores no tags.
        case tag

        /// Totals are stored by the hour, without domains and senders, so these groupings count the messages' rows.
        package var needsRows: Bool { self == .domain || self == .sender || self == .minute }

        /// For a time grouping, the length of its shortest interval.
        package var interval: Duration? {
            switch self {
            case .month: .days(28)
            case .day: .days(1)
            case .hour: .hours(1)
            case .minute: .minutes(1)
            default: nil
            }
        }

        /// For a time grouping, the key of the interval that contains this time.
        func key(at time: WallTime) -> String {
            switch self {
            case .month: String(time.rfc3339.prefix(7))
            case .day: String(time.rfc3339.prefix(10))
            case .hour: "\(time.rfc3339.prefix(13)):00Z"
            default: "\(time.rfc3339.prefix(16))Z"
            }
        }
    }

    package var by = Grouping.provider
    package var since: WallTime
    package var until: WallTime
    package var provider: String?
    package var upstream: String?
    package var user: String?
    package var tag: String?
    /// Whether the paths and queries of all links are shown, and not only those of broadcasts.
    package var showsWholeLinks = false
    /// Whether intervals without mail get a row, too.
    package var fillsGaps = false
    /// The nodes that are queried. Each journal is counted only by its first replica that is among them.
    package var nodes: [String] = []
    /// Overrides the counting node of a segment (keyed as in `MailHistory.positions`) when another replica has read further.
    package var counters: [String: String] = [:]

    package init(since: WallTime, until: WallTime) {
        self.since = since
        self.until = until
    }

    /// The keys of all intervals in the period; empty unless it is grouped by time.
    package var intervalKeys: Set<String> {
        guard let step = by.interval else { return [] }
        let times = Array(stride(from: since.milliseconds, to: until.milliseconds, by: Int(step.milliseconds)))
        return Set((times + [until.milliseconds - 1]).map { by.key(at: WallTime(milliseconds: $0)) })
    }

    /// The day number in a key of `counters`, which has the form `DAY.JOURNAL`.
    package static func day(ofSegment key: String) -> Int { Int(key.prefix { $0 != "." }) ?? 0 }

    /// Splits the query at midnights, so that each part has at most `maximumCounters` counters, or those of a single day.
    package func split(maximumCounters: Int) -> [ReportQuery] {
        let days = RowKey.day(of: since)...RowKey.day(of: max(since, until + .milliseconds(-1)))
        let byDay = Dictionary(grouping: counters) { ReportQuery.day(ofSegment: $0.key) }
        var parts: [ReportQuery] = []
        var part = self
        part.counters = [:]
        for (day, added) in byDay.sorted(by: { $0.key < $1.key }) where days.contains(day) {
            if !part.counters.isEmpty, part.counters.count + added.count > maximumCounters {
                part.until = MailHistory.start(of: day)
                parts.append(part)
                (part.since, part.until, part.counters) = (part.until, until, [:])
            }
            for (segment, node) in added { part.counters[segment] = node }
        }
        return parts + [part]
    }
}

/// A report's totals by the requested grouping, and its rejections and deferrals by cause.
package struct ReportSums: Hashable, Sendable {
    package var groups: [String: Sums] = [:]
    package var causes: [String: Sums] = [:]

    package init() {}

    package mutating func add(_ other: ReportSums) {
        for (name, sums) in other.groups { groups[name, default: Sums()].add(sums) }
        for (name, sums) in other.causes { causes[name, default: Sums()].add(sums) }
    }
}

/// Reads one day's sums.
struct DayReport {
    let database: Database
    let day: Int
    let hasMessages: Bool

    /// - Parameter me: This node. It counts the segments that `query.counters` assigns to it, and the unassigned ones for which
    ///   it is the first replica among `query.nodes`.
    func sums(_ query: ReportQuery, me: String) throws(DatabaseError) -> ReportSums {
        // Each counted segment's origin node, by journal key. Local complaints count by default: until published, no peer has them.
        var own: [Int64: String] = [:]
        var ownComplaints = [MailHistory.ownComplaints: me]
        try database.run("SELECT key, nodes, id FROM journals") { row in
            let nodes = row.text(1).split(separator: " ").map(String.init)
            let assigned = query.counters.isEmpty ? nil : query.counters["\(day).\(ULID(bytes: row.blob(2)))"]
            let counting = query.nodes.isEmpty ? me : assigned ?? nodes.first { query.nodes.contains($0) }
            let origin = counting == me ? nodes.first ?? "" : nil
            if nodes.last == MailHistory.complaintsMark {
                ownComplaints[row.integer(0)] = origin
            } else {
                own[row.integer(0)] = origin
            }
        }
        let hours: [Database.Value] = [
            .integer(query.since.milliseconds / 3_600_000), .integer((query.until.milliseconds - 1) / 3_600_000),
        ]
        var sums = ReportSums()
        try database.run(
            "SELECT journal, hour, provider, upstream, user, cause, \(Sums.columns) FROM sums WHERE hour BETWEEN ? AND ?",
            hours
        ) { row in
            guard let origin = own[row.integer(0)] else { return }
            let key = SumKey(
                hour: Int(row.integer(1)), provider: row.text(2), upstream: row.text(3), user: row.text(4),
                cause: row.text(5))
            guard query.takes(key) else { return }
            let found = Sums(row, from: 6)
            if !key.cause.isEmpty { sums.causes[key.cause, default: Sums()].add(found) }
            if !query.by.needsRows { sums.groups[query.group(key, origin), default: Sums()].add(found) }
        }
        var complaints = "SELECT hour, provider, upstream, user, count, \(MailHistory.ownComplaints) FROM complaints"
        if try database.has(table: "complaint_copies") {
            complaints += " UNION ALL SELECT hour, provider, upstream, user, count, journal FROM complaint_copies"
        }
        try database.run("SELECT * FROM (\(complaints)) WHERE hour BETWEEN ? AND ?", hours) { row in
            let key = SumKey(
                hour: Int(row.integer(0)), provider: row.text(1), upstream: row.text(2), user: row.text(3))
            guard let origin = ownComplaints[row.integer(5)], query.takes(key), !query.by.needsRows, query.by != .cause
            else {
                return
            }
            sums.groups[query.group(key, origin), default: Sums()].complained += Int(row.integer(4))
        }
        if query.by.needsRows, hasMessages { try addRows(query, own, complaints: Set(ownComplaints.keys), to: &sums) }
        return sums
    }

    /// Counts the rows themselves, for a grouping that the totals lack.
    private func addRows(
        _ query: ReportQuery, _ own: [Int64: String], complaints: Set<Int64>, to report: inout ReportSums
    ) throws(DatabaseError) {
        let (condition, values) = try condition(query)
        let isOwn = "journal IN (\(own.keys.map(String.init).joined(separator: ",")))"
        var isComplaint = complaints.contains(MailHistory.ownComplaints) ? "is_complaint" : "0"
        if try database.has(table: "complaint_marks") {
            let keys = complaints.map(String.init).joined(separator: ",")
            isComplaint += " OR mail.key IN (SELECT key FROM complaint_marks WHERE journal IN (\(keys)))"
        }
        // The grouping expression yields the minute of the day, or a key of the table `names`.
        let group =
            query.by == .minute ? "mail.key / \(RowKey.first(at: WallTime(milliseconds: 60_000)))" : query.by.rawValue
        var groups: [Int64: Sums] = [:]
        try database.run(
            """
            SELECT \(group), state, \(isOwn), count(*), total(was_deferred), total(\(isComplaint))
            FROM mail WHERE \(condition) GROUP BY 1, 2, 3
            """, values
        ) { row in
            var sums = Sums()
            // Complaints form separate segments, so they count even if another node counts the row's journal.
            sums.complained = Int(row.integer(5))
            let count = Int(row.integer(3))
            if row.integer(2) == 1 {
                sums.accepted = count
                sums.deferred = Int(row.integer(4))
                switch MailRow.State(rawValue: Int(row.integer(1))) ?? .waiting {
                case .delivered: sums.delivered = count
                case .bounced, .expired: sums.bounced = count
                case .suppressed: sums.suppressed = count
                case .cancelled: sums.cancelled = count
                case .waiting, .deferred, .held: break
                }
            }
            if sums != Sums() { groups[row.integer(0), default: Sums()].add(sums) }
        }
        if query.by == .minute {
            try database.run("SELECT \(group), delay FROM mail WHERE \(condition) AND state = 1 AND \(isOwn)", values) {
                groups[$0.integer(0)]?.delays.record(.milliseconds($0.integer(1)))
            }
        }
        for (key, sums) in groups {
            var name = "<>"
            if query.by == .minute {
                name = query.by.key(at: MailHistory.start(of: day) + .milliseconds(key * 60_000))
            } else {
                try database.run("SELECT text FROM names WHERE key = ? AND text <> ''", [.integer(key)]) {
                    name = $0.text(0)
                }
            }
            report.groups[name, default: Sums()].add(sums)
        }
    }

    /// The SQL condition that selects the rows that the report counts.
    private func condition(_ query: ReportQuery) throws(DatabaseError) -> (String, [Database.Value]) {
        var conditions = ["is_report IS NULL"]
        var values: [Database.Value] = []
        func add(_ condition: String, _ value: Database.Value) {
            conditions.append(condition)
            values.append(value)
        }
        if let upstream = query.upstream { add("upstream = (SELECT key FROM names WHERE text = ?)", .text(upstream)) }
        if let user = query.user { add("user = (SELECT key FROM names WHERE text = ?)", .text(user)) }
        if let provider = query.provider {
            var domains: [String] = []
            try database.run("SELECT key, text FROM names WHERE NOT instr(text, '@')") { row in
                if Providers.builtIn.name(Providers.builtIn.known(row.text(1))) == provider {
                    domains.append(row.text(0))
                }
            }
            // The plus sign keeps SQLite from using the index, which is slower for a large share of the rows.
            add("+domain IN (SELECT value FROM json_each(?))", .text("[\(domains.joined(separator: ","))]"))
        }
        // Round the end up to a full hour, as the totals do, or to a full minute when grouping by minute.
        let unit: Int64 = query.by == .minute ? 60_000 : 3_600_000
        let end = WallTime(milliseconds: (query.until.milliseconds - 1) / unit * unit + unit)
        if RowKey.day(of: query.since) == day { add("mail.key >= ?", .integer(RowKey.first(at: query.since))) }
        if RowKey.day(of: end) == day { add("mail.key < ?", .integer(RowKey.first(at: end))) }
        return (conditions.joined(separator: " AND "), values)
    }
}

extension ReportQuery {
    func takes(_ key: SumKey) -> Bool {
        if let provider, key.provider != provider { return false }
        // Acceptances have no upstream, because none was chosen yet, so this filter excludes them.
        if let upstream, key.upstream != upstream { return false }
        if let user, key.user != user { return false }
        return true
    }

    func group(_ key: SumKey, _ origin: String) -> String {
        switch by {
        case .provider: return key.provider
        case .upstream: return key.upstream
        case .user: return key.user
        case .cause: return key.cause
        case .node: return origin
        case .month, .day, .hour: return by.key(at: WallTime(milliseconds: Int64(key.hour) * 3_600_000))
        case .domain, .sender, .minute, .tag: return ""
        }
    }
}
