package import Primitives
internal import Routing

/// Which mail a report counts, and what it groups by.
package struct ReportQuery: Hashable, Sendable {
    package enum Grouping: String, Hashable, Sendable, CaseIterable {
        case provider, upstream, domain, sender, user, node, day, hour, cause
        /// Only the event log knows tags.
        case tag
    }

    package var by = Grouping.provider
    package var since: WallTime
    package var until: WallTime
    package var provider: String?
    package var upstream: String?
    package var user: String?
    package var tag: String?
    /// The nodes that are asked. Of those that have a journal only the first one counts it.
    package var nodes: [String] = []
    /// Exceptions, by the keys of `MailHistory.positions`: the node that has read more of a journal than the first one.
    package var counters: [String: String] = [:]

    package init(since: WallTime, until: WallTime) {
        self.since = since
        self.until = until
    }

    /// The day number in a key of `counters`, which has the form `DAY.JOURNAL`.
    package static func day(ofSegment key: String) -> Int { Int(key.prefix { $0 != "." }) ?? 0 }

    /// Divides the period at midnights, so that a part has at most this many counters, or a single day's.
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

/// Sums by what was asked for, and all refusals and deferrals by their cause.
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
        // The node that each counted segment comes from. Until a file has a segment for its own complaints, no copy exists.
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
        let isListed = query.by == .domain || query.by == .sender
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
            if !isListed { sums.groups[query.group(key, origin), default: Sums()].add(found) }
        }
        var complaints = "SELECT hour, provider, upstream, user, count, \(MailHistory.ownComplaints) FROM complaints"
        if try database.has(table: "complaint_copies") {
            complaints += " UNION ALL SELECT hour, provider, upstream, user, count, journal FROM complaint_copies"
        }
        try database.run("SELECT * FROM (\(complaints)) WHERE hour BETWEEN ? AND ?", hours) { row in
            let key = SumKey(
                hour: Int(row.integer(0)), provider: row.text(1), upstream: row.text(2), user: row.text(3))
            guard let origin = ownComplaints[row.integer(5)], query.takes(key), !isListed, query.by != .cause else {
                return
            }
            sums.groups[query.group(key, origin), default: Sums()].complained += Int(row.integer(4))
        }
        if isListed, hasMessages { try addListed(query, own, complaints: Set(ownComplaints.keys), to: &sums) }
        return sums
    }

    /// By what has too many values to be summed up in advance: counted among the messages themselves, of the same hours.
    private func addListed(
        _ query: ReportQuery, _ own: [Int64: String], complaints: Set<Int64>, to report: inout ReportSums
    ) throws(DatabaseError) {
        let column = query.by == .domain ? "domain" : "sender"
        let hour: Int64 = 3_600_000
        let end = WallTime(milliseconds: (query.until.milliseconds - 1) / hour * hour + hour)
        var conditions = ["is_report IS NULL"]
        var values: [Database.Value] = [.text("[\(own.keys.map(String.init).joined(separator: ","))]")]
        for (name, text) in [("upstream", query.upstream), ("user", query.user)] {
            guard let text else { continue }
            conditions.append("\(name) = (SELECT key FROM names WHERE text = ?)")
            values.append(.text(text))
        }
        if RowKey.day(of: query.since) == day {
            conditions.append("mail.key >= ?")
            values.append(.integer(RowKey.first(at: query.since)))
        }
        if RowKey.day(of: end) == day {
            conditions.append("mail.key < ?")
            values.append(.integer(RowKey.first(at: end)))
        }
        var isComplaint = complaints.contains(MailHistory.ownComplaints) ? "is_complaint" : "0"
        if try database.has(table: "complaint_marks") {
            let keys = complaints.map(String.init).joined(separator: ",")
            isComplaint += " OR mail.key IN (SELECT key FROM complaint_marks WHERE journal IN (\(keys)))"
        }
        var groups: [String: Sums] = [:]
        try database.run(
            """
            WITH own AS (SELECT value FROM json_each(?))
            SELECT (SELECT text FROM names WHERE key = mail.\(column)), (SELECT text FROM names WHERE key = mail.domain),
                state, mail.journal IN own, count(*), total(was_deferred), total(\(isComplaint))
            FROM mail WHERE \(conditions.joined(separator: " AND "))
            GROUP BY mail.\(column), \(query.provider == nil ? "" : "mail.domain,") state, mail.journal IN own
            """, values
        ) { row in
            if let provider = query.provider, Providers.builtIn.name(Providers.builtIn.known(row.text(1))) != provider {
                return
            }
            var sums = Sums()
            // Complaints are segments of their own, whichever node counts the row's journal.
            sums.complained = Int(row.integer(6))
            let count = Int(row.integer(4))
            if row.integer(3) == 1 {
                sums.accepted = count
                sums.deferred = Int(row.integer(5))
                switch MailRow.State(rawValue: Int(row.integer(2))) ?? .waiting {
                case .delivered: sums.delivered = count
                case .bounced, .expired: sums.bounced = count
                case .suppressed: sums.suppressed = count
                case .cancelled: sums.cancelled = count
                case .waiting, .deferred, .held: break
                }
            }
            guard sums != Sums() else { return }
            groups[row.text(0).isEmpty ? "<>" : row.text(0), default: Sums()].add(sums)
        }
        for (name, sums) in groups { report.groups[name, default: Sums()].add(sums) }
    }
}

extension ReportQuery {
    func takes(_ key: SumKey) -> Bool {
        if let provider, key.provider != provider { return false }
        // Acceptance is counted without an upstream: none was chosen yet.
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
        case .day, .hour:
            let time = WallTime(milliseconds: Int64(key.hour) * 3_600_000).rfc3339
            return by == .day ? String(time.prefix(10)) : "\(time.prefix(13)):00Z"
        case .domain, .sender, .tag: return ""
        }
    }
}
