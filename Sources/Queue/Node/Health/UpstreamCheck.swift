internal import Primitives
package import SMTP

/// What a session without a message has shown about a relay host.
package struct CheckedSession: Sendable {
    package var remote: String
    /// Empty for plaintext.
    package var tls: String
    package var facts: ConnectionFacts
    /// The replies to MAIL, for as many of the senders as the upstream answered.
    package var replies: [Reply]

    package init(remote: String, tls: String, facts: ConnectionFacts, replies: [Reply]) {
        self.remote = remote
        self.tls = tls
        self.facts = facts
        self.replies = replies
    }
}

/// When one idle relay host is checked, and what the checks have found. The router never reads it, so a check moves no mail.
struct UpstreamCheck: Sendable {
    struct Finding: Sendable {
        let failure: UpstreamFailure
        let isRefusal: Bool
        let since: Instant
        let count: Int
    }

    private static let firstRetry = Duration.seconds(10)
    /// Providers lock an account after a few failed logins within minutes.
    private static let firstLoginRetry = Duration.minutes(15)
    private static let longestLoginRetry = Duration.hours(6)
    private static let pauseForNewSenders = Duration.seconds(30)

    /// When a check is due whatever has happened, after a start or a change.
    private var requested: Instant?
    private var last: Instant?
    private var failing: Finding?
    /// When a check or real mail last got as far as MAIL, with the present settings.
    private(set) var passed: Instant?
    /// Each sender that has been tried, with the reply if it was rejected.
    private(set) var senders: [UInt64: (address: Address, rejection: String?)] = [:]

    init(dueAt time: Instant) { requested = time }

    /// A single failure to connect can be a passing one.
    var finding: Finding? { failing.flatMap { $0.isRefusal || $0.count > 1 ? $0 : nil } }

    func next(every interval: Duration, hasNewSenders: Bool = false) -> Instant {
        guard requested == nil, let last else { return requested ?? .distantFuture }
        guard let failing else {
            return last + (hasNewSenders ? min(interval, UpstreamCheck.pauseForNewSenders) : interval)
        }
        let factor = 1 << min(failing.count - 1, 10)
        guard failing.failure.stage == .login else { return last + min(UpstreamCheck.firstRetry * factor, interval) }
        let first = failing.isRefusal ? UpstreamCheck.firstLoginRetry : .minutes(1)
        return last + min(first * factor, UpstreamCheck.longestLoginRetry)
    }

    mutating func pass(at now: Instant) {
        postpone(at: now)
        (passed, failing) = (now, nil)
    }

    mutating func fail(_ failure: UpstreamFailure, at now: Instant) {
        postpone(at: now)
        failing = Finding(
            failure: failure, isRefusal: failure.isLoginNegotiationFailure || failure.reply?.isPermanent == true,
            since: failing?.since ?? now, count: (failing?.count ?? 0) + 1)
    }

    mutating func postpone(at now: Instant) { (requested, last) = (nil, now) }

    mutating func record(_ sender: UsualSender, rejection: String?) {
        senders[sender.key] = (sender.address, rejection)
    }

    mutating func forget(_ sender: UsualSender) { senders[sender.key] = nil }

    mutating func forgetSenders() { senders = [:] }
}
