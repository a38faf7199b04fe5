internal import EventLoop
internal import Glibc
internal import Logging
internal import MailHistory
internal import Platform

/// This node's copy of the audit log. Runs `AuditLog` on its own thread.
final class AuditStore: Sendable {
    let health = DatabaseHealth()
    private let thread = WorkThread("audit")
    private let database: AuditLog
    private let log: LogWriter

    init(path: String, log: LogWriter) {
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
    func add(_ entries: [AuditEntry]) async -> DatabaseError? {
        await thread.run { [database, health, log] in
            let result = health.observe { () throws(DatabaseError) in try database.add(entries, now: Clock.wall()) }
            guard case .failure(let error) = result else { return nil }
            log.log("audit-failed", .error, [.init("reason", error.description)])
            return error
        }
    }

    func find(_ query: AuditLog.Query) async -> Result<[AuditEntry], DatabaseError> {
        await thread.run { [database, health] in health.observe { () throws(DatabaseError) in try database.find(query) }
        }
    }
}
