internal import Primitives

/// The SQLite file with the messages accepted on one day (UTC) and their totals. It is deleted as a whole when it expires.
///
/// Changes from several frames are buffered and written in one transaction with the journals' positions, so every frame is
/// counted exactly once, even after a crash.
final class DayFile {
    /// A journal's read position in this file, and its replicas. This is a class because every frame changes it.
    private final class JournalState {
        let key: Int64
        /// The number of the last frame that was read.
        var lastFrameNumber: UInt64
        /// The node that opened the journal, followed by the other replicas.
        var nodes: [String]
        var isChanged = false
        /// Totals that are not written yet.
        var unwrittenSums: [SumKey: OutcomeSums] = [:]

        init(key: Int64, lastFrameNumber: UInt64, nodes: [String]) {
            self.key = key
            self.lastFrameNumber = lastFrameNumber
            self.nodes = nodes
        }
    }

    private struct RowID: Hashable {
        var id: MessageID
        var recipient: UInt32
    }

    private typealias Entry = RowWriter.Entry

    /// The maximum number of unfinished rows that are cached, so that their outcomes need no lookup in the file.
    private static let maximumCachedRows = 4000

    let day: Int
    private let database: Database
    private let selectRowStatement: Database.Statement
    private var writer: RowWriter
    private var noteWriter: NoteWriter
    private var journals: [JournalID: JournalState] = [:]
    /// The journal whose frame is being read.
    private var currentJournal: (id: JournalID, entry: JournalState)?
    /// The highest key in the file.
    private var highestRowKey = Int64.min
    /// Reads and writes share one transaction, because each separate query would lock the file again.
    private var isInTransaction = false
    /// The number of consecutive commits that had no change for this file.
    private(set) var idleCommitCount = 0

    private var cachedRows: [RowID: Entry] = [:]
    /// The rows that are not written yet.
    private var unwrittenRows: [(key: Int64, entry: Entry)] = []

    static func fileName(of day: Int) -> String { "mail-\(MailHistory.date(of: day)).db" }

    /// The file that keeps a day's sums once its messages have expired.
    static func sumsFileName(of day: Int) -> String { "sums-\(MailHistory.date(of: day)).db" }

    init(_ path: String, day: Int, _ classifier: RowClassifier) throws(DatabaseError) {
        self.day = day
        database = try Database(path, .create)
        database.enableLookasideMemory()
        // Data lost in a power failure is read again from the journals. Index writes are scattered over many pages, so an 8 MiB
        // cache keeps them in memory, and the WAL is checkpointed 16 MiB at a time.
        try database.execute(
            """
            PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA secure_delete = ON;
            PRAGMA cache_size = -8192; PRAGMA wal_autocheckpoint = 4000;
            """)
        try database.transaction { [database] () throws(DatabaseError) in
            try DayFile.createTables(in: database, withMessages: true)
        }
        // Inserting a batch of rows saves the pages that it changes in a statement journal, which would otherwise spill to a
        // temporary file at 64 KiB. Set it only now, because an upgrade may sort a whole day's rows for a new index.
        try database.execute("PRAGMA temp_store = MEMORY")
        selectRowStatement = try database.statement("SELECT \(MailRow.columns) FROM mail WHERE key = ?")
        writer = try RowWriter(database)
        noteWriter = try NoteWriter(database, classifier)
        var newest: Int64?
        try database.run("SELECT max(key) FROM mail") { if !$0.isNull(0) { newest = $0.integer(0) } }
        self.highestRowKey = newest ?? .min
    }

