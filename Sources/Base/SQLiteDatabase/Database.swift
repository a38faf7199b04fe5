internal import CSQLite
internal import Glibc
internal import Primitives

/// An SQLite error, with its result code and message.
package struct DatabaseError: Error, Hashable, Sendable, CustomStringConvertible {
    package var code: Int32
    package var description: String

    package init(code: Int32, description: String) {
        self.code = code
        self.description = description
    }

    package var isDamaged: Bool { [SQLITE_CORRUPT, SQLITE_NOTADB].contains(code & 0xff) }
    /// Whether the statement was interrupted by the time limit of `limitRunTime(to:)`.
    package var isInterrupted: Bool { code & 0xff == SQLITE_INTERRUPT }

    package static func damaged(_ text: String) -> DatabaseError { .init(code: SQLITE_CORRUPT, description: text) }
    package static func invalid(_ text: String) -> DatabaseError { .init(code: SQLITE_ERROR, description: text) }
}

/// A connection to one SQLite file. It is not thread-safe.
package final class Database {
    package enum Value {
        case null
        case integer(Int64)
        case text(String)
        case blob([UInt8])

        package static func textOrNull(_ text: String) -> Value { text.isEmpty ? .null : .text(text) }
    }

    package struct Row {
        fileprivate let statement: OpaquePointer

        package func isNull(_ column: Int32) -> Bool { sqlite3_column_type(statement, column) == SQLITE_NULL }
        package func integer(_ column: Int32) -> Int64 { sqlite3_column_int64(statement, column) }

        /// The column as text; empty for NULL.
        package func text(_ column: Int32) -> String {
            guard let text = sqlite3_column_text(statement, column) else { return "" }
            let count = Int(sqlite3_column_bytes(statement, column))
            return String(decoding: UnsafeBufferPointer(start: text, count: count), as: UTF8.self)
        }

        package func blob(_ column: Int32) -> [UInt8] {
            guard let bytes = sqlite3_column_blob(statement, column) else { return [] }
            return Array(UnsafeRawBufferPointer(start: bytes, count: Int(sqlite3_column_bytes(statement, column))))
        }
    }

    /// A prepared statement. For a frequent statement, callers keep this value to avoid a lookup by SQL text each time.
    package struct Statement {
        fileprivate let handle: OpaquePointer

        /// Binds a value to a parameter, counted from 1. It stays bound until it is replaced.
        @inline(__always)
        package func bind(_ index: Int32, _ value: Value) {
            switch value {
            case .null: sqlite3_bind_null(handle, index)
            case .integer(let number): sqlite3_bind_int64(handle, index, number)
            case .text(var text): text.withUTF8 { _ = baton_bind_text(handle, index, $0.baseAddress, Int32($0.count)) }
            case .blob(let bytes):
                bytes.withUnsafeBytes { _ = baton_bind_blob(handle, index, $0.baseAddress, Int32($0.count)) }
            }
        }
    }

    package enum Mode { case create, write, read }

    private static let didDisableMemoryStatistics = baton_sqlite_counts_no_memory() == SQLITE_OK

    private let handle: OpaquePointer
    private var statementCache: [String: OpaquePointer] = [:]
    /// The deadline that `limitRunTime(to:)` set. It is allocated, because SQLite's progress handler holds its address.
    private let deadlineNanoseconds = UnsafeMutablePointer<Int64>.allocate(capacity: 1)

    package init(_ path: String, _ mode: Mode) throws(DatabaseError) {
        _ = Database.didDisableMemoryStatistics
        var opened: OpaquePointer?
        let flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX | (mode == .create ? SQLITE_OPEN_CREATE : 0)
        let code = sqlite3_open_v2(path, &opened, flags, nil)
        guard code == SQLITE_OK, let opened else {
            let text = opened.map { String(cString: sqlite3_errmsg($0)) } ?? "out of memory"
            sqlite3_close_v2(opened)
            deadlineNanoseconds.deallocate()
            throw DatabaseError(code: code, description: "\(path): \(text)")
        }
        handle = opened
        sqlite3_busy_timeout(handle, 5000)
        // Use `query_only` instead of opening the file read-only, because SQLite may have to replay a leftover write-ahead log.
        if mode == .read { try run("PRAGMA query_only = 1") }
    }

    deinit {
        for statement in statementCache.values { sqlite3_finalize(statement) }
        sqlite3_close_v2(handle)
        deadlineNanoseconds.deallocate()
    }

    /// Runs several statements that return no rows.
    package func execute(_ script: String) throws(DatabaseError) {
        guard sqlite3_exec(handle, script, nil, nil, nil) == SQLITE_OK else { throw lastError }
    }

    /// Gives the connection a lookaside memory pool, which speeds up repeated statements. Call this before any
    /// statement runs.
    package func enableLookasideMemory() { _ = baton_sqlite_keep_memory(handle, 1200, 100) }

    package func run(_ sql: String, _ values: [Value] = [], row visit: (Row) -> Void = { _ in }) throws(DatabaseError) {
        let prepared = try statement(sql)
        assert(values.count == sqlite3_bind_parameter_count(prepared.handle), "a value for each parameter")
        for index in values.indices { prepared.bind(Int32(index + 1), values[index]) }
        try run(prepared, row: visit)
    }

    /// Prepares a statement, which stays valid for the lifetime of the connection.
    package func statement(_ sql: String) throws(DatabaseError) -> Statement { Statement(handle: try prepare(sql)) }

    package func run(_ prepared: Statement, row visit: (Row) -> Void = { _ in }) throws(DatabaseError) {
        let statement = prepared.handle
        defer { sqlite3_reset(statement) }
        while true {
            switch sqlite3_step(statement) {
            case SQLITE_ROW: visit(Row(statement: statement))
            case SQLITE_DONE: return
            default: throw lastError
            }
        }
    }

    /// Runs `work` in a transaction, and rolls it back on an error. A read transaction sees one snapshot and locks the file once.
    package func transaction<Result>(
        writing: Bool = true, _ work: () throws(DatabaseError) -> Result
    ) throws(DatabaseError) -> Result {
        try run(writing ? "BEGIN IMMEDIATE" : "BEGIN")
        do throws(DatabaseError) {
            let result = try work()
            try run("COMMIT")
            return result
        } catch {
            // Ignore an error here, because SQLite may already have rolled the transaction back.
            sqlite3_exec(handle, "ROLLBACK", nil, nil, nil)
            throw error
        }
    }

    package var changedRowCount: Int { Int(sqlite3_changes(handle)) }
    package var lastInsertedRowID: Int64 { sqlite3_last_insert_rowid(handle) }

    /// Sets a time limit from now. A statement that is running after that fails with `isInterrupted`.
    package func limitRunTime(to time: Duration) {
        deadlineNanoseconds.pointee = Database.monotonicNanoseconds + time.nanoseconds
        sqlite3_progress_handler(
            handle, 10_000, { $0.map { Database.monotonicNanoseconds > $0.load(as: Int64.self) ? 1 : 0 } ?? 0 },
            deadlineNanoseconds)
    }

    private static var monotonicNanoseconds: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }

    private func prepare(_ sql: String) throws(DatabaseError) -> OpaquePointer {
        if let known = statementCache[sql] { return known }
        var statement: OpaquePointer?
        guard sqlite3_prepare_v2(handle, sql, -1, &statement, nil) == SQLITE_OK, let statement else { throw lastError }
        statementCache[sql] = statement
        return statement
    }

    private var lastError: DatabaseError {
        let path = sqlite3_db_filename(handle, nil).map { String(cString: $0) } ?? "the database"
        return DatabaseError(
            code: sqlite3_extended_errcode(handle), description: "\(path): \(String(cString: sqlite3_errmsg(handle)))")
    }
}
