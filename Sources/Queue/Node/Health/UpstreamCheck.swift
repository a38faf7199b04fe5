internal import Primitives
package import SMTP

/// What a session without a message has shown about a relay host.
package struct CheckedSession: Sendable {
    package var remote: String
    /// Empty for plaintext.
    package var tls: String
    package var facts: ConnectionFacts
    /// The replies to MAIL, for as many of the senders as the upstream answered.
    package var mailFromReplies: [Reply]

    package init(remote: String, tls: String, facts: ConnectionFacts, mailFromReplies: [Reply]) {
        self.remote = remote
        self.tls = tls
        self.facts = facts
        self.mailFromReplies = mailFromReplies
    }
}

/// When one idle relay host is checked, and what the checks have found. The router never reads it, so a check moves no mail.
struct UpstreamCheck: Sendable {
    struct FailureStreak: Sendable {
        let failure: ConnectionSetupFailure
        let isRefusal: Bool
        let since: Instant
        let count: Int
    }

    private static let initialRetryDelay = Duration.seconds(10)
    /// Providers lock an account after a few failed logins within minutes.
    private static let initialLoginRetryDelay = Duration.minutes(15)
    private static let maximumLoginRetryDelay = Duration.hours(6)
    private static let pauseForNewSenders = Duration.seconds(30)

    /// When a check is due whatever has happened, after a start or a change.
    private var forcedCheckAt: Instant?
    private var lastCheckAt: Instant?
    private var failureStreak: FailureStreak?
    /// When a check or real mail last got as far as MAIL, with the present settings.
    private(set) var lastPassedAt: Instant?
    /// Each sender that has been tried, with the reply if it was rejected.
    private(set) var resultsBySender: [UInt64: (address: Address, rejection: String?)] = [:]

    init(dueAt time: Instant) { forcedCheckAt = time }

    /// A single failure to connect can be a passing one.
    var confirmedFailure: FailureStreak? { failureStreak.flatMap { $0.isRefusal || $0.count > 1 ? $0 : nil } }

    func nextCheckTime(every interval: Duration, hasNewSenders: Bool = false) -> Instant {
        guard forcedCheckAt == nil, let lastCheckAt else { return forcedCheckAt ?? .distantFuture }
        guard let failureStreak else {
            return lastCheckAt + (hasNewSenders ? min(interval, UpstreamCheck.pauseForNewSenders) : interval)
        }
        let factor = 1 << min(failureStreak.count - 1, 10)
        guard failureStreak.failure.stage == .login else {
            return lastCheckAt + min(UpstreamCheck.initialRetryDelay * factor, interval)
        }
        let first = failureStreak.isRefusal ? UpstreamCheck.initialLoginRetryDelay : .minutes(1)
        return lastCheckAt + min(first * factor, UpstreamCheck.maximumLoginRetryDelay)
    }

    mutating func recordSuccess(at now: Instant) {
        postpone(at: now)
        (lastPassedAt, failureStreak) = (now, nil)
    }

    mutating func recordFailure(_ failure: ConnectionSetupFailure, at now: Instant) {
        postpone(at: now)
        failureStreak = FailureStreak(
            failure: failure, isRefusal: failure.isLoginNegotiationFailure || failure.reply?.isPermanent == true,
            since: failureStreak?.since ?? now, count: (failureStreak?.count ?? 0) + 1)
    }

    mutating func postpone(at now: Instant) { (forcedCheckAt, lastCheckAt) = (nil, now) }

    mutating func record(_ sender: FrequentSender, rejection: String?) {
        resultsBySender[sender.fromAddressHash] = (sender.address, rejection)
    }

    mutating func forget(_ sender: FrequentSender) { resultsBySender[sender.fromAddressHash] = nil }

    mutating func forgetSenders() { resultsBySender = [:] }
}
