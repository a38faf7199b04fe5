internal import EventLoop
internal import Logging
internal import MailHistory
internal import Platform

/// This node's copy of the audit log. Runs `AuditLog` on its own thread.
final class AuditStore: Sendable {
    private let thread = WorkThread("audit")
    private let database: AuditLog
    private let log: LogWriter

    init(path: String, log: LogWriter) {
        database = AuditLog(path: path)
        self.log = log
    }

    deinit { thread.stop() }

    /// Returns nil once the entries are on disk. A failure is also logged.
    @discardableResult
    func add(_ entries: [AuditEntry]) async -> DatabaseError? {
        await thread.run { [database, log] in
            do throws(DatabaseError) {
                try database.add(entries, now: Clock.wall())
                return nil
            } catch {
                log.log("audit-failed", .error, [.init("reason", error.description)])
                return error
            }
        }
    }

    func find(_ query: AuditLog.Query) async -> Result<[AuditEntry], DatabaseError> {
        await thread.run { [database] in Result { () throws(DatabaseError) in try database.find(query) } }
    }
}
