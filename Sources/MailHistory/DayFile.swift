internal import Primitives

/// The messages that were accepted on one day (UTC), and their sums: one SQLite file, which is deleted as a whole when it
/// expires.
///
/// The changes of several frames are collected in memory and written in one transaction with the journals' positions. So every
/// frame counts once, wherever the process ended.
final class DayFile {
    /// How far a journal was read into this file, and who has it. An object, as every frame changes it.
    private final class JournalEntry {
        let key: Int64
        /// Frames that were read.
        var frames: UInt64
        /// The node that opened it, then the other replicas.
        var nodes: [String]
        var isChanged = false
        /// What is counted and not written yet.
        var sums: [SumKey: Sums] = [:]

        init(key: Int64, frames: UInt64, nodes: [String]) {
            self.key = key
            self.frames = frames
            self.nodes = nodes
        }
    }

    private struct RowID: Hashable {
        var id: MessageID
        var recipient: UInt32
    }

    private typealias Entry = RowWriter.Entry

    /// Rows that may still change are kept in memory up to so many, so that their outcomes need not look for them in the file.
    private static let keptRows = 4000

    let day: Int
    private let database: Database
    private let select: Database.Statement
    private var writer: RowWriter
    private var journals: [JournalID: JournalEntry] = [:]
    /// The journal whose frame is being read.
    private var present: (id: JournalID, entry: JournalEntry)?
    /// The highest key in the file.
    private var newest = Int64.min
    /// Reading and writing are one transaction: each query by itself would lock the file anew.
    private var isInTransaction = false
    /// So many commits had nothing for it.
    private(set) var idleCommits = 0

    private var rows: [RowID: Entry] = [:]
    /// The rows that are not written yet.
    private var changed: [(key: Int64, entry: Entry)] = []

    static func name(of day: Int) -> String {
        let time = WallTime(milliseconds: Int64(day) * RowKey.day)
        return "mail-\(time.rfc3339.prefix(10)).db"
    }

    /// The file that keeps a day's sums once its messages have expired.
    static func sumsName(of day: Int) -> String { name(of: day).replacing("mail-", with: "sums-") }

    init(_ path: String, day: Int) throws(DatabaseError) {
        self.day = day
        database = try Database(path, .create)
        database.keepMemory()
        // A power failure may lose the last second; it is read again from the journals. Each index is written all over its pages:
        // with 8 MiB they stay in memory, and 16 MiB of them are moved from the log to the file at once.
        try database.execute(
            """
            PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA secure_delete = ON;
            PRAGMA cache_size = -8192; PRAGMA wal_autocheckpoint = 4000;
            """)
        try database.transaction { [database] () throws(DatabaseError) in
            try DayFile.createTables(in: database, withMessages: true)
        }
        select = try database.statement("SELECT \(MailRow.columns) FROM mail WHERE key = ?")
        writer = try RowWriter(database)
        var newest: Int64?
        try database.run("SELECT max(key) FROM mail") { if !$0.isNull(0) { newest = $0.integer(0) } }
        self.newest = newest ?? .min
    }

    /// Also adds what files of released builds lack. Those builds can still use the result.
    static func createTables(in database: Database, withMessages: Bool) throws(DatabaseError) {
        try database.execute(withMessages ? schema : sumsSchema)
        guard withMessages, try !database.hasQueueHashes() else { return }
        try database.execute(
            """
            ALTER TABLE mail ADD COLUMN queue_hash INTEGER;
            CREATE INDEX by_queue_id ON mail (queue_hash) WHERE \(IndexedHashes.Column.queueID.isIndexed);
            """)
    }

    private static let sumsSchema = """
        CREATE TABLE IF NOT EXISTS journals (
            key INTEGER PRIMARY KEY, id BLOB NOT NULL UNIQUE, frames INTEGER NOT NULL, nodes TEXT NOT NULL);
        CREATE TABLE IF NOT EXISTS sums (
            journal INTEGER NOT NULL, hour INTEGER NOT NULL, provider TEXT NOT NULL, upstream TEXT NOT NULL,
            user TEXT NOT NULL, cause TEXT NOT NULL, accepted INTEGER NOT NULL, delivered INTEGER NOT NULL,
            deferred INTEGER NOT NULL, bounced INTEGER NOT NULL, suppressed INTEGER NOT NULL,
            cancelled INTEGER NOT NULL, delays BLOB, example TEXT,
            PRIMARY KEY (journal, hour, provider, upstream, user, cause)) WITHOUT ROWID;
        CREATE TABLE IF NOT EXISTS complaints (
            hour INTEGER NOT NULL, provider TEXT NOT NULL, upstream TEXT NOT NULL, user TEXT NOT NULL,
            count INTEGER NOT NULL, PRIMARY KEY (hour, provider, upstream, user)) WITHOUT ROWID;
        CREATE TABLE IF NOT EXISTS complaint_copies (
            journal INTEGER NOT NULL, hour INTEGER NOT NULL, provider TEXT NOT NULL, upstream TEXT NOT NULL,
            user TEXT NOT NULL, count INTEGER NOT NULL,
            PRIMARY KEY (journal, hour, provider, upstream, user)) WITHOUT ROWID;
        """

