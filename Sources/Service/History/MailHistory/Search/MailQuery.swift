package import Primitives
internal import SMTP

/// A search of the message history. All conditions that are set must match.
package struct MailQuery: Hashable, Sendable {
    /// The recipient: `ann@example.net`, `@example.net`, `ann@`, or a substring of an address, which is slower to search.
    package var to: String?
    /// The sender, in the same forms as `to`.
    package var from: String?
    /// Any part of the recipient or the sender, which may span the `@`.
    package var addressSubstring: String?
    /// Words of the subject.
    package var subject: String?
    /// The complete Message-ID.
    package var messageID: String?
    /// The complete id that the upstream assigned (`MailRow.queueID`).
    package var queueID: String?
    package var user: String?
    package var upstream: String?
    package var tag: String?
    /// A second tag, which identifies a broadcast.
    package var broadcastTag: String?
    /// The name of a list, or a `List-Id`.
    package var list: String?
    package var state: MailRow.State?
    /// Matches delivered rows whose upstream's last report is of a delay.
    package var isDelayed = false
    /// A substring of the last reply. Successful replies are searched only if `state` selects them.
    package var reply: String?
    package var isComplaint = false
    package var isUncertain = false
    /// Matches rows that took longer than this from acceptance to their current state.
    package var minimumDelay: Duration?
    package var ids: ClosedRange<ULID>?
    /// Recipient indexes to match. `ids` must then contain a single message.
    package var recipientIndices: [UInt32] = []
    package var since = WallTime(milliseconds: 0)
    package var until = WallTime(milliseconds: .max)
    /// Matches only the rows that are listed after this one.
    package var before: MailCursor?
    package var limit = 100

    package init() {}
}

/// The results of a search, newest first.
package struct MailSearchResult: Hashable, Sendable {
    package var rows: [MailRow] = []
    /// Set if the search timed out. Mail older than this time was not searched.
    package var unsearchedBefore: WallTime?
    /// Set if the history is behind. It lacks what happened after this time.
    package var completeUpTo: WallTime?
}

extension MailQuery {
    /// Whether it names a message, so that an index answers it at once.
    package var isLookup: Bool { ids != nil || messageID != nil || queueID != nil }
}

/// Searches one day's file.
struct DaySearch {
    let day: Int
    let database: Database

    func find(_ query: MailQuery, limit: Int) throws(DatabaseError) -> [MailRow] {
        let isComplaint =
            try database.has(table: "complaint_marks")
            ? "(is_complaint = 1 OR key IN (SELECT key FROM complaint_marks))" : "is_complaint = 1"
        guard case (var conditions, let values)? = try conditions(query) else { return [] }
        if query.isComplaint {
            conditions.append(
                try database.has(table: "notes") ? "(\(isComplaint) OR \(Self.hasComplaintNote))" : isComplaint)
        }
        let queueID = query.queueID.map(MailRow.withoutBrackets)
        func select(_ conditions: [String], orderedBy order: String, limit: Int) throws(DatabaseError) -> [MailRow] {
            let text = conditions.isEmpty ? "" : "WHERE " + conditions.joined(separator: " AND ")
            var rows: [MailRow] = []
            // The SQL condition for a queue id also matches replies that merely contain the id, so apply the limit after filtering.
            try database.run(
                "SELECT \(MailRow.columns), key, \(isComplaint) FROM mail \(text) ORDER BY \(order) LIMIT ?",
                values + [.integer(queueID == nil ? Int64(limit) : -1)]
            ) { row in
                var found = MailRow(row, recipient: UInt32(truncatingIfNeeded: row.integer(17) & 0xffff))
                found.isComplaint = row.integer(18) == 1
                if rows.count < limit, queueID == nil || found.queueID == queueID { rows.append(found) }
            }
            return rows
        }
        var rows = try select(conditions, orderedBy: "key DESC", limit: limit + 1)
        // Within a millisecond, keys are not in the order of `MailCursor`. If the limit cuts one, take its rows in that order.
        if rows.count > limit, let time = rows.popLast()?.acceptedAt, time == rows.last?.acceptedAt {
            rows.removeAll { $0.acceptedAt == time }
            let keys = RowKey.keys(at: time)
            rows += try select(
                conditions + ["key BETWEEN \(keys.lowerBound) AND \(keys.upperBound)"], orderedBy: "id DESC, key",
                limit: limit - rows.count)
        }
        try database.resolveNames(in: &rows)
        try database.addNotes(to: &rows)
        for index in rows.indices where !rows[index].notes(.complained).isEmpty { rows[index].isComplaint = true }
        return rows
    }

    /// A complaint that a node up to 0.5.0 received has a note on every node, but a mark only where its count was copied.
    private static let hasComplaintNote = """
        id IN (SELECT message FROM notes WHERE kind = 'complained') AND EXISTS (
            SELECT 1 FROM notes WHERE message = mail.id AND kind = 'complained'
            AND address = mail.local || '@' || (SELECT text FROM names WHERE names.key = mail.domain))
        """

