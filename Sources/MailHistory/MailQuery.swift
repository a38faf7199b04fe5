package import Primitives

/// A search. All conditions that are given must match.
package struct MailQuery: Hashable, Sendable {
    /// Of a recipient: `ann@example.net`, `@example.net`, or a part of an address, which takes longer.
    package var to: String?
    /// Of the sender, likewise.
    package var from: String?
    /// Words of the subject.
    package var subject: String?
    /// Matched as a whole.
    package var messageID: String?
    package var user: String?
    package var upstream: String?
    package var state: MailRow.State?
    /// A part of the last reply, if that was not a success.
    package var reply: String?
    package var isComplaint = false
    /// From acceptance to its present state it took longer than this.
    package var laterThan: Duration?
    package var ids: ClosedRange<ULID>?
    package var since = WallTime(milliseconds: 0)
    package var until = WallTime(milliseconds: .max)
    package var limit = 100

    package init() {}
}

/// The newest first.
package struct MailFindings: Hashable, Sendable {
    package var rows: [MailRow] = []
    /// The search ran out of time: older mail was not looked at.
    package var endedAt: WallTime?
}

/// Searches one day's file.
struct DaySearch {
    let day: Int
    let database: Database

    func find(_ query: MailQuery, limit: Int) throws(DatabaseError) -> [MailRow] {
        let isComplaint =
            try database.has(table: "complaint_marks")
            ? "(is_complaint = 1 OR key IN (SELECT key FROM complaint_marks))" : "is_complaint = 1"
        guard var (conditions, values) = try conditions(query) else { return [] }
        if query.isComplaint { conditions.append(isComplaint) }
        values.append(.integer(Int64(limit)))
        let text = conditions.isEmpty ? "" : "WHERE " + conditions.joined(separator: " AND ")
        var rows: [MailRow] = []
        try database.run(
            "SELECT \(MailRow.columns), key, \(isComplaint) FROM mail \(text) ORDER BY key DESC LIMIT ?", values
        ) { row in
            var found = MailRow(row, recipient: UInt32(truncatingIfNeeded: row.integer(17) & 0xffff))
            found.isComplaint = row.integer(18) == 1
            rows.append(found)
        }
        try database.resolveNames(in: &rows)
        return rows
    }

    /// Nil if nothing on this day can match.
    private func conditions(_ query: MailQuery) throws(DatabaseError) -> ([String], [Database.Value])? {
        var conditions: [String] = []
        var values: [Database.Value] = []
        func add(_ condition: String, _ value: Database.Value...) {
            conditions.append(condition)
            values += value
        }
        if let to = query.to?.lowercased() {
            if let (local, name) = to.split(atLast: "@") {
                guard let domain = try key(of: name) else { return nil }
                add("domain = ?", .integer(domain))
                if !local.isEmpty { add("local = ?", .text(local)) }
            } else {
                add(
                    "(local LIKE ? ESCAPE '\\' OR domain IN (SELECT key FROM names WHERE text LIKE ? ESCAPE '\\'))",
                    .text(pattern(to)), .text(pattern(to)))
            }
        }
        if let from = query.from?.lowercased() {
            if from == "<>" || from.contains(bytes: "@"), !from.hasPrefix(bytes: "@") {
                guard let sender = try key(of: from == "<>" ? "" : from) else { return nil }
                add("sender = ?", .integer(sender))
            } else {
                let like = from.hasPrefix(bytes: "@") ? "%" + from.backslashEscaping("%_") : pattern(from)
                add("sender IN (SELECT key FROM names WHERE text LIKE ? ESCAPE '\\')", .text(like))
            }
        }
        if let user = query.user {
            guard let key = try key(of: user) else { return nil }
            add("user = ?", .integer(key))
        }
        if let upstream = query.upstream {
            guard let key = try key(of: upstream) else { return nil }
            add("upstream = ?", .integer(key))
        }
        if let messageID = query.messageID {
            let whole = messageID.hasPrefix(bytes: "<") ? messageID : "<\(messageID)>"
            let hashes = try MessageHashes.all(for: whole, in: database).map(String.init).joined(separator: ",")
            add("key IN (SELECT key FROM mail WHERE message_hash IN (\(hashes))) AND message_id = ?", .text(whole))
        }
        if let state = query.state {
            add("state = ?", .integer(Int64(state.rawValue)))
            // As the index has it.
            if state != .delivered { add("state <> 1") }
        }
        if let reply = query.reply {
            add("(code || ' ' || reply) LIKE ? ESCAPE '\\'", .text(pattern(reply)))
            if query.state == nil { add("state <> 1") }
        }
        if let least = query.laterThan { add("delay > ?", .integer(least.milliseconds)) }
        if let subject = query.subject {
            guard let words = SubjectSearch.condition(subject) else { return nil }
            conditions.append(words.sql)
            values += words.values
        }
        if let ids = query.ids {
            add("id BETWEEN ? AND ?", .blob(ids.lowerBound.bytes), .blob(ids.upperBound.bytes))
            addTimes(from: ids.lowerBound.time, to: ids.upperBound.time, add)
        }
        addTimes(from: query.since, to: query.until, add)
        return (conditions, values)
    }

    private func addTimes(from start: WallTime, to end: WallTime, _ add: (String, Database.Value...) -> Void) {
        if RowKey.day(of: start) == day { add("key >= ?", .integer(RowKey.first(at: start))) }
        if RowKey.day(of: end) == day {
            add("key < ?", .integer(RowKey.first(at: end) + RowKey.first(at: WallTime(milliseconds: 1))))
        }
    }

    private func key(of text: String) throws(DatabaseError) -> Int64? {
        var key: Int64?
        try database.run("SELECT key FROM names WHERE text = ?", [.text(text)]) { key = $0.integer(0) }
        return key
    }

    /// What contains the text, whatever characters are in it.
    private func pattern(_ text: String) -> String {
        "%" + text.backslashEscaping("%_") + "%"
    }
}