    /// `complaints` and `mail.is_complaint` are about complaints that this node received. `complaint_copies` and
    /// `complaint_marks` hold those of other nodes, separately, because released builds would count them again.
    private static let schema =
        sumsSchema + """
            CREATE TABLE IF NOT EXISTS names (key INTEGER PRIMARY KEY, text TEXT NOT NULL UNIQUE);
            CREATE TABLE IF NOT EXISTS mail (
                key INTEGER PRIMARY KEY, id BLOB NOT NULL, journal INTEGER NOT NULL, domain INTEGER NOT NULL,
                local TEXT NOT NULL, sender INTEGER NOT NULL, user INTEGER, size INTEGER NOT NULL, message_id TEXT,
                message_hash INTEGER, subject TEXT, state INTEGER NOT NULL, upstream INTEGER, delay INTEGER NOT NULL,
                code INTEGER, reply TEXT, tries INTEGER NOT NULL, was_deferred INTEGER, is_complaint INTEGER,
                is_report INTEGER);
            CREATE INDEX IF NOT EXISTS by_recipient ON mail (domain, local);
            CREATE INDEX IF NOT EXISTS by_sender ON mail (sender);
            CREATE INDEX IF NOT EXISTS by_user ON mail (user) WHERE user IS NOT NULL;
            CREATE INDEX IF NOT EXISTS by_message_id ON mail (message_hash) WHERE message_hash IS NOT NULL;
            CREATE INDEX IF NOT EXISTS by_failure ON mail (state) WHERE state <> 1;
            CREATE INDEX IF NOT EXISTS by_other_script ON mail (key) WHERE \(SubjectSearch.hasOtherScript);
            CREATE TABLE IF NOT EXISTS complaint_marks (key INTEGER PRIMARY KEY, journal INTEGER NOT NULL);
            CREATE VIRTUAL TABLE IF NOT EXISTS subjects
                USING fts5 (subject, content = 'mail', content_rowid = 'key', detail = 'none');
            """

    // MARK: Journals

    /// Whether this frame is still to be read into this file; if so, it is counted as read, and what follows is of its journal.
    func begin(frame number: UInt64, of id: JournalID, nodes: [String]) throws(DatabaseError) -> Bool {
        try enter(id)
        guard let entry = present?.entry else { return false }
        guard number > entry.frames else { return false }
        entry.frames = number
        entry.isChanged = true
        if entry.nodes.isEmpty { entry.nodes = nodes }
        return true
    }

    private func enter(_ journal: JournalID) throws(DatabaseError) {
        if !isInTransaction {
            try database.run("BEGIN IMMEDIATE")
            isInTransaction = true
        }
        if present?.id != journal { present = (journal, try entry(of: journal)) }
    }

    private func entry(of journal: JournalID) throws(DatabaseError) -> JournalEntry {
        if let known = journals[journal] { return known }
        let entry = try readEntry(of: journal)
        journals[journal] = entry
        return entry
    }

    private func readEntry(of journal: JournalID) throws(DatabaseError) -> JournalEntry {
        var found: JournalEntry?
        let id = Database.Value.blob(journal.ulid.bytes)
        try database.run("SELECT key, frames, nodes FROM journals WHERE id = ?", [id]) { row in
            found = JournalEntry(
                key: row.integer(0), frames: UInt64(row.integer(1)),
                nodes: row.text(2).split(separator: " ").map(String.init))
        }
        if let found { return found }
        try database.run("INSERT INTO journals (id, frames, nodes) VALUES (?, 0, '')", [id])
        return JournalEntry(key: database.lastKey, frames: 0, nodes: [])
    }

    // MARK: Rows

    func row(_ id: MessageID, _ recipient: UInt32) throws(DatabaseError) -> MailRow? {
        if let entry = rows[RowID(id: id, recipient: recipient)] { return entry.row }
        guard RowKey(id, recipient).value <= newest else { return nil }
        for place in 0..<RowKey.places {
            var found: MailRow?
            var isOther = false
            select.bind(1, .integer(RowKey(id, recipient, place: place).value))
            try database.run(select) { row in
                isOther = row.blob(0) != id.ulid.bytes
                if !isOther { found = MailRow(row, recipient: recipient) }
            }
            if let found {
                var rows = [found]
                try database.resolveNames(in: &rows)
                return rows[0]
            }
            guard isOther else { return nil }
        }
        return nil
    }

    /// One that `row` did not find.
    func add(_ row: MailRow) { noteChange(of: keep(row, isNew: true)) }