    /// Selects the keys of the rows that have a `MailRow.reportedDelay`. It starts at the notes, because few rows have one.
    ///
    /// - Parameter matchesReply: Adds a parameter, a pattern for the delay's reply.
    private static func delayedRowsSQL(matchesReply: Bool) -> String {
        // `rtrim` leaves the address up to its last `@`.
        """
        SELECT mail.key FROM (
            SELECT message AS delayed_id, address AS delayed_to, via AS delayed_at, rtrim(address, replace(address, '@', '')) AS head
            FROM notes WHERE kind = 'deferred' AND NOT is_superseded
            \(matchesReply ? "AND (status || ' ' || words) LIKE ? ESCAPE '\\'" : ""))
        CROSS JOIN mail INDEXED BY by_recipient
            ON domain = (SELECT key FROM names WHERE text = substr(delayed_to, length(head) + 1))
            AND local = substr(head, 1, length(head) - 1) AND id = delayed_id
        WHERE state = 1 AND upstream = (SELECT key FROM names WHERE text = delayed_at) AND NOT EXISTS (
            SELECT 1 FROM notes WHERE message = delayed_id AND address = delayed_to AND (
                kind IN ('complained', 'opened', 'clicked') OR kind IN ('delivered', 'bounced', 'resent') AND via = delayed_at))
        """
    }

    /// Builds the SQL conditions and their parameters. Returns nil if nothing on this day can match.
    private func conditions(_ query: MailQuery) throws(DatabaseError) -> ([String], [Database.Value])? {
        var conditions: [String] = []
        var values: [Database.Value] = []
        func add(_ condition: String, _ value: Database.Value...) {
            conditions.append(condition)
            values += value
        }
        if let to = query.to?.lowercased() {
            if let local = to.removing(suffix: "@") {
                add("local = ?", .text(local))
            } else if let (local, name) = to.split(atLast: "@") {
                guard
                    let domains = try nameKeysSQL(
                        of: spellings(of: "@" + name).map { String($0.unicodeScalars.dropFirst()) })
                else { return nil }
                add("domain IN (\(domains))")
                if local != local.withoutInvisibles {
                    add("local IN (?, ?)", .text(local), .text(local.withoutInvisibles))
                } else if !local.isEmpty {
                    add("local = ?", .text(local))
                }
            } else {
                add(
                    "(local LIKE ? ESCAPE '\\' OR domain IN (SELECT key FROM names WHERE text LIKE ? ESCAPE '\\'))",
                    .text(likePattern(to)), .text(likePattern(to)))
            }
        }
        if let from = query.from?.lowercased() {
            if from.hasSuffix("@") {
                add(
                    "sender IN (SELECT key FROM names WHERE text LIKE ? ESCAPE '\\')",
                    .text(from.backslashEscaping("%_") + "%"))
            } else if from == "<>" || from.contains(bytes: "@"), !from.hasPrefix(bytes: "@") {
                guard let senders = try nameKeysSQL(of: from == "<>" ? [""] : spellings(of: from)) else { return nil }
                add("sender IN (\(senders))")
            } else {
                let patterns =
                    from.hasPrefix(bytes: "@")
                    ? spellings(of: from).map { "%" + $0.backslashEscaping("%_") } : [likePattern(from)]
                let matches = patterns.map { _ in "text LIKE ? ESCAPE '\\'" }.joined(separator: " OR ")
                add("sender IN (SELECT key FROM names WHERE \(matches))")
                values += patterns.map(Database.Value.text)
            }
        }
        if let part = query.addressSubstring?.lowercased() {
            let names = "(SELECT key FROM names WHERE text LIKE ? ESCAPE '\\')"
            let halves = part.split(atLast: "@")
            add(
                "(sender IN \(names) OR local LIKE ? ESCAPE '\\' \(halves == nil ? "OR" : "AND") domain IN \(names))",
                .text(likePattern(part)),
                .text(halves.map { "%" + $0.before.backslashEscaping("%_") } ?? likePattern(part)),
                .text(halves.map { $0.after.backslashEscaping("%_") + "%" } ?? likePattern(part)))
        }
        if let user = query.user {
            guard let key = try nameKey(of: user) else { return nil }
            add("user = ?", .integer(key))
        }
        if let upstream = query.upstream {
            guard let key = try nameKey(of: upstream) else { return nil }
            add("upstream = ?", .integer(key))
        }
        if let messageID = query.messageID {
            let whole = messageID.hasPrefix(bytes: "<") ? messageID : "<\(messageID)>"
            add(
                "key IN (\(try PartitionedHashGenerator.rowKeysSQL(of: whole, .messageID, in: database))) AND message_id = ?",
                .text(whole))
        }
        if let id = query.queueID.map(MailRow.withoutBrackets) {
            if try database.hasQueueIDHashes() {
                let unindexed = "SELECT key FROM mail WHERE state = 1 AND queue_hash IS NULL"
                add(
                    "key IN (\(try PartitionedHashGenerator.rowKeysSQL(of: id, .queueID, in: database)) UNION ALL \(unindexed))"
                )
            }
            add("(instr(reply, ?) OR instr(message_id, ?))", .text(id), .text(id))
        }
        let hasNotes = try database.hasNotes()
        if query.isUncertain {
            guard try database.has(table: "uncertain") else { return nil }
            add("key IN (SELECT row FROM uncertain)")
        }
        for tag in [query.tag, query.broadcastTag].compactMap(\.self) {
            guard hasNotes else { return nil }
            add("(SELECT is_tagged FROM noted WHERE row = key) AND " + MailNote.hasTagSQL("= ?"), .text(tag))
        }
        if let list = query.list {
            guard hasNotes else { return nil }
            add(MailNote.existsSQL("kind = 'list' AND words = ?"), .text(list))
        }
        if query.isDelayed {
            guard hasNotes else { return nil }
            add("key IN (\(Self.delayedRowsSQL(matchesReply: query.reply != nil)))")
            if let reply = query.reply { values.append(.text(likePattern(reply))) }
        } else if query.state != nil || query.reply != nil {
            let result = stateAndReplyCondition(query, hasNotes: hasNotes)
            conditions.append(result.sql)
            values += result.values
        }
        if let least = query.minimumDelay { add("delay > ?", .integer(least.milliseconds)) }
        if let subject = query.subject {
            guard let words = SubjectSearch.condition(subject) else { return nil }
            conditions.append(words.sql)
            values += words.values
        }
        if let ids = query.ids {
            add("id BETWEEN ? AND ?", .blob(ids.lowerBound.bytes), .blob(ids.upperBound.bytes))
            let keys = query.recipientIndices.flatMap { recipient in
                (0..<RowKey.maximumCollisionProbes).map {
                    RowKey(MessageID(ids.lowerBound), recipient, place: $0).value
                }
            }
            if keys.isEmpty {
                addTimeConditions(from: ids.lowerBound.time, to: ids.upperBound.time, add)
            } else {
                add("key IN (SELECT value FROM json_each(?))", .text("\(keys)"))
            }
        }
        if let last = query.before {
            let id = Database.Value.blob(last.id.bytes)
            add("(id < ? OR id = ? AND key & 0xffff > ?)", id, id, .integer(Int64(last.index)))
        }
        addTimeConditions(from: query.since, to: query.until, add)
        return (conditions, values)
    }

