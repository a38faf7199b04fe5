internal import Glibc
internal import Platform
internal import Primitives
internal import Synchronization

/// A day's file: `mail-DATE.db` with messages and totals, or `sums-DATE.db` with totals only.
struct HistoryFile: Sendable {
    /// Flags stored in SQLite's `user_version`, which is transactional.
    struct Flags: OptionSet {
        var rawValue: Int64

        /// The file must be rewritten, because erased data may remain in its full-text index or its free pages.
        static let needsRewrite = Flags(rawValue: 1)
        /// Finished messages were dropped to save space.
        static let trimmed = Flags(rawValue: 2)
    }

    var day: Int
    var name: String
    var path: String
    var hasMessages: Bool

    init(day: Int, hasMessages: Bool, in directory: String) {
        self.day = day
        self.hasMessages = hasMessages
        name = hasMessages ? DayFile.fileName(of: day) : DayFile.sumsFileName(of: day)
        path = "\(directory)/\(name)"
    }

    init?(name: String, in directory: String) {
        let hasMessages = name.hasPrefix("mail-")
        guard name.hasSuffix(".db"), hasMessages || name.hasPrefix("sums-"),
            let time = WallTime(rfc3339: "\(name.dropFirst(5).dropLast(3))T00:00:00.000Z")
        else { return nil }
        self.init(day: RowKey.day(of: time), hasMessages: hasMessages, in: directory)
    }

    var exists: Bool { access(path, F_OK) == 0 }
    var size: UInt64 { fileStats.reduce(0) { $0 + UInt64($1.st_size) } }

    /// The sizes and modification times of the file and its WAL, which change whenever the content does.
    var changeStamp: String {
        fileStats.map { "\($0.st_size):\($0.st_mtim.tv_sec).\($0.st_mtim.tv_nsec)" }.joined(separator: " ")
    }

    /// The status of the file and its WAL. An empty WAL is ignored, because readers create one.
    private var fileStats: [stat] {
        ["", "-wal"].compactMap { suffix in
            var status = stat()
            return stat(path + suffix, &status) == 0 && status.st_size > 0 ? status : nil
        }
    }

    static func remove(_ path: String) throws(DatabaseError) {
        for suffix in ["-wal", "-shm", "-journal", ""] where unlink(path + suffix) != 0 && errno != ENOENT {
            throw DatabaseError(systemCallOn: path + suffix)
        }
    }
}

extension DatabaseError {
    private static let sqliteIOError: Int32 = 10

    /// Describes the failure of a system call, using `errno`.
    init(systemCallOn path: String) {
        self.init(code: DatabaseError.sqliteIOError, description: "\(path): \(String(cString: strerror(errno)))")
    }

    /// Runs a file operation and converts its error to a `DatabaseError`.
    package static func wrapping<Value>(_ work: () throws -> Value) throws(DatabaseError) -> Value {
        do {
            return try work()
        } catch {
            throw error as? DatabaseError ?? DatabaseError(code: sqliteIOError, description: "\(error)")
        }
    }

    package static func unavailable(_ reason: String) -> DatabaseError {
        let sqliteError: Int32 = 1
        return DatabaseError(code: sqliteError, description: reason)
    }
}

extension Database {
    /// Runs a query and returns the first column of its last row, or 0 if there are no rows.
    func queryInteger(_ sql: String, _ values: [Value] = []) throws(DatabaseError) -> Int64 {
        var value: Int64 = 0
        try run(sql, values) { value = $0.integer(0) }
        return value
    }

    /// Whether a table or index exists. Files from older releases lack the newer ones.
    func has(table: String, in schema: String = "main") throws(DatabaseError) -> Bool {
        try queryInteger("SELECT count(*) FROM \(schema).sqlite_master WHERE name = ?", [.text(table)]) > 0
    }

    func hasQueueIDHashes(in schema: String = "main") throws(DatabaseError) -> Bool {
        try has(table: "by_queue_id", in: schema)
    }