    /// Changes a row, if there is one. `body` says whether it is to be written.
    func change(_ id: MessageID, _ recipient: UInt32, _ body: (inout MailRow) -> Bool) throws(DatabaseError) {
        var entry = rows[RowID(id: id, recipient: recipient)]
        if entry == nil, let stored = try row(id, recipient) { entry = keep(stored, isNew: false) }
        if let entry, body(&entry.row) { noteChange(of: entry) }
    }

    /// Stores a row from another node, unless this file has a later state of it. Counts nothing.
    ///
    /// - Parameter complaint: The segment with a complaint about the row.
    func merge(_ copy: MailRow, journal: JournalID, complaint: JournalID?) throws(DatabaseError) {
        try enter(journal)
        if try row(copy.id, copy.recipient) == nil {
            add(copy)
        } else if journal != complaint {
            try change(copy.id, copy.recipient) { row in
                guard (copy.changed, copy.tries) >= (row.changed, row.tries),
                    copy.state.isFinal || !row.state.isFinal
                        || row.state == .cancelled
                else { return false }
                (row.state, row.upstream, row.changed, row.code) = (copy.state, copy.upstream, copy.changed, copy.code)
                (row.reply, row.tries, row.wasDeferred) = (row.isErased ? "" : copy.reply, copy.tries, copy.wasDeferred)
                return true
            }
        }
        guard let complaint else { return }
        // The row's key is known once it is written.
        try commit()
        try enter(complaint)
        for place in 0..<RowKey.places {
            try database.run(
                "INSERT OR REPLACE INTO complaint_marks SELECT key, ? FROM mail WHERE key = ? AND id = ?",
                [
                    .integer(try entry(of: complaint).key),
                    .integer(RowKey(copy.id, copy.recipient, place: place).value),
                    .blob(copy.id.ulid.bytes),
                ])
        }
    }

    private func keep(_ row: MailRow, isNew: Bool) -> Entry {
        let entry = Entry(row, isNew: isNew)
        rows[RowID(id: row.id, recipient: row.recipient)] = entry
        return entry
    }

    private func noteChange(of entry: Entry) {
        entry.journal = present?.entry.key ?? 0
        guard !entry.isChanged else { return }
        entry.isChanged = true
        changed.append((RowKey(entry.row.id, entry.row.recipient).value, entry))
    }

    /// Adds to what is counted under a key.
    func count(_ key: SumKey, _ change: (inout Sums) -> Void) {
        guard let journal = present?.entry else { preconditionFailure("counted before a frame began") }
        change(&journal.sums[key, default: Sums()])
    }

    var pendingRows: Int { changed.count }

    // MARK: Writing

    /// Writes all that is pending, or nothing of it: after an error the file has to be opened anew.
    func commit() throws(DatabaseError) {
        guard isInTransaction else {
            idleCommits += 1
            return
        }
        idleCommits = 0
        // In the order of their keys, as the file has them.
        changed.sort { $0.key < $1.key }
        try writer.write(changed.map(\.entry))
        for (_, entry) in changed { (entry.isNew, entry.isChanged) = (false, false) }
        if let last = changed.last { newest = max(newest, last.key) }
        for entry in journals.values where entry.isChanged {
            for (key, sums) in entry.sums { try database.add(sums, key, journal: entry.key) }
            entry.sums = [:]
            entry.isChanged = false
            try database.run(
                "UPDATE journals SET frames = ?, nodes = ? WHERE key = ?",
                [.integer(Int64(entry.frames)), .text(entry.nodes.joined(separator: " ")), .integer(entry.key)])
        }
        try database.run("COMMIT")
        isInTransaction = false
        changed = []
        keepUnfinished()
    }

    private func keepUnfinished() {
        let unfinished = rows.filter { !$0.value.row.state.isFinal }
        rows.removeAll(keepingCapacity: true)
        if unfinished.count <= DayFile.keptRows { for (id, entry) in unfinished { rows[id] = entry } }
    }

    /// A recipient complained. Only one node gets the report, so it is not counted under a journal.
    func complained(_ message: MessageID, _ address: String, provider: (String) -> String) throws(DatabaseError) {
        try commit()
        // What is changed here is not changed there.
        rows = [:]
        var recipient: UInt32 = 0
        while let row = try row(message, recipient) {
            recipient += 1
            guard row.address == address, !row.isComplaint else { continue }
            try database.transaction { () throws(DatabaseError) in
                for place in 0..<RowKey.places {
                    try database.run(
                        "UPDATE mail SET is_complaint = 1 WHERE key = ? AND id = ?",
                        [.integer(RowKey(message, row.recipient, place: place).value), .blob(message.ulid.bytes)])
                }
                try database.run(
                    """
                    INSERT INTO complaints VALUES (?, ?, ?, ?, 1)
                    ON CONFLICT (hour, provider, upstream, user) DO UPDATE SET count = count + 1
                    """,
                    [
                        .integer(Int64(row.hour)), .text(provider(row.domain)), .text(row.upstream), .text(row.user),
                    ])
            }
            return
        }
    }
}

extension MailRow {
    var hour: Int { Int(accepted.milliseconds / 3_600_000) }
}
