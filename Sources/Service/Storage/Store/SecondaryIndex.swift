package import Primitives
package import SQLiteDatabase

/// Further sorted lists of a collection's entries that have an expiry (`store.md`, 'Secondary indexes').
package struct SecondaryIndex: Sendable {
    /// The list in which an entry appears, and the name by which it is sorted there.
    package typealias Place = (list: String, name: String)

    /// The start of its tables' names. An index whose `places` change needs a new one.
    fileprivate let name: String
    fileprivate let collection: String
    fileprivate let places: @Sendable (StoreEntry) -> [Place]

    package init(_ name: String, of collection: String, places: @escaping @Sendable (StoreEntry) -> [Place]) {
        (self.name, self.collection, self.places) = (name, collection, places)
    }
}

extension StoreFile {
    /// The positions of the log that one step indexes.
    private static let positionsPerStep: Int64 = 2000
    /// While no row changes, the index's position is saved only this often, because that costs a sync.
    private static let positionsPerSave: Int64 = 100_000

    /// Indexes the next few changes. Returns whether the index is up to date.
    package func advance(_ index: SecondaryIndex) throws(DatabaseError) -> Bool {
        let start = if let known = indexedPositions[index.name] { known } else { try open(index) }
        guard start < headPosition else { return true }
        let end = min(headPosition, start + StoreFile.positionsPerStep)
        // The `+` makes SQLite go by position, instead of through the whole collection.
        let changes = "position > ? AND position <= ? AND +collection = ?"
        let values: [Database.Value] = [.integer(start), .integer(end), .text(index.collection)]
        try database.transaction { () throws(DatabaseError) in
            try database.run(
                "DELETE FROM \(index.name)_rows WHERE key IN (SELECT key FROM entries WHERE \(changes))", values)
            var hasChanged = database.changedRowCount > 0
            for entry in try select("\(changes) AND +expiry IS NOT NULL", values) {
                for (list, name) in index.places(entry) {
                    hasChanged = true
                    try database.run(
                        "REPLACE INTO \(index.name)_rows VALUES (?, ?, ?, ?)",
                        [.text(list), .text(name), .text(entry.key), .integer(entry.expiry?.milliseconds ?? 0)])
                }
            }
            guard hasChanged || start / StoreFile.positionsPerSave != end / StoreFile.positionsPerSave else { return }
            try database.run("REPLACE INTO \(index.name)_progress VALUES (1, ?)", [.integer(end)])
        }
        indexedPositions[index.name] = end
        return end == headPosition
    }

    /// Creates the index's tables if need be, and returns its saved position.
    private func open(_ index: SecondaryIndex) throws(DatabaseError) -> Int64 {
        try database.transaction { () throws(DatabaseError) in
            try database.execute(
                """
                CREATE TABLE IF NOT EXISTS \(index.name)_rows (
                    list TEXT, name TEXT, key TEXT, expiry INTEGER NOT NULL, PRIMARY KEY (list, name, key)) WITHOUT ROWID;
                CREATE INDEX IF NOT EXISTS \(index.name)_by_key ON \(index.name)_rows (key);
                CREATE TABLE IF NOT EXISTS \(index.name)_progress (id INTEGER PRIMARY KEY, position INTEGER NOT NULL);
                """)
        }
        var position: Int64 = 0
        try database.run("SELECT position FROM \(index.name)_progress") { position = $0.integer(0) }
        indexedPositions[index.name] = position
        return position
    }

    /// The visible entries in a range of these lists, merged. `advance` must have returned true since the last change.
    package func entries(of index: SecondaryIndex, in lists: [String], _ range: ListRange, at now: WallTime)
        throws(DatabaseError) -> [StoreEntry]
    {
        let parts = lists.indices.map {
            "SELECT name, key FROM \(index.name)_rows WHERE list = ?\($0 + 6) AND name >= ?1 AND name < ?2 AND expiry > ?3"
        }
        let order = range.isDescending ? "DESC" : ""
        var keys: [String] = []
        try database.run(
            parts.joined(separator: " UNION ALL ") + " ORDER BY name \(order), key \(order) LIMIT ?4 OFFSET ?5",
            [
                .text(range.start), .text(range.end), .integer(now.milliseconds), .integer(Int64(range.limit)),
                .integer(Int64(range.offset)),
            ] + lists.map { .text($0) }
        ) { keys.append($0.text(1)) }
        let found = Dictionary(try entries(keys, in: index.collection).map { (Array($0.key.utf8), $0) }) { $1 }
        return keys.compactMap { found[Array($0.utf8)] }
    }
}

extension Store {
    /// Brings an index up to date, in steps that let other work in between, and then runs `body`.
    package func read<Value: Sendable>(
        using index: SecondaryIndex, _ body: @escaping @Sendable (StoreFile) throws(DatabaseError) -> Value
    ) async -> Result<Value, DatabaseError> {
        while true {
            let step = await read { file throws(DatabaseError) -> Result<Value, DatabaseError>? in
                do throws(DatabaseError) {
                    guard try file.advance(index) else { return nil }
                } catch {
                    // A full disk must not make the store count as unreadable, which would stop mail.
                    guard error.isDamaged else { return .failure(error) }
                    throw error
                }
                return .success(try body(file))
            }
            switch step {
            case .success(nil): continue
            case .success(let result?): return result
            case .failure(let error): return .failure(error)
            }
        }
    }
}
