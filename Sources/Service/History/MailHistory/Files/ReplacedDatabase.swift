internal import Primitives
package import Store

/// Reads the SQLite files that the stores `audit` and `requests` replaced with cluster version 3.
package enum ReplacedDatabase: String, CaseIterable, Sendable {
    case audit = "audit.db"
    case requests = "requests.db"

    /// Passes the file's rows to `store`, a page at a time. A damaged table ends with its last readable row, and its error is
    /// thrown after the other tables were read.
    package func read(at path: String, store: ([StoreEntry]) throws -> Void) throws {
        let database = try Database(path, .read)
        var names: Set<String> = []
        try database.run("SELECT name FROM sqlite_schema") { names.insert($0.text(0)) }
        var damage: DatabaseError?
        for table in tables where names.contains(table.name) {
            damage = try table.read(from: database, store: store) ?? damage
        }
        if let damage { throw damage }
    }

    private var tables: [Table] {
        switch self {
        case .audit:
            [
                Table(name: "actions", key: "id", others: "who, origin, node, action, subject, count, reason") { row in
                    guard let id = ULID(text: row.text(0)) else { return nil }
                    return AuditEntry(
                        id: id, by: row.text(1), from: row.text(2), node: row.text(3), action: row.text(4),
                        subject: row.text(5), count: row.isNull(6) ? nil : Int(row.integer(6)), reason: row.text(7)
                    ).storeEntry
                },
                // A row has up to 4,000 ids.
                Table(name: "messages", key: "key", others: "ids", pageSize: 20) { row in
                    AuditedMessages(
                        entry: String(row.text(0).prefix(ULID.textSize)), ids: row.text(1).split(bytes: " ")
                    )
                    .storeEntry
                },
            ]
        case .requests:
            [
                Table(name: "requests", key: "name", others: "digest, answer, at") { row in
                    let time = WallTime(milliseconds: row.integer(3))
                    return StoredResponse(name: row.text(0), digest: row.text(1), answer: row.text(2), at: time)
                        .storeEntry
                }
            ]
        }
    }
}

private struct Table {
    let name: String
    /// The primary key, and the other columns.
    let key, others: String
    var pageSize = 1000
    let entry: (Database.Row) -> StoreEntry?

    /// Returns the error if the table is damaged.
    func read(from database: Database, store: ([StoreEntry]) throws -> Void) throws -> DatabaseError? {
        let query = "SELECT \(key), \(others) FROM \(name) WHERE \(key) > ? ORDER BY \(key) LIMIT \(pageSize)"
        var next: String? = ""
        while let after = next.take() {
            var entries: [StoreEntry] = []
            do throws(DatabaseError) {
                try database.run(query, [.text(after)]) { row in
                    next = row.text(0)
                    if let entry = entry(row) { entries.append(entry) }
                }
            } catch {
                guard error.isDamaged else { throw error }
                try store(entries)
                return error
            }
            try store(entries)
            // Damaged pages can also return rows in the wrong order, without an error.
            if let next, !after.utf8.lexicographicallyPrecedes(next.utf8) { return .damaged("\(name) is not in order") }
        }
        return nil
    }
}
