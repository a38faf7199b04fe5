internal import IMAP
internal import Primitives

/// When this node may read one mailbox again.
struct MailboxSchedule {
    /// A few failed logins within minutes can lock an account, and an upstream may send its mail with the same one.
    private static let firstLoginPause = Duration.minutes(15)
    private static let longestLoginPause = Duration.hours(6)

    private var isReading = false
    private var lastReadAt: Instant?
    private var failures = 0
    private var loginRefusal: (error: IMAPError, secret: String, count: Int, until: Instant)?

    /// A single failure can be a passing one.
    var isFailureConfirmed: Bool { failures > 1 || loginRefusal != nil }

    /// Whether the server seems to be down, and not only flaky.
    var isFailureLasting: Bool { failures > 3 || loginRefusal != nil }

    /// A token that was refused once may have been revoked. After that, the fault is not the token's.
    var secretToReplace: String? { loginRefusal.flatMap { $0.count == 1 ? $0.secret : nil } }

    /// Returns whether to read now. A mailbox that has failed is read even without an interval, so that its problem can end.
    mutating func beginIfDue(every interval: Duration?, at now: Instant) -> Bool {
        let retry = failures == 0 ? nil : min(Duration.seconds(2) * failures, .minutes(1))
        guard !isReading else { return false }
        isReading = lastReadAt.map { last in (retry ?? interval).map { now - last >= $0 } ?? false } ?? true
        return isReading
    }

    /// The earlier refusal, while this secret must not be tried again.
    func standingRefusal(of secret: String, at now: Instant) -> IMAPError? {
        loginRefusal.flatMap { $0.secret == secret && now < $0.until ? $0.error : nil }
    }

    mutating func recordRefusal(_ error: IMAPError, of secret: String, at now: Instant) {
        let earlier = loginRefusal?.count ?? 0
        let pause = min(Self.firstLoginPause * (1 << min(earlier, 10)), Self.longestLoginPause)
        loginRefusal = (error, secret, earlier + 1, now + pause)
    }

    mutating func recordResult(hasFailed: Bool) {
        failures = hasFailed ? failures + 1 : 0
        if !hasFailed { loginRefusal = nil }
    }

    mutating func finish(at now: Instant) { (isReading, lastReadAt) = (false, now) }

    mutating func endPause(at now: Instant) {
        lastReadAt = nil
        loginRefusal?.until = now
    }
}
