package import Primitives

/// An administrative action.
package struct AuditEntry: Codable, Hashable, Sendable {
    /// A ULID: unique, and in the order of time.
    package var id: String
    package var time: String
    package var by: String
    /// The client's address; `socket` for the node's own.
    package var from: String
    /// The node that received the command.
    package var node: String
    /// As the command is called: `queue cancel`.
    package var action: String
    package var subject: String
    /// How many messages or entries it touched; nil where that has no meaning.
    package var count: Int?
    package var reason: String

    package init(
        id: ULID, by: String, from: String, node: String, action: String, subject: String, count: Int?, reason: String
    ) {
        self.id = id.description
        time = id.time.rfc3339
        self.by = by
        self.from = from
        self.node = node
        self.action = action
        self.subject = subject
        self.count = count
        self.reason = reason
    }
}

/// The audit log on this node's disk. Nodes send each other their entries, so that each has all of them. Its functions block:
/// call them on a thread of its own.
package struct AuditLog: Sendable {
    package struct Query: Hashable, Sendable {
        package var since = WallTime(milliseconds: 0)
        /// Only entries with a lower id.
        package var before: String?
        package var by: String?
        /// A part of what was done, or to what.
        package var text: String?
        package var limit = 100
        package init() {}
    }

    static let lifetime = Duration.days(400)

    private let path: String

    package init(path: String) { self.path = path }

    /// Opened for each query: they are rare.
    private func open() throws(DatabaseError) -> Database {
        let database = try Database(path, .create)
        try database.execute(
            """
            PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
            CREATE TABLE IF NOT EXISTS actions (
                id TEXT PRIMARY KEY, who TEXT NOT NULL, origin TEXT NOT NULL, node TEXT NOT NULL,
                action TEXT NOT NULL, subject TEXT NOT NULL, count INTEGER, reason TEXT NOT NULL) WITHOUT ROWID;
            """)
        return database
    }

    /// Those that are there already stay as they are.
    package func add(_ entries: [AuditEntry], now: WallTime) throws(DatabaseError) {
        let oldest = (now + (Duration.zero - AuditLog.lifetime)).milliseconds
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
            let first = ULID(high: UInt64(max(0, oldest)) << 16, low: 0)
            try database.run("DELETE FROM actions WHERE id < ?", [.text(first.description)])
        }
    }

    /// The newest first.
    package func find(_ query: Query) throws(DatabaseError) -> [AuditEntry] {
        let first = ULID(high: UInt64(max(0, query.since.milliseconds)) << 16, low: 0)
        var conditions = ["id >= ?"]
        var values: [Database.Value] = [.text(first.description)]
        if let before = query.before {
            conditions.append("id < ?")
            values.append(.text(before))
        }
        if let by = query.by {
            conditions.append("who = ?")
            values.append(.text(by))
        }
        if let text = query.text {
            conditions.append("instr(lower(action || ' ' || subject || ' ' || reason), ?) > 0")
            values.append(.text(text.lowercased()))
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
