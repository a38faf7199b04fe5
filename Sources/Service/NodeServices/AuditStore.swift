internal import EventLoop
internal import Glibc
package import Logging
package import MailHistory
internal import Platform
internal import Primitives
package import SQLiteDatabase

/// This node's copy of the audit log. Runs `AuditLog` on its own thread.
package final class AuditStore: Sendable {
    package let health = DatabaseHealth()
    private let thread = WorkThread("audit")
    private let database: AuditLog
    private let log: LogWriter

    package init(path: String, log: LogWriter) {
        database = AuditLog(path: path)
        self.log = log
        // Reveals a damaged file at start-up, before an operator's action needs it.
        thread.begin { [database, health] in
            guard access(path, F_OK) == 0 else { return }
            _ = health.observe { () throws(DatabaseError) in try database.find(AuditLog.Query()) }
        }
    }

    deinit { thread.stop() }

    /// Returns nil once the entries are on disk. A failure is also logged.
    @discardableResult
    package func add(_ entries: [AuditEntry], _ lists: [AuditedMessages] = []) async -> DatabaseError? {
        await thread.run { [database, health, log] in
            let result = health.observe { () throws(DatabaseError) in
                try database.add(entries, lists, now: Clock.agreedWall() ?? .epoch)
            }
            guard case .failure(let error) = result else { return nil }
            log.log("audit-failed", .error, [.init("reason", error.description)])
            return error
        }
    }

    package func find(_ query: AuditLog.Query) async -> Result<[AuditEntry], DatabaseError> {
        await read { log throws(DatabaseError) in try log.find(query) }
    }

    package func listKeys(after key: String) async -> Result<[String], DatabaseError> {
        await read { log throws(DatabaseError) in try log.listKeys(after: key) }
    }

    package func lists(from key: String, limit: Int) async -> Result<[AuditedMessages], DatabaseError> {
        await read { log throws(DatabaseError) in try log.lists(from: key, limit: limit) }
    }

    /// A failure also appears in `baton status`.
    private func read<Value: Sendable>(
        _ work: @escaping @Sendable (AuditLog) throws(DatabaseError) -> Value
    ) async -> Result<Value, DatabaseError> {
        await thread.run { [database, health] in health.observe { () throws(DatabaseError) in try work(database) } }
    }
}

extension Result where Failure == DatabaseError {
    /// The value, or an error response for an audit log that cannot be read.
    package func fromAudit() throws(ServiceError) -> Success {
        try mapError { ServiceError("cannot read the audit log: \($0)", .failed) }.get()
    }
}

extension AuditEntry {
    /// A decoded entry with its texts cut to length; nil if its id is malformed.
    package var validated: AuditEntry? {
        ULID(text: id).map {
            AuditEntry(
                id: $0, by: by, from: from, node: node, action: action, subject: subject, count: count, reason: reason)
        }
    }
}
