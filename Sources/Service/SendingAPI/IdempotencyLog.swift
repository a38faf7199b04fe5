internal import EventLoop
internal import Glibc
package import Logging
package import MailHistory
internal import Platform
package import Primitives

/// The responses to requests with an idempotency key, from this node and its peers. Runs `RequestLog` on its own thread.
///
/// A database failure is logged and treated as a miss, because the journals also recognise a retry for 15 minutes.
package final class IdempotencyLog: Sendable {
    private static let maximumListed = 50_000

    package let health = DatabaseHealth()
    private let thread = WorkThread("requests")
    private let database: RequestLog
    private let log: LogWriter

    package init(path: String, log: LogWriter) {
        database = RequestLog(path: path)
        self.log = log
        // Query once at start-up, to detect a damaged file before a request needs it.
        thread.begin { [database, health] in
            guard access(path, F_OK) == 0 else { return }
            _ = health.observe { () throws(DatabaseError) in try database.find("", now: Clock.wall()) }
        }
    }

    deinit { thread.stop() }

    package func find(_ key: String) async -> RequestLog.Entry? {
        await run { database throws(DatabaseError) in try database.find(key, now: Clock.wall()) } ?? nil
    }

    /// The entries since this time, newest first.
    package func entries(since: WallTime) async -> [RequestLog.Entry] {
        await run { database throws(DatabaseError) in
            try database.entries(since: since, limit: IdempotencyLog.maximumListed)
        } ?? []
    }

    /// - Parameter erasures: Applied to entries from a peer, which may not have applied them yet.
    package func add(_ entries: [RequestLog.Entry], erasures: Erasures? = nil) async {
        await run { database throws(DatabaseError) in
            try erasures?.load()
            let redacted = entries.map { original in
                var entry = original
                entry.answer = erasures?.redactedAnswer(of: entry) ?? entry.answer
                return entry
            }
            try database.add(redacted, now: Clock.agreedWall() ?? .epoch)
        }
    }

    /// Removes an address from the stored responses.
    package func erase(_ address: String) async throws(DatabaseError) {
        let address = address.lowercased()
        // Search for the domain only, because JSON may escape characters of the local part.
        try await redact(containing: "@" + (address.split(atLast: "@")?.after ?? "")) { entry in
            StoredAnswer.erasing(in: entry.answer) { $0.lowercased().contains(bytes: address) }
        }
    }

    /// Removes erased addresses of which only the hash is known. This is slower than `erase`.
    package func apply(_ erasures: Erasures) async throws(DatabaseError) {
        try await redact(containing: "@") { erasures.redactedAnswer(of: $0) }
    }

    /// Redacts the entries one page at a time, so that requests are served in between.
    private func redact(
        containing text: String, _ change: @escaping @Sendable (RequestLog.Entry) -> String?
    ) async throws(DatabaseError) {
        var (next, changed) = (String?.some(""), 0)
        while let name = next {
            let page = try await thread.run { [database, health] in
                health.observe { () throws(DatabaseError) in try database.redact(containing: text, after: name, change)
                }
            }.get()
            (next, changed) = (page.next, changed + page.changed)
        }
        try await thread.run { [database, health, changed] in
            health.observe { () throws(DatabaseError) in try database.scrub(afterChanges: changed > 0) }
        }.get()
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

extension Erasures {
    /// The entry's response with erased addresses removed; nil if it quotes none.
    fileprivate func redactedAnswer(of entry: RequestLog.Entry) -> String? {
        let time = WallTime(milliseconds: entry.at)
        // Most responses need no decoding: without escapes, JSON quotes an address literally.
        guard mayCover(time), entry.answer.contains(bytes: "\\") || isQuoted(in: entry.answer, at: time) else {
            return nil
        }
        return StoredAnswer.erasing(in: entry.answer) { isQuoted(in: $0, at: time) }
    }
}
