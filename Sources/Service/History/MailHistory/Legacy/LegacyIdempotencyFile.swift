package import Primitives
package import Store

/// `requests.db`, which holds the responses to idempotent requests before cluster version 3. All functions block.
// Sendable: the owner ensures that only one thread uses it at a time.
package final class LegacyIdempotencyFile: LegacyDatabase, @unchecked Sendable {
    /// Expired entries are deleted once per this many insertions.
    private static let insertionsPerSweep = 1000
    private static let pageSize = 1000

    package let path: String
    private var database: Database?
    private var insertionsSinceSweep = 0

    package init(path: String) { self.path = path }

    /// Commits are not synced. A power failure may lose the last entries, but the journals also deduplicate for 15 minutes.
    private func open() throws(DatabaseError) -> Database {
        if let database { return database }
        let new = try Database(path, .create)
        try new.execute(
            """
            PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA secure_delete = ON;
            CREATE TABLE IF NOT EXISTS requests (
                name TEXT PRIMARY KEY, digest TEXT NOT NULL, answer TEXT NOT NULL, at INTEGER NOT NULL) WITHOUT ROWID;
            CREATE INDEX IF NOT EXISTS requests_at ON requests (at);
            """)
        database = new
        return new
    }

    package func find(_ name: String, now: WallTime) throws(DatabaseError) -> StoredResponse? {
        let oldest = now + (Duration.zero - StoredResponse.lifetime)
        return try entries("name = ? AND at >= ?", [.text(name), .integer(oldest.milliseconds)], limit: 1).first
    }

    /// The entries since this time, newest first.
    package func entries(since: WallTime, limit: Int) throws(DatabaseError) -> [StoredResponse] {
        try entries("at >= ? ORDER BY at DESC", [.integer(since.milliseconds)], limit: limit)
    }

    private func entries(
        _ condition: String, _ values: [Database.Value], limit: Int
    ) throws(DatabaseError) -> [StoredResponse] {
        var found: [StoredResponse] = []
        try open().run("SELECT name, digest, answer, at FROM requests WHERE \(condition) LIMIT \(limit)", values) {
            row in
            found.append(
                StoredResponse(
                    name: row.text(0), digest: row.text(1), answer: row.text(2),
                    at: WallTime(milliseconds: row.integer(3))))
        }
        return found
    }

    /// Calls `change` for a page of entries whose responses contain this lower-case text. Call `scrub` after the last page.
    ///
    /// - Returns: The number of replaced responses, and the name after which the next page begins, if there is one.
    package func redact(
        containing text: String, after name: String, _ change: (StoredResponse) -> String?
    ) throws(DatabaseError) -> (changed: Int, next: String?) {
        let page = try entries(
            "name > ? AND answer GLOB ? ORDER BY name", [.text(name), .containing(text)],
            limit: LegacyIdempotencyFile.pageSize)
        let changed = page.compactMap { entry in change(entry).map { (name: entry.name, answer: $0) } }
        let database = try open()
        try database.transaction { () throws(DatabaseError) in
            for (name, answer) in changed {
                try database.run("UPDATE requests SET answer = ? WHERE name = ?", [.text(answer), .text(name)])
            }
        }
        return (changed.count, page.count == LegacyIdempotencyFile.pageSize ? page.last?.name : nil)
    }

    /// Removes all traces of replaced or expired responses from the files.
    package func scrub(afterChanges: Bool) throws(DatabaseError) {
        // Pages can keep stale copies of a row in their unused space.
        if afterChanges { try open().execute("VACUUM;") }
        try open().execute("PRAGMA wal_checkpoint(TRUNCATE);")
    }

    /// Stores entries. An existing entry with the same name is kept until it expires.
    package func add(_ entries: [StoredResponse], now: WallTime) throws(DatabaseError) {
        let database = try open()
        try database.transaction { () throws(DatabaseError) in
            for entry in entries {
                try database.run(
                    """
                    INSERT INTO requests VALUES (?1, ?2, ?3, ?4) ON CONFLICT (name)
                    DO UPDATE SET digest = ?2, answer = ?3, at = ?4 WHERE at < ?4 - \(StoredResponse.lifetime.milliseconds)
                    """,
                    [.text(entry.name), .text(entry.digest), .text(entry.answer), .integer(entry.at)])
            }
            insertionsSinceSweep += entries.count
            guard insertionsSinceSweep >= LegacyIdempotencyFile.insertionsPerSweep else { return }
            insertionsSinceSweep = 0
            let oldest = now + (Duration.zero - StoredResponse.lifetime)
            try database.run("DELETE FROM requests WHERE at < ?", [.integer(oldest.milliseconds)])
        }
    }

    package func exportStoreEntries(after name: String) throws(DatabaseError) -> (entries: [StoreEntry], next: String?)
    {
        let page = try entries("name > ? ORDER BY name", [.text(name)], limit: LegacyIdempotencyFile.pageSize)
        return (page.compactMap(\.storeEntry), page.last?.name)
    }

    package func close() { database = nil }
}
