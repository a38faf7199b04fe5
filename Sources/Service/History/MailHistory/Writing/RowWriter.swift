internal import Primitives

/// Writes rows to the table `mail` of a day's file, within the caller's transaction.
struct RowWriter {
    /// A row in memory. A class, so that the row is changed in place.
    final class Entry {
        var row: MailRow
        /// The key of the journal that last changed the row.
        var journalKey: Int64 = 0
        /// Whether the row has yet to be inserted into the file.
        var needsInsert: Bool
        var isChanged = false

        init(_ row: MailRow, needsInsert: Bool) {
            self.row = row
            self.needsInsert = needsInsert
        }
    }

    /// New rows per statement. SQLite opens every index once per statement, so rows in a batch share that cost.
    static let batchSize = 32
    private static let maximumCachedNames = 50_000

    private static let columns = [
        "key", "id", "journal", "state", "upstream", "delay", "code", "reply", "tries", "was_deferred", "is_complaint",
        "queue_hash", "domain", "local", "sender", "user", "size", "message_id", "message_hash", "subject", "is_report",
    ]

    private let database: Database
    private let insertOne: Database.Statement
    private let insertBatch: Database.Statement
    private let update: Database.Statement
    private let insertName: Database.Statement
    private var messageIDHashes: PartitionedHashGenerator
    private var queueIDHashes: PartitionedHashGenerator
    /// Cache of the table `names`: a text that many rows share is stored once, and the rows have its key.
    private var nameKeyCache: [String: Int64] = [:]

    init(_ database: Database) throws(DatabaseError) {
        self.database = database
        insertOne = try database.statement(RowWriter.insertSQL(rows: 1))
        insertBatch = try database.statement(RowWriter.insertSQL(rows: RowWriter.batchSize))
        update = try database.statement(
            """
            UPDATE mail SET journal = ?3, state = ?4, upstream = ?5, delay = ?6, code = ?7, reply = ?8, tries = ?9,
                was_deferred = ?10, is_complaint = ?11, queue_hash = ?12
            WHERE key = ?1 AND id = ?2
            """)
        insertName = try database.statement("INSERT OR IGNORE INTO names (text) VALUES (?)")
        messageIDHashes = try PartitionedHashGenerator(.messageID, in: database)
        queueIDHashes = try PartitionedHashGenerator(.queueID, in: database)
    }

    private static func insertSQL(rows: Int) -> String {
        let row = "(" + columns.map { _ in "?" }.joined(separator: ", ") + ")"
        return """
            INSERT INTO mail (\(columns.joined(separator: ", ")))
            VALUES \(repeatElement(row, count: rows).joined(separator: ", ")) ON CONFLICT (key) DO NOTHING
            """
    }

    mutating func write(_ entries: [Entry]) throws(DatabaseError) {
        var batch: [Entry] = []
        for entry in entries {
            if entry.row.isErased, entry.row.state.isFinal {
                try delete(entry.row)
            } else if entry.needsInsert {
                batch.append(entry)
            } else {
                try write(entry, with: update)
            }
            guard batch.count == RowWriter.batchSize else { continue }
            try insert(batch)
            batch.removeAll(keepingCapacity: true)
        }
        for entry in batch { try write(entry, with: insertOne) }
        if nameKeyCache.count > RowWriter.maximumCachedNames { nameKeyCache = [:] }
    }

    private mutating func insert(_ batch: [Entry]) throws(DatabaseError) {
        for (index, entry) in batch.enumerated() {
            try bind(entry, to: insertBatch, after: Int32(index * RowWriter.columns.count))
        }
        try database.run(insertBatch)
        let isComplete = database.changedRowCount == batch.count
        for entry in batch {
            let key = RowKey(entry.row.id, entry.row.recipientIndex).value
            if !isComplete, try !containsRow(entry.row.id, at: key) {
                try write(entry, with: insertOne)
            } else {
                try indexSubject(of: entry, at: key)
            }
        }
    }

