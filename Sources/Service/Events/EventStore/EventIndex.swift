internal import Crashes
internal import Glibc
internal import MailEvents
package import MailHistory
internal import Platform
package import Primitives
internal import Routing
package import SQLiteDatabase
internal import Store

/// This node's index of the event log. It records the batch with each message's details, and the events of each recipient of
/// tagged or tracked mail. It follows the store's log, can be rebuilt from it, and holds no recipient addresses.
///
/// Applying an event twice changes nothing, and the order of events does not matter.
// Sendable: `database` is confined to `thread`.
package final class EventIndex: @unchecked Sendable {
    /// The bits of `recipients.flags`.
    enum Flag: Int64 {
        case accepted, delivered, deferred, bounced, suppressed, complained, opened, clicked, unsubscribed
        case openedByPerson, clickedByPerson, tracksOpens, tracksClicks, hasList

        var bit: Int64 { 1 << rawValue }
    }

    private static let schema = """
        PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA secure_delete = ON;
        CREATE TABLE IF NOT EXISTS cursor (key INTEGER PRIMARY KEY, session INTEGER NOT NULL, position INTEGER NOT NULL);
        CREATE TABLE IF NOT EXISTS messages (message BLOB PRIMARY KEY, batch TEXT NOT NULL) WITHOUT ROWID;
        CREATE TABLE IF NOT EXISTS recipients (
            message BLOB NOT NULL, recipient INTEGER NOT NULL, flags INTEGER NOT NULL, upstream TEXT, time INTEGER,
            user TEXT, sender TEXT, domain TEXT, provider TEXT, tags TEXT, PRIMARY KEY (message, recipient)) WITHOUT ROWID;
        CREATE TABLE IF NOT EXISTS visits (
            message BLOB NOT NULL, recipient INTEGER NOT NULL, serial INTEGER NOT NULL, kind TEXT NOT NULL,
            time INTEGER NOT NULL, detail TEXT NOT NULL, machine TEXT NOT NULL,
            PRIMARY KEY (message, recipient, serial)) WITHOUT ROWID;
        CREATE TABLE IF NOT EXISTS commands (
            message BLOB NOT NULL, recipient INTEGER NOT NULL, time INTEGER NOT NULL, is_cancellation INTEGER NOT NULL,
            PRIMARY KEY (message, recipient)) WITHOUT ROWID;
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
    func use<Value: Sendable>(_ work: @escaping @Sendable (Database) throws(DatabaseError) -> Value)
        async throws(DatabaseError) -> Value
    {
        try await thread.run { [self] () -> Result<Value, DatabaseError> in
            let result = health.observe { () throws(DatabaseError) -> Value in
                if let database { return try work(database) }
                let opened = try Database(path, .create)
                try opened.execute(EventIndex.schema)
                database = opened
                return try work(opened)
            }
            if health.failure?.isDamaged == true, case .success = delete() { health.reset() }
            return result
        }.get()
    }

    private func delete() -> Result<Void, DatabaseError> {
        database = nil
        // Delete the database last, so that a new database never finds the old write-ahead log.
        for suffix in ["-shm", "-wal", ""] where unlink(path + suffix) != 0 && errno != ENOENT {
            return .failure(.invalid(FileError("remove", path + suffix).description))
        }
        return .success(())
    }

    func rebuild() async throws(DatabaseError) { try await thread.run { [self] in delete() }.get() }

    // MARK: Following the log

    /// Applies the store's new entries to the index. Returns false if the log is empty, in which case there is no file to query.
    @discardableResult
    package func catchUp() async throws(DatabaseError) -> Bool {
        guard try await store.read({ file throws(DatabaseError) in file.head > 0 }).get() else { return false }
        while true {
            let cursor = try await use { database throws(DatabaseError) in try database.cursor() }
            let page = try await store.read { file throws(DatabaseError) in
                try file.changes(after: cursor, bytes: 512 << 10)
            }.get()
            guard page.end != cursor else { return true }
            let isApplied = try await use { [quarantine] database throws(DatabaseError) -> Bool in
                // Another task may have advanced the cursor in the meantime, or the file may have been deleted.
                guard try database.cursor() == cursor else { return false }
                try database.transaction { () throws(DatabaseError) in
                    for entry in page.entries where entry.collection == EventLog.batches {
                        for event in try entry.events() {
                            try quarantine.read(event.message.id, stage: "events") { () throws(DatabaseError) in
                                try EventIndex.apply(event, in: entry.key, to: database)
                            }
                        }
                    }
                    try database.run(
                        "REPLACE INTO cursor VALUES (1, ?, ?)",
                        [.integer(page.end.session), .integer(page.end.position)])
                }
                return true
            }
            if isApplied, page.isLast { return true }
        }
    }

    private static func apply(_ event: MailEvent, in batch: String, to database: Database) throws(DatabaseError) {
        let facts = event.message
        let isReported = !facts.flags.isEmpty || !facts.tags.isEmpty || !facts.list.isEmpty
        guard isReported || event.kind == .accepted, !facts.flags.contains(.test) else { return }
        let message = Database.Value.blob(facts.id.ulid.bytes)
        if event.kind == .accepted {
            try database.run("INSERT OR IGNORE INTO messages VALUES (?, ?)", [message, .text(batch)])
        }
        guard isReported else { return }
        let row = [message, .integer(key(of: event.recipient, in: facts.id))]
        try database.run(
            """
            INSERT INTO recipients (message, recipient, flags, upstream) VALUES (?, ?, ?, ?) ON CONFLICT DO UPDATE
            SET flags = flags | excluded.flags, upstream = coalesce(excluded.upstream, upstream)
            """, row + [.integer(flags(of: event).reduce(0) { $0 | $1.bit }), .optional(event.upstream)])
        switch event.kind {
        case .accepted:
            let domain = event.recipient.split(atLast: "@")?.after.lowercased() ?? ""
            let tags = JSON.list(Set(facts.tags).sorted().map(JSON.text))
            let texts = [
                facts.user, facts.sender.isEmpty ? "<>" : facts.sender.lowercased(), domain,
                Providers.builtIn.name(Providers.builtIn.known(domain)), String(decoding: tags.bytes, as: UTF8.self),
            ]
            try database.run(
                """
                UPDATE recipients SET time = ?, user = ?, sender = ?, domain = ?, provider = ?, tags = ?
                WHERE message = ? AND recipient = ?
                """, [.integer(event.time.milliseconds)] + texts.map(Database.Value.text) + row)
        case .opened, .clicked, .unsubscribed, .resubscribed:
            // Erasure does not look at this index, so it keeps no query that may contain an address.
            let keepsQuery = !event.detail.contains(bytes: "@") && !event.detail.contains(bytes: "%40")
            let link = event.detail.prefix { $0 != "#" && (keepsQuery || $0 != "?") }
            let detail = event.kind == .clicked ? String(link) : event.detail
            try database.run(
                "INSERT OR IGNORE INTO visits VALUES (?, ?, ?, ?, ?, ?, ?)",
                row + [
                    .integer(Int64(bitPattern: event.serial)), .text(event.kind.rawValue),
                    .integer(event.time.milliseconds),
                    .text(detail), .text(event.machine),
                ])
        case .cancelled, .restored:
            // The latest command decides.
            try database.run(
                """
                INSERT INTO commands VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO UPDATE SET time = ?3, is_cancellation = ?4
                WHERE (time, is_cancellation) < (?3, ?4)
                """, row + [.integer(event.time.milliseconds), .integer(event.kind == .cancelled ? 1 : 0)])
        default: break
        }
    }

    private static func flags(of event: MailEvent) -> [Flag] {
        switch event.kind {
        case .accepted:
            let facts = event.message
            return [.accepted] + (facts.flags.contains(.tracksOpens) ? [.tracksOpens] : [])
                + (facts.flags.contains(.tracksClicks) ? [.tracksClicks] : []) + (facts.list.isEmpty ? [] : [.hasList])
        case .delivered, .relayed: return [.delivered]
        case .deferred: return [.deferred]
        case .bounced: return [.bounced]
        case .suppressed: return [.suppressed]
        case .complained: return [.complained]
        case .opened: return event.isByPerson ? [.opened, .openedByPerson] : [.opened]
        case .clicked: return event.isByPerson ? [.clicked, .clickedByPerson] : [.clicked]
        case .unsubscribed: return [.unsubscribed]
        case .resubscribed, .cancelled, .restored: return []
        }
    }

    /// A hash that identifies a recipient within a message.
    static func key(of recipient: String, in message: MessageID) -> Int64 {
        Int64(MailEvent.serial(of: "\(message) \(recipient.lowercased())") >> 24)
    }

    /// The keys of the batches that contain the acceptance events of these messages.
    package func batches(of messages: Set<MessageID>) async throws(DatabaseError) -> [MessageID: String] {
        guard try await catchUp() else { return [:] }
        return try await use { database throws(DatabaseError) -> [MessageID: String] in
            var keys: [MessageID: String] = [:]
            for id in messages {
                try database.run("SELECT batch FROM messages WHERE message = ?", [.blob(id.ulid.bytes)]) {
                    keys[id] = $0.text(0)
                }
            }
            return keys
        }
    }

    /// Deletes some rows about mail that was accepted before the log's beginning. Returns whether there are more.
    func discard(before time: WallTime) async throws(DatabaseError) -> Bool {
        guard access(path, F_OK) == 0 else { return false }
        // Allow an hour's margin, because a message's first batch is stored a little after its acceptance.
        let end = Database.Value.blob((time + .hours(-1)).firstID)
        return try await use { database throws(DatabaseError) -> Bool in
            var count = 0
            for table in ["messages", "recipients", "visits", "commands"] {
                try database.run(
                    "DELETE FROM \(table) WHERE message IN (SELECT message FROM \(table) WHERE message < ? LIMIT 5000)",
                    [end])
                count += database.changes
            }
            return count > 0
        }
    }
}

extension WallTime {
    /// A lower bound for the ids of all messages accepted at this time.
    var firstID: [UInt8] { ULID(high: UInt64(clamping: milliseconds) << 16, low: 0).bytes }
}

extension Database {
    fileprivate func cursor() throws(DatabaseError) -> StoreExport.Cursor {
        var cursor = StoreExport.Cursor(session: 0, position: 0)
        try run("SELECT session, position FROM cursor") {
            cursor = .init(session: $0.integer(0), position: $0.integer(1))
        }
        return cursor
    }
}