    func flags(in schema: String = "main") throws(DatabaseError) -> HistoryFile.Flags {
        HistoryFile.Flags(rawValue: try queryInteger("PRAGMA \(schema).user_version"))
    }

    func add(flags added: HistoryFile.Flags) throws(DatabaseError) {
        try execute("PRAGMA main.user_version = \(try flags().union(added).rawValue)")
    }
}

extension MailHistory {
    package func fileNames() throws(DatabaseError) -> [String] {
        try DatabaseError.wrapping { try directoryEntries(directory) }
    }

    func databaseFileNames() throws(DatabaseError) -> [String] {
        try DatabaseError.wrapping { try databaseNames.current() }
    }

    /// One file per day, newest first.
    func files() throws(DatabaseError) -> [HistoryFile] {
        let all = try databaseFileNames().compactMap { HistoryFile(name: $0, in: directory) }
        return Dictionary(all.map { ($0.day, $0) }) { $0.hasMessages ? $1 : $0 }.values.sorted { $0.day > $1.day }
    }

    /// The day's file. If a crash during expiry left both a mail and a totals file, returns the totals file, which is complete.
    func file(of day: Int) -> HistoryFile? {
        [false, true].map { HistoryFile(day: day, hasMessages: $0, in: directory) }.first(where: \.exists)
    }

    /// Runs `work` on a day's file, read-only. Returns nil if the file is missing or damaged.
    func read<Value: Sendable>(
        _ day: Int, _ work: (HistoryFile, Database) throws(DatabaseError) -> Value
    ) throws(DatabaseError) -> Value? {
        try fileLock.reading { () throws(DatabaseError) -> Value? in try readWithoutLock(day, .read, work) }
    }

    /// Runs `work`, which may replace or delete files, while no query has a file open.
    func withExclusiveFileAccess(_ work: () throws(DatabaseError) -> Void) throws(DatabaseError) {
        try fileLock.writing { () throws(DatabaseError) in
            noteReader.withLock { $0.close() }
            try work()
        }
    }

    /// Like `read`, but without the lock. Only the writer's thread may call it.
    func readWithoutLock<Value>(
        _ day: Int, _ mode: Database.Mode, _ work: (HistoryFile, Database) throws(DatabaseError) -> Value
    ) throws(DatabaseError) -> Value? {
        guard let file = file(of: day) else { return nil }
        return try runRecordingDamage(file) { () throws(DatabaseError) -> Value? in
            let database = try Database(file.path, mode)
            // The tables are missing while the writer is still creating the file.
            guard try database.has(table: file.hasMessages ? "subjects" : "complaints") else { return nil }
            return try work(file, database)
        }
    }

    /// Runs `work`. If the file is damaged, marks it for `quarantine` and returns nil instead of throwing.
    func runRecordingDamage<Value>(
        _ file: HistoryFile, _ work: () throws(DatabaseError) -> Value?
    ) throws(DatabaseError) -> Value? {
        guard !damagedFileNames.withLock({ $0.contains(file.name) }) else { return nil }
        do throws(DatabaseError) {
            return try work()
        } catch {
            guard error.isDamaged else { throw error }
            damagedFileNames.withLock { _ = $0.insert(file.name) }
            return nil
        }
    }

    // MARK: Rewriting

    enum KeptRows { case all, unfinished, none }

    /// Rows that later frames may change: waiting, deferred, held, and cancelled ones, which can be restored.
    static let changeableRowsSQL = "state IN (0, 2, 3, 7)"

    /// Rebuilds a file with only its totals and the given rows, so no deleted data remains. Returns false if it is damaged.
    @discardableResult
    func rewrite(_ file: HistoryFile, keeping rows: KeptRows) throws(DatabaseError) -> Bool {
        let target = HistoryFile(day: file.day, hasMessages: rows != .none, in: directory)
        let part = target.path + ".part"
        try HistoryFile.remove(part)
        let result = Result { () throws(DatabaseError) in
            try runRecordingDamage(file) { () throws(DatabaseError) -> Bool? in
                try MailHistory.copy(file, to: part, keeping: rows)
                try withExclusiveFileAccess { () throws(DatabaseError) in try replace(file, by: part, as: target) }
                return true
            }
        }
        try HistoryFile.remove(part)
        return try result.get() ?? false
    }

