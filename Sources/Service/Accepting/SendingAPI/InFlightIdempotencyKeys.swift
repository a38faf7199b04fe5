internal import MailAPI
internal import SMTP
internal import Submission
internal import Synchronization

/// The idempotency keys of requests that are still being processed. A second request with the same key waits for the first
/// one's outcome if its content is the same, and is rejected otherwise.
final class InFlightIdempotencyKeys: Sendable {
    typealias Outcome = Result<[Result<AcceptedMail, RequestError>], RequestError>

    enum Status {
        case first
        /// An identical request was in flight, and ended with this outcome.
        case duplicate(Outcome)
        case conflict
    }

    private struct Entry {
        var digest: String
        var waiters: [CheckedContinuation<Status, Never>] = []
    }

    private let entriesByKey = Mutex<[String: Entry]>([:])

    /// Registers a request. If the result is `.first`, the caller must call `end`.
    func begin(_ key: String, _ digest: String) async -> Status {
        await withCheckedContinuation { continuation in
            let known: Status? = entriesByKey.withLock { keys in
                guard let existing = keys[key] else {
                    keys[key] = Entry(digest: digest)
                    return .first
                }
                guard existing.digest == digest else { return .conflict }
                keys[key]?.waiters.append(continuation)
                return nil
            }
            if let known { continuation.resume(returning: known) }
        }
    }

    func end(_ key: String, _ outcome: Outcome) {
        // A request that was dropped because its client had left says nothing about its retry, which takes its place.
        let isAbandoned = Self.isAbandoned(outcome)
        entriesByKey.withLock { keys in
            if isAbandoned, let latest = keys[key]?.waiters.popLast() { return latest.resume(returning: .first) }
            for waiter in keys.removeValue(forKey: key)?.waiters ?? [] { waiter.resume(returning: .duplicate(outcome)) }
        }
    }

    private static func isAbandoned(_ outcome: Outcome) -> Bool {
        let clientGone = RequestError(Reply.clientGone)
        switch outcome {
        case .failure(let error): return error == clientGone
        case .success(let results): return results.contains { $0.failure == clientGone }
        }
    }
}
