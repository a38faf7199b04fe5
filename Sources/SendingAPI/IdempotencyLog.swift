internal import EventLoop
internal import Glibc
package import Logging
package import MailHistory
internal import Platform
package import Primitives

/// The responses to requests with an idempotency key, from this node and its peers. Runs `RequestLog` on its own thread.
///
/// A database failure is logged and otherwise treated as a miss: for 15 minutes the journals recognise a retry as well.
package final class IdempotencyLog: Sendable {
    private static let maximumListed = 50_000

    package let health = DatabaseHealth()
    private let thread = WorkThread("requests")
    private let database: RequestLog
    private let log: LogWriter

    package init(path: String, log: LogWriter) {
        database = RequestLog(path: path)
        self.log = log
        // Reveals a damaged file at start-up, before a request needs it.
        thread.begin { [database, health] in
            guard access(path, F_OK) == 0 else { return }
            _ = health.observe { () throws(DatabaseError) in try database.find("", now: Clock.wall()) }
        }
    }

    deinit { thread.stop() }

    func find(_ key: String) async -> RequestLog.Entry? {
        await run { database throws(DatabaseError) in try database.find(key, now: Clock.wall()) } ?? nil
    }

    /// Newest first.
    package func entries(since: WallTime) async -> [RequestLog.Entry] {
        await run { database throws(DatabaseError) in
            try database.entries(since: since, limit: IdempotencyLog.maximumListed)
        } ?? []
    }

    package func add(_ entries: [RequestLog.Entry]) async {
        await run { database throws(DatabaseError) in try database.add(entries, now: Clock.wall()) }
    }

    /// Removes an address from the stored responses. Returns the failure, if any.
    package func erase(_ address: String) async -> DatabaseError? {
        let address = address.lowercased()
        // JSON may escape characters of the local part.
        let domain = "@" + (address.split(atLast: "@")?.after ?? "")
        return await thread.run { [database, health] in
            let result = health.observe { () throws(DatabaseError) in
                try database.redact(containing: domain) { StoredAnswer.erasing(address, in: $0) }
            }
            if case .failure(let error) = result { return error }
            return nil
        }
    }

    private func run<Value: Sendable>(
        _ work: @escaping @Sendable (RequestLog) throws(DatabaseError) -> Value
    ) async -> Value? {
        await thread.run { [database, health, log] in
            do throws(DatabaseError) {
                return try health.observe { () throws(DatabaseError) in try work(database) }.get()
            } catch {
                log.log("requests-failed", .error, [.init("reason", error.description)])
                return nil
            }
        }
    }
}
