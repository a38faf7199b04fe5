internal import EventLoop
package import Logging
package import MailHistory
internal import Primitives
package import SQLiteDatabase
package import Store

/// This node's copy of the audit log: in its store, or in `audit.db` before cluster version 3.
package final class AuditStore: Sendable {
    package let legacyFile: LegacyFile<AuditFile>
    private let log: LogWriter

    package init(path: String, log: LogWriter, store: @escaping @Sendable () -> Store? = { nil }) {
        legacyFile = LegacyFile(AuditFile(path: path), thread: "audit", replacementStore: store)
        self.log = log
    }

    /// Stores the entries. Returns nil once they are on disk, or else the error, which is also logged.
    @discardableResult
    package func add(_ entries: [AuditEntry], _ lists: [AuditedMessages] = []) async -> DatabaseError? {
        do throws(DatabaseError) {
            let store = try await legacyFile.write { file throws(DatabaseError) in
                try file.add(entries, lists, now: Clock.agreedWall() ?? .epoch)
            }
            try await store.map(AuditLog.init)?.add(entries, lists)
            return nil
        } catch {
            log.log("audit-failed", .error, [.init("reason", error.description)])
            return error
        }
    }

    /// Whether a majority of the nodes has stored all entries of this node in time. Always false before cluster version 3.
    package func awaitMajority(within timeout: Duration) async -> Bool {
        await legacyFile.store?.waitForMajority(within: timeout) ?? false
    }

    package func find(_ query: AuditLog.Query) async -> Result<[AuditEntry], DatabaseError> {
        do throws(DatabaseError) {
            let old = try await legacyFile.read { file throws(DatabaseError) in try file.find(query) } ?? []
            let new = try await legacyFile.store.map(AuditLog.init)?.find(query) ?? []
            return .success(Array(Set(old + new).sorted { $0.id > $1.id }.prefix(query.limit)))
        } catch {
            return .failure(error)
        }
    }

    package func messageLists(from key: String, limit: Int) async -> Result<[AuditedMessages], DatabaseError> {
        do throws(DatabaseError) {
            let old =
                try await legacyFile.read { file throws(DatabaseError) in try file.messageLists(from: key, limit: limit)
                } ?? []
            let new = try await legacyFile.store.map(AuditLog.init)?.messageLists(from: key, limit: limit) ?? []
            return .success(Array(Set(old + new).sorted { $0.key < $1.key }.prefix(limit)))
        } catch {
            return .failure(error)
        }
    }

    /// The keys of the message lists in `audit.db`, which peers fetch before cluster version 3.
    package func messageListKeys(after key: String) async -> Result<[String], DatabaseError> {
        do {
            return .success(
                try await legacyFile.read { file throws(DatabaseError) in try file.messageListKeys(after: key) } ?? [])
        } catch {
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
