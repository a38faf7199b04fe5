package import Primitives

/// An administrative action.
package struct AuditEntry: Codable, Hashable, Sendable {
    /// A ULID, so that ids are unique and sort by time.
    package var id: String
    package var time: String
    package var by: String
    /// The client's address, or `socket` for the node's local socket.
    package var from: String
    /// The node that received the command.
    package var node: String
    /// The command's name, such as `queue cancel`.
    package var action: String
    package var subject: String
    /// The number of affected messages or entries; nil if the action has no such count.
    package var count: Int?
    package var reason: String

    /// Longer texts are cut, so that an entry always fits into a request to another node.
    package static let maximumText = 4096

    package init(
        id: ULID, by: String, from: String, node: String, action: String, subject: String, count: Int?, reason: String
    ) {
        self.id = id.description
        time = id.time.rfc3339
        self.by = by.truncated(toBytes: AuditEntry.maximumText)
        self.from = from.truncated(toBytes: AuditEntry.maximumText)
        self.node = node.truncated(toBytes: AuditEntry.maximumText)
        self.action = action.truncated(toBytes: AuditEntry.maximumText)
        self.subject = subject.truncated(toBytes: AuditEntry.maximumText)
        self.count = count
        self.reason = reason.truncated(toBytes: AuditEntry.maximumText)
    }
}

/// Messages that a queue action affected and that its entry does not name. Large actions have several lists.
package struct AuditedMessages: Codable, Hashable, Sendable {
    /// Keeps a list below the limit of 256 KiB for a request between nodes.
    private static let maximumCount = 4000

    /// The id of the `AuditEntry`.
    var entry: String
    /// The message ids, sorted.
    var ids: [String]

    /// Identifies the list, and sorts by the time of its action.
    package var key: String { entry + (ids.first ?? "") }

    /// A valid list fits into a request between nodes.
    package var isValid: Bool {
        ids.count <= Self.maximumCount && ULID(text: entry) != nil && ids.allSatisfy { $0.utf8.count <= 60 }
    }

    package static func lists(of ids: [String], for entry: AuditEntry) -> [AuditedMessages] {
        let ids = ids.sorted()
        return stride(from: 0, to: ids.count, by: maximumCount).map {
            AuditedMessages(entry: entry.id, ids: Array(ids[$0...].prefix(maximumCount)))
        }
    }
}

/// The audit log on this node's disk. Nodes replicate all entries to each other. The functions block, so call them on a dedicated
/// thread.
package struct AuditLog: Sendable {
    package struct Query: Hashable, Sendable {
        package var since = WallTime(milliseconds: 0)
        /// Matches only entries with a lower id than this.
        package var before: String?
        package var by: String?
        /// Matches a substring of the action, subject or reason, or a prefix of an affected message's id.
        package var text: String?
        package var limit = 100
        package init() {}
    }

    static let lifetime = Duration.days(400)
    /// The minimum length of a message id prefix. A shorter text is more likely a word or a number.
    private static let shortestID = 10

    private let path: String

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
        let oldest = AuditLog.firstKey(at: now + (Duration.zero - AuditLog.lifetime))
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

    /// A key that sorts before all entries and message lists of this time.
    package static func firstKey(at time: WallTime) -> String {
        ULID(high: UInt64(max(0, time.milliseconds)) << 16, low: 0).description
    }

    package func listKeys(after key: String) throws(DatabaseError) -> [String] {
        var keys: [String] = []
        try open().run("SELECT key FROM messages WHERE key > ? ORDER BY key", [.text(key)]) { keys.append($0.text(0)) }
        return keys
    }

    /// Lists in the order of their keys, starting with this key or the next higher one.
    package func lists(from key: String, limit: Int) throws(DatabaseError) -> [AuditedMessages] {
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
    package func find(_ query: Query) throws(DatabaseError) -> [AuditEntry] {
        var conditions = ["id >= ?"]
        var values: [Database.Value] = [.text(AuditLog.firstKey(at: query.since))]
        if let before = query.before {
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
            if text.utf8.count >= AuditLog.shortestID, let range = ULID.range(prefix: text) {
                // Normalise the prefix to the stored form, since it may be given in lower case or as a UUID.
                let prefix = String(range.lowerBound.description.prefix(text.utf8.count))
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
}