    private func containsRow(_ id: MessageID, at key: Int64) throws(DatabaseError) -> Bool {
        try database.queryInteger(
            "SELECT count(*) FROM mail WHERE key = ? AND id = ?", [.integer(key), .blob(id.ulid.bytes)]) > 0
    }

    /// Writes one row, trying its possible keys in turn, since another message may occupy the first.
    private mutating func write(_ entry: Entry, with statement: Database.Statement) throws(DatabaseError) {
        try bind(entry, to: statement, after: 0)
        for place in 0..<RowKey.maximumCollisionProbes {
            let key = RowKey(entry.row.id, entry.row.recipientIndex, place: place).value
            statement.bind(1, .integer(key))
            try database.run(statement)
            if database.changedRowCount > 0 { return try indexSubject(of: entry, at: key) }
        }
    }

    private func indexSubject(of entry: Entry, at key: Int64) throws(DatabaseError) {
        guard entry.needsInsert, !entry.row.subject.isEmpty else { return }
        try database.run(
            "INSERT INTO subjects (rowid, subject) VALUES (?, ?)", [.integer(key), .text(entry.row.subject)])
    }

    private func delete(_ row: MailRow) throws(DatabaseError) {
        for place in 0..<RowKey.maximumCollisionProbes {
            try database.run(
                "DELETE FROM mail WHERE key = ? AND id = ?",
                [.integer(RowKey(row.id, row.recipientIndex, place: place).value), .blob(row.id.ulid.bytes)])
        }
    }

    /// Binds the values in the order of `columns`, after `offset` parameters of earlier rows. Updates skip the envelope columns.
    private mutating func bind(
        _ entry: Entry, to statement: Database.Statement, after offset: Int32
    ) throws(DatabaseError) {
        let row = entry.row
        statement.bind(offset + 1, .integer(RowKey(row.id, row.recipientIndex).value))
        statement.bind(offset + 2, .blob(row.id.ulid.bytes))
        statement.bind(offset + 3, .integer(entry.journalKey))
        statement.bind(offset + 4, .integer(Int64(row.state.rawValue)))
        statement.bind(offset + 5, row.upstream.isEmpty ? .null : .integer(try internedKey(of: row.upstream)))
        statement.bind(offset + 6, .integer(row.delay.milliseconds))
        statement.bind(offset + 7, row.code == 0 ? .null : .integer(Int64(row.code)))
        statement.bind(offset + 8, .textOrNull(row.reply))
        statement.bind(offset + 9, .integer(Int64(row.tries)))
        statement.bind(offset + 10, row.wasDeferred ? .integer(1) : .null)
        statement.bind(offset + 11, row.isComplaint ? .integer(1) : .null)
        statement.bind(
            offset + 12,
            row.state == .delivered ? .integer(row.queueID.map { queueIDHashes.nextHash(for: $0) } ?? 0) : .null)
        guard entry.needsInsert else { return }
        statement.bind(offset + 13, .integer(try internedKey(of: row.domain)))
        statement.bind(offset + 14, .text(row.localPart))
        statement.bind(offset + 15, .integer(try internedKey(of: row.sender)))
        statement.bind(offset + 16, row.user.isEmpty ? .null : .integer(try internedKey(of: row.user)))
        statement.bind(offset + 17, .integer(Int64(row.size)))
        statement.bind(offset + 18, .textOrNull(row.messageID))
        statement.bind(
            offset + 19, row.messageID.isEmpty ? .null : .integer(messageIDHashes.nextHash(for: row.messageID)))
        statement.bind(offset + 20, .textOrNull(row.subject))
        statement.bind(offset + 21, row.isGeneratedDSN ? .integer(1) : .null)
    }

    private mutating func internedKey(of name: String) throws(DatabaseError) -> Int64 {
        if let known = nameKeyCache[name] { return known }
        // Try the insert first, because most names that are not cached are new.
        insertName.bind(1, .text(name))
        try database.run(insertName)
        let key =
            database.changedRowCount > 0
            ? database.lastInsertedRowID
            : try database.queryInteger("SELECT key FROM names WHERE text = ?", [.text(name)])
        nameKeyCache[name] = key
        return key
    }
}
