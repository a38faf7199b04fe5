package import Primitives
package import SQLiteDatabase

/// The store's SQLite file. Its methods block, and one thread at a time may use it.
package final class StoreFile {
    /// `user_version` counts the scripts that were applied. Append new ones; never edit one that was released.
    private static let migrations = [
        """
        CREATE TABLE entries (
            position INTEGER PRIMARY KEY, collection TEXT NOT NULL, key TEXT NOT NULL, expiry INTEGER,
            time INTEGER NOT NULL, source INTEGER NOT NULL, checksum INTEGER NOT NULL, value BLOB NOT NULL);
        CREATE UNIQUE INDEX entries_by_key ON entries (collection, key);
        CREATE INDEX entries_by_expiry ON entries (collection, expiry) WHERE expiry IS NOT NULL;
        CREATE TABLE counts (collection TEXT PRIMARY KEY, count INTEGER NOT NULL, time INTEGER NOT NULL);
        CREATE TABLE sessions (session INTEGER PRIMARY KEY, position INTEGER NOT NULL);
        CREATE TABLE cursors (peer TEXT PRIMARY KEY, session INTEGER NOT NULL, position INTEGER NOT NULL);
        """
    ]
    static let columns = "collection, key, value, expiry, time, checksum"
    /// The most keys that one call of a substring search examines.
    private static let maximumKeysPerSearch: Int64 = 50_000

    let path: String
    let database: Database
    private(set) var logState = LogState()
    private var savedPeerCursors: [String: ChangeLogCursor] = [:]
    private(set) var countsAtLastChange: [String: Int] = [:]
    /// How far each `SecondaryIndex` has followed the log.
    var indexedPositions: [String: Int64] = [:]

    /// - Parameter overwrites: Whether deleted content is overwritten in the file.
    /// - Parameter pageSize: In bytes. An existing file keeps its own.
    /// - Parameter willCreate: Called before the schema is written to a file that was missing or empty.
    init(
        _ path: String, overwrites: Bool = false, pageSize: Int = 4096,
        willCreate: () throws(DatabaseError) -> Void = {}
    ) throws(DatabaseError) {
        self.path = path
        database = try Database(path, .create)
        try database.execute(
            """
            PRAGMA page_size = \(pageSize); \(Database.incrementalVacuumSQL)
            PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -6000;
            PRAGMA journal_size_limit = 16777216; PRAGMA cell_size_check = ON;
            \(overwrites ? "PRAGMA secure_delete = ON;" : "")
            """)
        try migrate(willCreate)
        try database.run("SELECT session, position FROM sessions ORDER BY position") { row in
            logState.head = ChangeLogCursor(session: row.integer(0), position: row.integer(1))
            logState.lastPositionBySession[logState.head.session] = logState.head.position
        }
        try database.run("SELECT peer, session, position FROM cursors") { row in
            logState.cursorsByPeer[row.text(0)] = ChangeLogCursor(session: row.integer(1), position: row.integer(2))
        }
        savedPeerCursors = logState.cursorsByPeer
    }

    private func migrate(_ willCreate: () throws(DatabaseError) -> Void) throws(DatabaseError) {
        var version = 0
        try database.run("PRAGMA user_version") { version = Int($0.integer(0)) }
        let latest = StoreFile.migrations.count
        guard (0...latest).contains(version) else {
            throw .invalid("\(path) has schema \(version), but this version supports up to \(latest); upgrade Baton")
        }
        guard version < latest else { return }
        if version == 0 { try willCreate() }
        try database.transaction { () throws(DatabaseError) in
            try database.execute(StoreFile.migrations[version...].joined() + "PRAGMA user_version = \(latest);")
        }
    }

    // MARK: Reading

    /// The entry, even if it is a removal marker or has expired.
    package func entry(_ key: String, in collection: String) throws(DatabaseError) -> StoreEntry? {
        let entry = try select("collection = ? AND key = ?", [.text(collection), .text(key)]).first
        guard entry == nil || entry?.key == key else { throw .damaged("\(path): the index does not match the entries") }
        return entry
    }

    /// The entries for these keys. Keys without an entry are skipped.
    package func entries(_ keys: [String], in collection: String) throws(DatabaseError) -> [StoreEntry] {
        try database.transaction(writing: false) { () throws(DatabaseError) in
            var found: [StoreEntry] = []
            for key in keys.sorted() {
                if let entry = try entry(key, in: collection) { found.append(entry) }
            }
            return found
        }
    }

    /// Visible entries in the byte order of their keys. One call does a bounded amount of work, so it may return few or none.
    /// Pass `next` as `after` to continue; it is nil at the end.
    package func scan(
        _ collection: String, after: String, containing part: String = "", limit: Int, at now: WallTime
    ) throws(DatabaseError) -> (entries: [StoreEntry], next: String?) {
        var end: String?
        if !part.isEmpty {
            try database.run(
                "SELECT key FROM entries WHERE collection = ? AND key > ? ORDER BY key LIMIT 1 OFFSET ?",
                [.text(collection), .text(after), .integer(StoreFile.maximumKeysPerSearch)]
            ) { end = $0.text(0) }
        }
        // Without `end`, a blob serves as an infinite upper bound, because SQLite sorts every blob after every text.
        let found = try select(
            "collection = ? AND key > ? AND key <= ? AND instr(key, ?) ORDER BY key LIMIT ?",
            [.text(collection), .text(after), end.map { .text($0) } ?? .blob([0]), .text(part), .integer(Int64(limit))])
        return (found.filter { $0.isVisible(at: now) }, found.count == limit ? found.last?.key : end)
    }

    /// A position in the index of expiries.
    package struct ExpiryCursor: Sendable {
        fileprivate var expiry: Int64
        fileprivate var position = Int64.max

        package init(after time: WallTime) { expiry = time.milliseconds }
    }

    /// The entries that expire after the cursor, at most `limit`. Entries that never expire are not read. `next` is nil at the end.
    package func scanExpiring(
        _ collection: String, after cursor: ExpiryCursor, limit: Int
    ) throws(DatabaseError) -> (entries: [StoreEntry], next: ExpiryCursor?) {
        var last = cursor
        var positions: [Int64] = []
        // Two queries, because SQLite does not use the index to compare the pair (expiry, position).
        for condition in ["expiry = ?2 AND position > ?3", "expiry > ?2 AND ?3 IS NOT NULL"] {
            try database.run(
                """
                SELECT expiry, position FROM entries INDEXED BY entries_by_expiry
                WHERE collection = ?1 AND \(condition) ORDER BY expiry, position LIMIT ?4
                """,
                [
                    .text(collection), .integer(cursor.expiry), .integer(cursor.position),
                    .integer(Int64(limit - positions.count)),
                ]
            ) { row in
                (last.expiry, last.position) = (row.integer(0), row.integer(1))
                positions.append(last.position)
            }
        }
        var entries: [StoreEntry] = []
        for position in positions { entries += try select("position = ?", [.integer(position)]) }
        return (entries, positions.count == limit ? last : nil)
    }

    /// Keys in byte order, including removed and expired ones. Only the index is read.
    package func keys(in collection: String, after: String, limit: Int) throws(DatabaseError) -> [String] {
        var keys: [String] = []
        try database.run(
            "SELECT key FROM entries WHERE collection = ? AND key > ? ORDER BY key LIMIT ?",
            [.text(collection), .text(after), .integer(Int64(limit))]
        ) { keys.append($0.text(0)) }
        return keys
    }

    /// The number of visible entries in each collection: the count stored at its last change, minus the entries that expired since.
    package func counts(at now: WallTime) throws(DatabaseError) -> [String: Int] {
        var counts: [String: Int] = [:]
        try database.run(
            """
            SELECT collection, count - (CASE WHEN ?1 > time THEN 1 ELSE -1 END) * (
                SELECT count(*) FROM entries WHERE collection = counts.collection
                AND expiry > min(?1, counts.time) AND expiry <= max(?1, counts.time))
            FROM counts
            """, [.integer(now.milliseconds)]
        ) { counts[$0.text(0)] = Int($0.integer(1)) }
        return counts
    }

    /// Adds the changes after a position to the page, until it has about `bytes` bytes.
    func fill(_ page: inout StorePage, after: Int64, bytes: Int) throws(DatabaseError) {
        // Count a fixed overhead for every row, so that the scan stays short even if the requester already has all rows.
        let (overhead, requester) = (64, page.requesterSession)
        var (room, last) = (bytes, after)
        try database.run(
            """
            SELECT position, source, length(collection) + length(key) + length(value)
            FROM entries WHERE position > ? ORDER BY position LIMIT ?
            """, [.integer(after), .integer(Int64(bytes / overhead + 1))]
        ) { row in
            guard room > 0 else { return }
            last = row.integer(0)
            room -= overhead + (row.integer(1) == requester ? 0 : Int(row.integer(2)))
        }
        if room <= 0 { page.endPosition = last }
        page.entries = try select(
            "position > ? AND position <= ? AND source != ?", [.integer(after), .integer(last), .integer(requester)])
    }

    func select(_ condition: String, _ values: [Database.Value]) throws(DatabaseError) -> [StoreEntry] {
        var entries: [StoreEntry] = []
        var isIntact = true
        try database.run("SELECT \(StoreFile.columns) FROM entries WHERE \(condition)", values) { row in
            if let entry = StoreEntry(row) { entries.append(entry) } else { isIntact = false }
        }
        guard isIntact else { throw .damaged("\(path): an entry does not match its checksum") }
        return entries
    }

    // MARK: Writing

    enum Origin {
        /// Local writes. Each gets a time later than the entry that it replaces.
        case write
        /// Entries that keep their times, and replace only older ones.
        case merge
        /// Like `merge`, for a page from a peer. The peer's cursor moves to the end of the page.
        case peer(String, session: Int64, cursor: ChangeLogCursor)
    }

    /// Stores the entries in one synced transaction, and returns those that changed something.
    func commit(
        _ entries: [StoreEntry], _ origin: Origin, session: Int64, at now: WallTime
    ) throws(DatabaseError) -> [StoreEntry] {
        var changed: [StoreEntry] = []
        var new = logState
        var source: Int64 = 0
        var counts: [String: Int] = [:]
        try database.transaction { () throws(DatabaseError) in
            counts = try self.counts(at: now)
            if case .peer(let name, let sender, let cursor) = origin {
                (source, new.cursorsByPeer[name]) = (sender, cursor)
            }
            for var entry in entries {
                let old = try self.entry(entry.key, in: entry.collection)
                if case .write = origin {
                    entry.writtenAt = max(now, old.map { $0.writtenAt + .milliseconds(1) } ?? now)
                }
                // Removal markers never expire, and `counts` relies on their absence from the index of expiries.
                if entry.value.isEmpty { entry.expiry = nil }
                if let defect = entry.validationError { throw .invalid(defect) }
                if let old, !entry.supersedes(old) { continue }
                new.head = ChangeLogCursor(session: session, position: new.head.position + 1)
                try insert(entry, at: new.head.position, source: source)
                counts[entry.collection, default: 0] +=
                    (entry.isVisible(at: now) ? 1 : 0) - (old?.isVisible(at: now) == true ? 1 : 0)
                changed.append(entry)
            }
            // Most pages only repeat entries that came from another peer. Skip the sync, and advance the cursor only in memory.
            guard !changed.isEmpty else { return }
            try writeCursors(new.cursorsByPeer)
            new.lastPositionBySession[session] = new.head.position
            try database.run("REPLACE INTO sessions VALUES (?, ?)", [.integer(session), .integer(new.head.position)])
            // Unlike REPLACE, an update does not rewrite the page of the index.
            for collection in Set(changed.lazy.map(\.collection)) {
                try database.run(
                    "INSERT INTO counts VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET count = ?2, time = ?3",
                    [.text(collection), .integer(Int64(counts[collection] ?? 0)), .integer(now.milliseconds)])
            }
        }
        (logState, countsAtLastChange) = (new, counts)
        if !changed.isEmpty { savedPeerCursors = new.cursorsByPeer }
        return changed
    }

    /// Whether a peer's cursor has advanced only in memory. After a crash, those pages would be fetched again.
    var hasUnsavedCursors: Bool { savedPeerCursors != logState.cursorsByPeer }

    func saveCursors() throws(DatabaseError) {
        try database.transaction { () throws(DatabaseError) in try writeCursors(logState.cursorsByPeer) }
        savedPeerCursors = logState.cursorsByPeer
    }

    private func writeCursors(_ cursors: [String: ChangeLogCursor]) throws(DatabaseError) {
        for (name, cursor) in cursors where cursor != savedPeerCursors[name] {
            try database.run(
                "INSERT INTO cursors VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET session = ?2, position = ?3",
                [.text(name), .integer(cursor.session), .integer(cursor.position)])
        }
    }

    private func insert(_ entry: StoreEntry, at position: Int64, source: Int64) throws(DatabaseError) {
        try database.run(
            "REPLACE INTO entries VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
            [
                .integer(position), .text(entry.collection), .text(entry.key),
                entry.expiry.map { .integer($0.milliseconds) } ?? .null, .integer(entry.writtenAt.milliseconds),
                .integer(source), .integer(entry.checksum), entry.value.isEmpty ? .text("") : .blob(entry.value),
            ])
    }
}

extension StoreEntry {
    /// Decodes a row of `StoreFile.columns`; nil if it fails its checksum.
    init?(_ row: Database.Row) {
        self.init(
            collection: row.text(0), key: row.text(1), value: row.blob(2),
            expiry: row.isNull(3) ? nil : WallTime(milliseconds: row.integer(3)),
            writtenAt: WallTime(milliseconds: row.integer(4)))
        guard checksum == row.integer(5) else { return nil }
    }
}