    /// The SQL condition on state and reply. A bounce reported after delivery overrides both, and a reported delay the reply.
    private func stateAndReplyCondition(_ query: MailQuery, hasNotes: Bool) -> (sql: String, values: [Database.Value]) {
        let values = query.reply.map { [Database.Value.text(likePattern($0))] } ?? []
        let matches = "LIKE ? ESCAPE '\\'"
        // `state <> 1` is the condition of the partial index `by_failure`, which SQLite uses only if it is repeated.
        var sql = query.state == .delivered ? "1" : "state <> 1"
        if let state = query.state { sql += " AND state = \(state.rawValue)" }
        if query.reply != nil { sql += " AND (code || ' ' || reply) \(matches)" }
        var late = "SELECT row FROM noted WHERE is_bounced"
        guard hasNotes, [nil, .delivered, .bounced].contains(query.state) else { return (sql, values) }
        if query.state == .delivered { return ("\(sql) AND NOT EXISTS (\(late) AND row = key)", values) }
        if query.reply != nil {
            let hasReply = MailNote.existsSQL(
                "kind = 'bounced' AND NOT is_superseded AND (status || ' ' || words) \(matches)")
            late = "SELECT row FROM noted CROSS JOIN mail ON row = key WHERE is_bounced AND \(hasReply)"
        }
        let failed = "SELECT key FROM mail WHERE \(sql) UNION ALL \(late)"
        guard query.state == nil else { return ("key IN (\(failed))", values + values) }
        return ("key IN (\(failed) UNION ALL \(Self.delayedRowsSQL(matchesReply: true)))", values + values + values)
    }

    private func addTimeConditions(from start: WallTime, to end: WallTime, _ add: (String, Database.Value...) -> Void) {
        if RowKey.day(of: start) == day { add("key >= ?", .integer(RowKey.lowestKey(at: start))) }
        if RowKey.day(of: end) == day { add("key <= ?", .integer(RowKey.keys(at: end).upperBound)) }
    }

    private func nameKey(of text: String) throws(DatabaseError) -> Int64? {
        var key: Int64?
        try database.run("SELECT key FROM names WHERE text = ?", [.text(text)]) { key = $0.integer(0) }
        return key
    }

    /// The keys of these names as a list for SQL's `IN`; nil if the file has none of them.
    private func nameKeysSQL(of texts: [String]) throws(DatabaseError) -> String? {
        var keys: [String] = []
        for text in texts { if let key = try nameKey(of: text) { keys.append(String(key)) } }
        return keys.isEmpty ? nil : keys.joined(separator: ",")
    }

    /// A `LIKE` pattern that matches the literal text anywhere.
    private func likePattern(_ text: String) -> String {
        "%" + text.backslashEscaping("%_") + "%"
    }
}