    /// Creates the tables and upgrades files from older releases.
    static func createTables(in database: Database, withMessages: Bool) throws(DatabaseError) {
        try database.execute((withMessages ? schema + NoteWriter.schema : sumsSchema) + NoteWriter.sumsSchema)
        guard withMessages, try !database.hasQueueIDHashes() else { return }
        try database.execute(
            """
            ALTER TABLE mail ADD COLUMN queue_hash INTEGER;
            CREATE INDEX by_queue_id ON mail (queue_hash) WHERE \(PartitionedHashGenerator.Column.queueID.partialIndexCondition);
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

    /// `complaint_copies` and `complaint_marks` record complaints. `complaints` and `mail.is_complaint` have those that this node
    /// received while it ran a release up to 0.5.0.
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
            CREATE INDEX IF NOT EXISTS by_other_script ON mail (key) WHERE \(SubjectSearch.hasUnindexedScriptSQL);
            CREATE TABLE IF NOT EXISTS complaint_marks (key INTEGER PRIMARY KEY, journal INTEGER NOT NULL);
            CREATE VIRTUAL TABLE IF NOT EXISTS subjects
                USING fts5 (subject, content = 'mail', content_rowid = 'key', detail = 'none');
            """

    // MARK: Journals

    /// Marks a frame as read and attributes the following changes to its journal. Returns false if it was read before.
    func begin(frame number: UInt64, of id: JournalID, nodes: [String]) throws(DatabaseError) -> Bool {
        try selectJournal(id)
        guard let entry = currentJournal?.entry else { return false }
        guard number > entry.lastFrameNumber else { return false }
        entry.lastFrameNumber = number
        entry.isChanged = true
        if entry.nodes.isEmpty { entry.nodes = nodes }
        return true
    }

    private func beginTransaction() throws(DatabaseError) {
        try database.run("BEGIN IMMEDIATE")
        isInTransaction = true
    }

    private func selectJournal(_ journal: JournalID) throws(DatabaseError) {
        if !isInTransaction { try beginTransaction() }
        if currentJournal?.id != journal { currentJournal = (journal, try journalState(of: journal)) }
    }

    private func journalState(of journal: JournalID) throws(DatabaseError) -> JournalState {
        if let known = journals[journal] { return known }
        let entry = try readJournalState(of: journal)
        journals[journal] = entry
        return entry
    }

    private func readJournalState(of journal: JournalID) throws(DatabaseError) -> JournalState {
        var found: JournalState?
        let id = Database.Value.blob(journal.ulid.bytes)
        try database.run("SELECT key, frames, nodes FROM journals WHERE id = ?", [id]) { row in
            found = JournalState(
                key: row.integer(0), lastFrameNumber: UInt64(row.integer(1)),
                nodes: row.text(2).split(separator: " ").map(String.init))
        }
        if let found { return found }
        try database.run("INSERT INTO journals (id, frames, nodes) VALUES (?, 0, '')", [id])
        return JournalState(key: database.lastInsertedRowID, lastFrameNumber: 0, nodes: [])
    }

    // MARK: Rows

    func row(_ id: MessageID, _ recipient: UInt32) throws(DatabaseError) -> MailRow? {
        if let entry = cachedRows[RowID(id: id, recipient: recipient)] { return entry.row }
        // An index that exceeds 16 bits would find the row of another recipient.
        guard recipient <= UInt16.max, RowKey(id, recipient).value <= highestRowKey else { return nil }
        for place in 0..<RowKey.maximumCollisionProbes {
            var found: MailRow?
            var isOther = false
            selectRowStatement.bind(1, .integer(RowKey(id, recipient, place: place).value))
            try database.run(selectRowStatement) { row in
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

    /// Adds a new row. The caller must have checked with `row` that it does not exist.
    func add(_ row: MailRow) { markChanged(of: cache(row, isNew: true)) }

    /// Changes a row if it exists. `body` returns whether the row must be written.
    func updateRow(_ id: MessageID, _ recipient: UInt32, _ body: (inout MailRow) -> Bool) throws(DatabaseError) {
        var entry = cachedRows[RowID(id: id, recipient: recipient)]
        if entry == nil, let stored = try row(id, recipient) { entry = cache(stored, isNew: false) }
        if let entry, body(&entry.row) { markChanged(of: entry) }
    }

    /// Stores a row from another node, unless this file has a later state of the row. Updates only the totals derived from notes.
    ///
    /// - Parameter complaint: The segment with a complaint about the row.
    func merge(_ copy: MailRow, journal: JournalID, complaint: JournalID?) throws(DatabaseError) {
        try selectJournal(journal)
        if try row(copy.id, copy.recipientIndex) == nil {
            add(copy)
        } else if journal != complaint {
            try updateRow(copy.id, copy.recipientIndex) { row in
                guard (copy.changedAt, copy.tries) >= (row.changedAt, row.tries),
                    copy.state.isFinal || !row.state.isFinal
                        || row.state == .cancelled || row.state == .delivered && copy.changedAt > row.changedAt
                else { return false }
                (row.state, row.upstream, row.changedAt, row.code) = (
                    copy.state, copy.upstream, copy.changedAt, copy.code
                )
                (row.reply, row.tries, row.wasDeferred) = (row.isErased ? "" : copy.reply, copy.tries, copy.wasDeferred)
                return true
            }
        }
        guard let complaint else { return }
        // Commit first, because the row's key is known only once the row is written.
        try commit()
        try selectJournal(complaint)
        for place in 0..<RowKey.maximumCollisionProbes {
            try database.run(
                "INSERT OR REPLACE INTO complaint_marks SELECT key, ? FROM mail WHERE key = ? AND id = ?",
                [
                    .integer(try journalState(of: complaint).key),
                    .integer(RowKey(copy.id, copy.recipientIndex, place: place).value),
                    .blob(copy.id.ulid.bytes),
                ])
        }
    }

    private func cache(_ row: MailRow, isNew: Bool) -> Entry {
        let entry = Entry(row, needsInsert: isNew)
        cachedRows[RowID(id: row.id, recipient: row.recipientIndex)] = entry
        return entry
    }

    private func markChanged(of entry: Entry) {
        entry.journalKey = currentJournal?.entry.key ?? 0
        guard !entry.isChanged else { return }
        entry.isChanged = true
        unwrittenRows.append((RowKey(entry.row.id, entry.row.recipientIndex).value, entry))
    }

    func updateSums(_ key: SumKey, _ change: (inout OutcomeSums) -> Void) {
        guard let journal = currentJournal?.entry else { preconditionFailure("counted before a frame began") }
        change(&journal.unwrittenSums[key, default: OutcomeSums()])
    }

    var pendingRowCount: Int { unwrittenRows.count }

    // MARK: Notes

    func add(_ note: MailNote, on subject: MailNote.RecipientKey) throws(DatabaseError) {
        if !isInTransaction { try beginTransaction() }
        try noteWriter.add(note, on: subject)
    }

    /// Commits and syncs these notes, because unlike frames they are not read again after a power failure.
    func store(_ added: [MailNote.WithRecipientKey]) throws(DatabaseError) {
        try commit()
        try database.execute("PRAGMA synchronous = FULL")
        for (subject, note) in added { try add(note, on: subject) }
        try commit()
        try database.execute("PRAGMA synchronous = NORMAL")
    }

    /// Runs `work`, which calls `merge` with another node's rows, and commits the result.
    func withCopyTransaction(_ work: () throws(DatabaseError) -> Void) throws(DatabaseError) {
        // A trimmed file may already have counted these rows before dropping them, so it takes the other node's totals instead.
        noteWriter.updatesTotals = try !database.flags().contains(.trimmed)
        defer { noteWriter.updatesTotals = true }
        try work()
        try commit()
    }

    // MARK: Writing

    /// Writes all pending changes atomically. After an error the file must be reopened.
    func commit() throws(DatabaseError) {
        guard isInTransaction else {
            idleCommitCount += 1
            return
        }
        idleCommitCount = 0
        // Write the rows in key order, which is their order in the file.
        unwrittenRows.sort { $0.key < $1.key }
        let entries = unwrittenRows.map(\.entry)
        try writer.write(entries)
        try noteWriter.updateTotals(entries)
        for (_, entry) in unwrittenRows { (entry.needsInsert, entry.isChanged) = (false, false) }
        if let last = unwrittenRows.last { highestRowKey = max(highestRowKey, last.key) }
        for entry in journals.values where entry.isChanged {
            for (key, sums) in entry.unwrittenSums { try database.add(sums, key, journal: entry.key) }
            entry.unwrittenSums = [:]
            entry.isChanged = false
            try database.run(
                "UPDATE journals SET frames = ?, nodes = ? WHERE key = ?",
                [
                    .integer(Int64(entry.lastFrameNumber)), .text(entry.nodes.joined(separator: " ")),
                    .integer(entry.key),
                ])
        }
        try database.run("COMMIT")
        isInTransaction = false
        unwrittenRows = []
        evictFinishedRows()
    }

    private func evictFinishedRows() {
        let unfinished = cachedRows.filter { !$0.value.row.state.isFinal }
        cachedRows.removeAll(keepingCapacity: true)
        if unfinished.count <= DayFile.maximumCachedRows { for (id, entry) in unfinished { cachedRows[id] = entry } }
    }

    /// Counts a complaint as 0.5.0 does, in this node's own segment.
    func recordComplaint(_ message: MessageID, _ address: String, provider: (String) -> String) throws(DatabaseError) {
        try commit()
        // Drop the cached rows, which the update below would make stale.
        cachedRows = [:]
        for (key, _, row) in try database.rows(of: MailNote.RecipientKey(message, address)) where !row.isComplaint {
            try database.transaction { () throws(DatabaseError) in
                try database.run("UPDATE mail SET is_complaint = 1 WHERE key = ?", [.integer(key)])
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
    var hour: Int { Int(acceptedAt.milliseconds / 3_600_000) }
}
