package import Primitives
package import Store

/// `audit.db`, which holds the audit log before cluster version 3. The functions block.
package struct AuditFile: LegacyDatabase {
    package let path: String

    package init(path: String) { self.path = path }

    /// Opens the database. Queries are rare, so each uses its own connection.
    private func open() throws(DatabaseError) -> Database {
        let database = try Database(path, .create)
        try database.execute(
            """
            PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
            CREATE TABLE IF NOT EXISTS actions (
                id TEXT PRIMARY KEY, who TEXT NOT NULL, origin TEXT NOT NULL, node TEXT NOT NULL,
                action TEXT NOT NULL, subject TEXT NOT NULL, count INTEGER, reason TEXT NOT NULL) WITHOUT ROWID;
            CREATE TABLE IF NOT EXISTS messages (key TEXT PRIMARY KEY, last TEXT NOT NULL, ids TEXT NOT NULL);
            """)
        return database
    }

    /// Stores entries and message lists, skipping those that exist, and deletes expired ones.
    package func add(_ entries: [AuditEntry], _ lists: [AuditedMessages] = [], now: WallTime) throws(DatabaseError) {
        let oldest = AuditLog.firstKey(at: now + (Duration.zero - AuditLog.retentionPeriod))
        let database = try open()
        try database.transaction { () throws(DatabaseError) in
            for entry in entries {
                try database.run(
                    "INSERT OR IGNORE INTO actions VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
                    [
                        .text(entry.id), .text(entry.by), .text(entry.from), .text(entry.node), .text(entry.action),
                        .text(entry.subject), entry.count.map { .integer(Int64($0)) } ?? .null, .text(entry.reason),
                    ])
            }
            for list in lists {
                try database.run(
                    "INSERT OR IGNORE INTO messages VALUES (?, ?, ?)",
                    [.text(list.key), .text(list.ids.last ?? ""), .text(list.ids.joined(separator: " "))])
            }
            try database.run("DELETE FROM actions WHERE id < ?", [.text(oldest)])
            try database.run("DELETE FROM messages WHERE key < ?", [.text(oldest)])
        }
    }

    package func messageListKeys(after key: String) throws(DatabaseError) -> [String] {
        var keys: [String] = []
        try open().run("SELECT key FROM messages WHERE key > ? ORDER BY key", [.text(key)]) { keys.append($0.text(0)) }
        return keys
    }

    /// Returns message lists in key order, starting at `key` or the next higher key.
    package func messageLists(from key: String, limit: Int) throws(DatabaseError) -> [AuditedMessages] {
        var lists: [AuditedMessages] = []
        try open().run("SELECT key, ids FROM messages WHERE key >= ? ORDER BY key LIMIT \(limit)", [.text(key)]) {
            row in
            lists.append(
                AuditedMessages(
                    entry: String(row.text(0).prefix(26)), ids: row.text(1).split(separator: " ").map(String.init)))
        }
        return lists
    }

    /// Returns the matching entries, newest first.
    package func find(_ query: AuditLog.Query) throws(DatabaseError) -> [AuditEntry] {
        var conditions = ["id >= ?"]
        var values: [Database.Value] = [.text(AuditLog.firstKey(at: query.since))]
        if let before = query.beforeID {
            conditions.append("id < ?")
            values.append(.text(before))
        }
        if let by = query.by {
            conditions.append("who = ?")
            values.append(.text(by))
        }
        if let text = query.text {
            var condition = "instr(lower(action || ' ' || subject || ' ' || reason), ?)"
            values.append(.text(text.lowercased()))
            if let prefix = query.idPrefix, let range = ULID.range(prefix: prefix) {
                condition += """
                     OR instr(subject, ?) OR id IN (
                        SELECT substr(key, 1, 26) FROM messages WHERE substr(key, 27) <= ? AND last >= ? AND instr(ids, ?))
                    """
                values += [prefix, range.upperBound.description, prefix, prefix].map(Database.Value.text)
            }
            conditions.append("(\(condition))")
        }
        var entries: [AuditEntry] = []
        try open().run(
            """
            SELECT id, who, origin, node, action, subject, count, reason FROM actions
            WHERE \(conditions.joined(separator: " AND ")) ORDER BY id DESC LIMIT \(query.limit)
            """, values
        ) { row in
            guard let id = ULID(text: row.text(0)) else { return }
            entries.append(
                AuditEntry(
                    id: id, by: row.text(1), from: row.text(2), node: row.text(3), action: row.text(4),
                    subject: row.text(5), count: row.isNull(6) ? nil : Int(row.integer(6)), reason: row.text(7)))
        }
        return entries
    }

    /// Exports one page: first the audit entries, newest first, and then the message lists.
    package func exportStoreEntries(after cursor: String) throws(DatabaseError) -> (
        entries: [StoreEntry], next: String?
    ) {
        if let key = cursor.removing(prefix: "lists ") {
            let page = try messageLists(from: key + "0", limit: 20)
            return (page.compactMap(\.storeEntry), page.last.map { "lists \($0.key)" })
        }
        var query = AuditLog.Query()
        (query.beforeID, query.limit) = (cursor.isEmpty ? nil : cursor, 1000)
        let page = try find(query)
        return (page.compactMap(\.storeEntry), page.last?.id ?? "lists ")
    }

    package func close() {}
}