    private static func copy(_ file: HistoryFile, to path: String, keeping rows: KeptRows) throws(DatabaseError) {
        let database = try Database(path, .create)
        try database.execute("PRAGMA journal_mode = OFF; PRAGMA synchronous = FULL; PRAGMA cache_size = -8192;")
        try database.transaction { () throws(DatabaseError) in
            try DayFile.createTables(in: database, withMessages: rows != .none)
        }
        try database.run("ATTACH ? AS old", [.text(file.path)])
        try database.transaction { () throws(DatabaseError) in
            let tables =
                ["journals", "sums", "complaints", "complaint_copies", "note_sums"]
                + (rows == .none ? [] : ["complaint_marks"])
            for table in tables where try database.has(table: table, in: "old") {
                try database.run("INSERT INTO main.\(table) SELECT * FROM old.\(table)")
            }
            guard rows != .none else { return }
            let used = ["domain", "sender", "user", "upstream"].map { "SELECT \($0) FROM main.mail" }
            let columns = try database.hasQueueIDHashes(in: "old") ? "*" : "*, NULL"
            try database.execute(
                """
                INSERT INTO main.mail SELECT \(columns) FROM old.mail NOT INDEXED WHERE \(rows == .all ? "1" : changeableRowsSQL);
                INSERT INTO main.names SELECT * FROM old.names WHERE key IN (\(used.joined(separator: " UNION ")));
                INSERT INTO main.subjects (rowid, subject) SELECT key, subject FROM main.mail WHERE subject IS NOT NULL;
                """)
            if try database.has(table: "notes", in: "old") {
                try database.execute(
                    """
                    INSERT INTO main.noted SELECT * FROM old.noted WHERE row IN (SELECT key FROM main.mail);
                    INSERT INTO main.notes SELECT * FROM old.notes
                    WHERE \(rows == .all ? "1" : "message IN (SELECT id FROM main.mail)");
                    """)
            }
            if try database.has(table: "uncertain", in: "old") {
                try database.execute(
                    "INSERT INTO main.uncertain SELECT * FROM old.uncertain WHERE row IN (SELECT key FROM main.mail)")
            }
            if try database.flags(in: "old").contains(.trimmed) || rows == .unfinished {
                try database.add(flags: .trimmed)
            }
        }
        try database.execute("DETACH old; PRAGMA journal_mode = \(rows == .none ? "DELETE" : "WAL");")
    }

    private func replace(_ file: HistoryFile, by part: String, as target: HistoryFile) throws(DatabaseError) {
        if target.path == file.path {
            // Checkpoint first: the old WAL must not be applied to the new file, and a crash before the rename must not lose it.
            try Database(file.path, .write).execute("PRAGMA wal_checkpoint(TRUNCATE);")
            for suffix in ["-wal", "-shm"] { try HistoryFile.remove(file.path + suffix) }
        }
        guard rename(part, target.path) == 0 else { throw DatabaseError(systemCallOn: target.path) }
        try DatabaseError.wrapping { try synchronizeDirectory(directory) }
        if target.path != file.path { try HistoryFile.remove(file.path) }
    }

    /// Deletes what a crash during `rewrite` left behind.
    func removeRewriteLeftovers() throws(DatabaseError) {
        for name in try fileNames() where name.hasSuffix(".db.part") { try HistoryFile.remove("\(directory)/\(name)") }
        for file in try files() where !file.hasMessages {
            let expired = HistoryFile(day: file.day, hasMessages: true, in: directory)
            guard expired.exists else { continue }
            try withExclusiveFileAccess { () throws(DatabaseError) in try HistoryFile.remove(expired.path) }
        }
    }
}
