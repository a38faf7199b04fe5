internal import MailAPI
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
        let waiting = entriesByKey.withLock { $0.removeValue(forKey: key)?.waiters ?? [] }
        for continuation in waiting { continuation.resume(returning: .duplicate(outcome)) }
    }
}
