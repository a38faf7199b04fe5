internal import Crashes
internal import Glibc
internal import MailEvents
package import MailHistory
internal import Platform
internal import Primitives
package import SQLiteDatabase
internal import Store

/// This node's index of the event log. It maps each message to the batch with its acceptance event, and lists the batches whose
/// notes are not in the history yet. It follows the store's log, can be rebuilt from it, and holds no recipient addresses.
///
/// Applying an event twice changes nothing, and the order of events does not matter.
// Sendable: `database` is confined to `thread`.
package final class EventIndex: @unchecked Sendable {
    /// An index with other tables, as from an older release, is rebuilt from the log.
    private static let schema = """
        PRAGMA page_size = 1024; \(Database.incrementalVacuumSQL)
        PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA secure_delete = ON; PRAGMA journal_size_limit = 4194304;
        CREATE TABLE IF NOT EXISTS progress (key INTEGER PRIMARY KEY, session INTEGER NOT NULL, position INTEGER NOT NULL);
        CREATE TABLE IF NOT EXISTS messages (message BLOB PRIMARY KEY, batch TEXT NOT NULL) WITHOUT ROWID;
        CREATE TABLE IF NOT EXISTS unforwarded (batch TEXT NOT NULL UNIQUE);
        DROP TABLE IF EXISTS cursor;
        DROP TABLE IF EXISTS recipients; DROP TABLE IF EXISTS visits; DROP TABLE IF EXISTS commands;
        """

    package let health = DatabaseHealth()
    private let path: String
    private let store: Store
    private let quarantine: QuarantinedItems
    private let thread = WorkThread("event-index")
    private var database: Database?

    init(path: String, following store: Store, _ quarantine: QuarantinedItems) {
        (self.path, self.store, self.quarantine) = (path, store, quarantine)
    }

    package func stop() { thread.stop() }

    /// Runs `work` on the index's thread. A damaged file is deleted, and the next call creates a new one.
    func withDatabase<Value: Sendable>(_ work: @escaping @Sendable (Database) throws(DatabaseError) -> Value)
        async throws(DatabaseError) -> Value
    {
        try await thread.run { [self] () -> Result<Value, DatabaseError> in
            let result = health.runRecordingFailure { () throws(DatabaseError) -> Value in
                if let database { return try work(database) }
                let opened = try Database(path, .create)
                try opened.execute(EventIndex.schema)
                database = opened
                return try work(opened)
            }
            if health.failure?.isDamaged == true, case .success = deleteDatabaseFile() { health.reset() }
            return result
        }.get()
    }

    private func deleteDatabaseFile() -> Result<Void, DatabaseError> {
        database = nil
        // Delete the database last, so that a new database never finds the old write-ahead log.
        for suffix in ["-shm", "-wal", ""] where unlink(path + suffix) != 0 && errno != ENOENT {
            return .failure(.invalid(FileError("remove", path + suffix).description))
        }
        return .success(())
    }

    package func rebuild() async throws(DatabaseError) { try await thread.run { [self] in deleteDatabaseFile() }.get() }

    // MARK: Following the log

    /// Applies the store's new entries to the index. Returns false if the log is empty, in which case there is no file to query.
    @discardableResult
    package func catchUp() async throws(DatabaseError) -> Bool {
        guard try await store.read({ file throws(DatabaseError) in file.headPosition > 0 }).get() else { return false }
        while true {
            let cursor = try await withDatabase { database throws(DatabaseError) in try database.cursor() }
            let page = try await store.read { file throws(DatabaseError) in
                try file.changes(after: cursor, bytes: 512 << 10)
            }.get()
            guard page.end != cursor else { return true }
            let isApplied = try await withDatabase { [quarantine] database throws(DatabaseError) -> Bool in
                // Another task may have advanced the cursor in the meantime, or the file may have been deleted.
                guard try database.cursor() == cursor else { return false }
                try database.transaction { () throws(DatabaseError) in
                    for entry in page.entries where entry.collection == EventLog.batchCollection {
                        try EventIndex.apply(entry.events(), in: entry.key, to: database, quarantine)
                    }
                    try database.run(
                        "REPLACE INTO progress VALUES (1, ?, ?)",
                        [.integer(page.end.session), .integer(page.end.position)])
                }
                return true
            }
            if isApplied, page.isLast { return true }
        }
    }

    private static func apply(
        _ events: [MailEvent], in batch: String, to database: Database, _ quarantine: QuarantinedItems
    ) throws(DatabaseError) {
        for event in events where event.kind == .accepted && !event.message.flags.contains(.test) {
            try quarantine.runUnlessQuarantined(event.message.id, stage: "events") { () throws(DatabaseError) in
                try database.run(
                    "INSERT OR IGNORE INTO messages VALUES (?, ?)", [.blob(event.message.id.ulid.bytes), .text(batch)])
            }
        }
        guard events.contains(where: \.hasNotes) else { return }
        try database.run("INSERT OR IGNORE INTO unforwarded VALUES (?)", [.text(batch)])
    }

    /// The batches whose notes the history lacks, newest first, so that recent notes are not delayed after an index rebuild.
    func unforwardedBatchKeys(limit: Int) async throws(DatabaseError) -> [String] {
        guard try await catchUp() else { return [] }
        return try await withDatabase { database throws(DatabaseError) -> [String] in
            var keys: [String] = []
            try database.run("SELECT batch FROM unforwarded ORDER BY rowid DESC LIMIT \(limit)") {
                keys.append($0.text(0))
            }
            return keys
        }
    }

    func markForwarded(_ keys: [String]) async throws(DatabaseError) {
        try await withDatabase { database throws(DatabaseError) in
            try database.transaction { () throws(DatabaseError) in
                for key in keys { try database.run("DELETE FROM unforwarded WHERE batch = ?", [.text(key)]) }
            }
        }
    }

    /// The keys of the batches that contain the acceptance events of these messages.
    func acceptanceBatchKeys(of messages: Set<MessageID>) async throws(DatabaseError) -> [MessageID: String] {
        guard try await catchUp() else { return [:] }
        return try await withDatabase { database throws(DatabaseError) -> [MessageID: String] in
            var keys: [MessageID: String] = [:]
            for id in messages {
                try database.run("SELECT batch FROM messages WHERE message = ?", [.blob(id.ulid.bytes)]) {
                    keys[id] = $0.text(0)
                }
            }
            return keys
        }
    }

    /// Deletes a limited number of rows for mail accepted before `time`, the start of the log. Returns whether more may remain.
    func discard(before time: WallTime) async throws(DatabaseError) -> Bool {
        guard access(path, F_OK) == 0 else { return false }
        // Allow an hour's margin, because a message's first batch is stored a little after its acceptance.
        let end = Database.Value.blob((time + .hours(-1)).lowestMessageIDBytes)
        return try await withDatabase { database throws(DatabaseError) -> Bool in
            try database.run(
                "DELETE FROM messages WHERE message IN (SELECT message FROM messages WHERE message < ? LIMIT 5000)",
                [end])
            return database.changedRowCount > 0
        }
    }

    func releaseFreeSpace(rewritingUpTo limit: UInt64) async throws(DatabaseError) -> Bool {
        guard access(path, F_OK) == 0 else { return false }
        return try await withDatabase { database throws(DatabaseError) in
            try database.releaseFreeSpace(rewritingUpTo: limit)
        }
    }
}

extension WallTime {
    /// A lower bound for the ids of all messages accepted at this time.
    var lowestMessageIDBytes: [UInt8] { ULID(high: UInt64(clamping: milliseconds) << 16, low: 0).bytes }
}

extension Database {
    fileprivate func cursor() throws(DatabaseError) -> StoreExport.Cursor {
        var cursor = StoreExport.Cursor(session: 0, position: 0)
        try run("SELECT session, position FROM progress") {
            cursor = .init(session: $0.integer(0), position: $0.integer(1))
        }
        return cursor
    }
}
