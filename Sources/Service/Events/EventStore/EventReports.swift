package import MailHistory
package import Primitives
package import SQLiteDatabase

/// Engagement statistics for tracked mail. All fields count recipients, except `opens` and `clicks`.
package struct Engagement: Codable, Hashable, Sendable {
    /// The denominators of the rates: deliveries with a tracking pixel, with tracked links, and with an unsubscribe link.
    package var trackedForOpens = 0
    package var trackedForClicks = 0
    package var listed = 0
    package var opened = 0
    package var opens = 0
    package var clicked = 0
    package var clicks = 0
    package var unsubscribed = 0
    /// The recipients in `opened` and `clicked` whose requests all came from a likely scanner or privacy proxy.
    package var openedByMachine = 0
    package var clickedByMachine = 0
}

extension Engagement {
    package static let zero = Engagement()
}

package struct EventReport: Sendable {
    package struct Link: Codable, Hashable, Sendable {
        /// The link's URL without its fragment, or only its origin (`ReportQuery.showsWholeLinks`).
        package var url: String
        package var clicked: Int
        package var clicks: Int
    }

    /// The sums cover only mail that is tagged or tracked.
    package var groups: [String: (sums: Sums, engagement: Engagement)] = [:]
    package var total = (sums: Sums(), engagement: Engagement())
    package var links: [Link] = []

    package init() {}
}

/// An open, a click, an unsubscription or a resubscription.
package struct Visit: Sendable {
    package var kind: String
    package var time: WallTime
    package var detail: String
    package var machine: String

    /// `detail` without the path and the query of a link.
    package var publicDetail: String {
        guard kind == "clicked", let (scheme, rest) = detail.split(atFirst: ":") else { return detail }
        return "\(scheme)://\(rest.dropFirst(2).prefix { $0 != "/" && $0 != "?" })"
    }
}

extension EventIndex {
    private static let topLinks = 20
    /// A link of a broadcast, or else its origin: the path or query of other mail can be a secret, as in `/reset/TOKEN`.
    private static let publicLink = """
        CASE WHEN instr(r.tags, '"broadcast-') THEN detail ELSE substr(detail, 1, instr(detail, '://') + 1
            + instr(substr(replace(detail, '?', '/') || '/', instr(detail, '://') + 3), '/')) END
        """

    /// Builds a report from the local index alone, since every node has all events.
    package func report(_ query: ReportQuery) async throws(DatabaseError) -> EventReport {
        guard try await catchUp() else { return EventReport() }
        var conditions = ["r.message >= ?", "r.message < ?", "r.user IS NOT NULL"]
        var texts: [String] = []
        let filters = [
            ("r.provider = ?", query.provider), ("r.upstream = ?", query.upstream), ("r.user = ?", query.user),
            ("? IN (SELECT value FROM json_each(r.tags))", query.tag),
        ]
        for case (let condition, let text?) in filters {
            conditions.append(condition)
            texts.append(text)
        }
        if query.by == .tag { conditions.append("r.tags <> '[]'") }
        return try await use {
            [condition = conditions.joined(separator: " AND "), texts] database throws(DatabaseError) -> EventReport in
            let values =
                [query.since, query.until].map { Database.Value.blob($0.firstID) } + texts.map(Database.Value.text)
            var report = EventReport()
            try database.run("SELECT '', \(EventIndex.counts) FROM recipients r WHERE \(condition)", values) {
                report.total = EventIndex.counts(in: $0)
            }
            if let group = EventIndex.expression(for: query.by) {
                let source = query.by == .tag ? "recipients r, json_each(r.tags) tag" : "recipients r"
                try database.run(
                    "SELECT \(group), \(EventIndex.counts) FROM \(source) WHERE \(condition) GROUP BY 1", values
                ) {
                    report.groups[$0.text(0)] = EventIndex.counts(in: $0)
                }
            }
            try database.run(
                """
                SELECT \(query.showsWholeLinks ? "detail" : EventIndex.publicLink), count(DISTINCT hex(r.message) || r.recipient), count(*)
                FROM visits v CROSS JOIN recipients r ON r.message = v.message AND r.recipient = v.recipient
                WHERE kind = 'clicked' AND detail <> '' AND \(condition)
                GROUP BY 1 ORDER BY 2 DESC, 3 DESC, 1 LIMIT \(EventIndex.topLinks)
                """, values
            ) { report.links.append(.init(url: $0.text(0), clicked: Int($0.integer(1)), clicks: Int($0.integer(2)))) }
            return report
        }
    }

