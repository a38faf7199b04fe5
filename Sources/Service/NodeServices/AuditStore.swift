package import Logging
package import MailHistory
internal import Primitives
package import SQLiteDatabase
package import Store

/// This node's copy of the audit log.
package struct AuditStore: Sendable {
    private let store: Store
    private let log: LogWriter

    package init(_ store: Store, log: LogWriter) { (self.store, self.log) = (store, log) }

    /// Stores the entries. Returns nil once they are on disk, or else the error, which is also logged.
    @discardableResult
    package func add(_ entries: [AuditEntry], _ lists: [AuditedMessages] = []) async -> DatabaseError? {
        do throws(DatabaseError) {
            try await AuditLog(store).add(entries, lists)
            return nil
        } catch {
            log.log("audit-failed", .error, [.init("reason", error.description)])
            return error
        }
    }

    /// Whether a majority of the nodes has stored all entries of this node in time.
    package func awaitMajority(within timeout: Duration) async -> Bool { await store.waitForMajority(within: timeout) }

    package func find(_ query: AuditLog.Query) async -> Result<[AuditEntry], DatabaseError> {
        do { return .success(try await AuditLog(store).find(query)) } catch { return .failure(error) }
    }

    package func messageLists(from key: String, limit: Int) async -> Result<[AuditedMessages], DatabaseError> {
        do { return .success(try await AuditLog(store).messageLists(from: key, limit: limit)) } catch {
            return .failure(error)
        }
    }
}

extension Result where Failure == DatabaseError {
    /// The value, or an error response for an audit log that cannot be read.
    package func unwrapAuditRead() throws(ServiceError) -> Success {
        try mapError { ServiceError("cannot read the audit log: \($0)", .failed) }.get()
    }
}

extension AuditEntry {
    /// The entry with its texts truncated to `maximumTextBytes`; nil if its id is malformed. Use it on decoded entries.
    package var validated: AuditEntry? {
        ULID(text: id).map {
            AuditEntry(
                id: $0, by: by, from: from, node: node, action: action, subject: subject, count: count, reason: reason)
        }
    }
}