    private static func expression(for grouping: ReportQuery.Grouping) -> String? {
        switch grouping {
        case .provider, .upstream, .domain, .sender, .user: "r.\(grouping.rawValue)"
        case .tag: "tag.value"
        case .month: "strftime('%Y-%m', r.time / 1000, 'unixepoch')"
        case .day: "strftime('%Y-%m-%d', r.time / 1000, 'unixepoch')"
        case .hour: "strftime('%Y-%m-%dT%H:00Z', r.time / 1000, 'unixepoch')"
        case .minute: "strftime('%Y-%m-%dT%H:%MZ', r.time / 1000, 'unixepoch')"
        case .node, .cause: nil
        }
    }

    /// The columns that `counts(in:)` reads.
    private static var counts: String {
        func count(_ set: Flag..., not unset: Flag? = nil) -> String {
            let bits = set.reduce(0) { $0 | $1.bit }
            return "sum(flags & \(bits | (unset?.bit ?? 0)) = \(bits))"
        }
        func visits(_ flag: Flag) -> String {
            """
            sum(CASE WHEN flags & \(flag.bit) THEN (SELECT count(*) FROM visits v
                WHERE v.message = r.message AND v.recipient = r.recipient AND kind = '\(flag)') END)
            """
        }
        // Cancelling a whole message does not affect recipients that already have a final result.
        let cancelled = """
            sum(CASE WHEN flags & \(Flag.delivered.bit | Flag.bounced.bit | Flag.suppressed.bit) = 0 THEN (
                SELECT is_cancellation FROM commands c WHERE c.message = r.message AND c.recipient = r.recipient) END)
            """
        let columns: [String] = [
            count(.accepted), count(.delivered, not: .bounced), count(.deferred), count(.bounced), count(.suppressed),
            cancelled, count(.complained), count(.delivered, .tracksOpens, not: .bounced),
            count(.delivered, .tracksClicks, not: .bounced),
            count(.delivered, .hasList, not: .bounced),
            count(.opened), visits(.opened), count(.clicked), visits(.clicked), count(.unsubscribed),
            count(.opened, not: .openedByPerson), count(.clicked, not: .clickedByPerson),
        ]
        return columns.joined(separator: ", ")
    }

    private static func counts(in row: Database.Row) -> (sums: Sums, engagement: Engagement) {
        var column: Int32 = 0
        func next() -> Int {
            column += 1
            return Int(row.integer(column))
        }
        var sums = Sums()
        (sums.accepted, sums.delivered, sums.deferred) = (next(), next(), next())
        (sums.bounced, sums.suppressed, sums.cancelled, sums.complained) = (next(), next(), next(), next())
        let engagement = Engagement(
            trackedForOpens: next(), trackedForClicks: next(), listed: next(), opened: next(), opens: next(),
            clicked: next(),
            clicks: next(), unsubscribed: next(), openedByMachine: next(), clickedByMachine: next())
        return (sums, engagement)
    }

    /// Returns each recipient's opens, clicks, unsubscriptions and resubscriptions, oldest first.
    package func visits(of recipients: [(message: MessageID, address: String)]) async throws(DatabaseError) -> [[Visit]]
    {
        guard try await catchUp() else { return recipients.map { _ in [] } }
        return try await use { database throws(DatabaseError) -> [[Visit]] in
            var all: [[Visit]] = []
            for (message, address) in recipients {
                var visits: [Visit] = []
                try database.run(
                    "SELECT kind, time, detail, machine FROM visits WHERE message = ? AND recipient = ? ORDER BY time",
                    [.blob(message.ulid.bytes), .integer(EventIndex.key(of: address, in: message))]
                ) { row in
                    let time = WallTime(milliseconds: row.integer(1))
                    visits.append(Visit(kind: row.text(0), time: time, detail: row.text(2), machine: row.text(3)))
                }
                all.append(visits)
            }
            return all
        }
    }
}
