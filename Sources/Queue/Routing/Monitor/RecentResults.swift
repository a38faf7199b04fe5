package import Primitives
package import SMTP

/// An upstream's latest results on this node, including failures that were not its fault. They are used to limit failovers and
/// bounces while the upstream accepts nothing, and to describe its failures for `status`.
package struct RecentResults: Sendable {
    /// The failures since the upstream last accepted a message.
    package struct FailureStreak: Sendable {
        package private(set) var failures = 0
        /// Whether the streak was long enough to be reported well before the upstream counted as refusing.
        package private(set) var isGradual = false
        private var reportableSince: Instant?
        package var lastReply: Reply?
        /// Whether that reply says that mail comes too fast.
        var isRateLimited = false
        /// The number of permanent rejections that no other upstream could confirm, and up to `minimumDistinctDomains`
        /// of their domains.
        fileprivate var uncheckedRejectionCount = 0
        fileprivate var rejectedDomains: Set<UInt64> = []
        /// The number of other results since the first of those rejections, such as greylisting.
        fileprivate var otherResultCount = 0
        /// The addresses that the unchecked rejections reported as unknown users.
        var unknownUsers: [Address] = []
        /// The number of deferred first tries, and up to `minimumDistinctDomains` of their domains.
        fileprivate var deferrals = 0
        fileprivate var deferredDomains: Set<UInt64> = []

        mutating func addFailure(at now: Instant) {
            failures += 1
            if failures == RecentResults.minimumFailuresToReport { reportableSince = now }
            if failures == RecentResults.refusingStreakThreshold {
                isGradual = now - (reportableSince ?? now) >= .seconds(8)
            }
        }
    }

    /// After this many failures in a row, an upstream is refusing.
    static let refusingStreakThreshold = 20
    /// A bounce storm begins after `bounceStormStreakThreshold` consecutive unchecked rejections that span
    /// `minimumDistinctDomains` domains.
    private static let bounceStormStreakThreshold = 5
    private static let minimumDistinctDomains = 3
    /// The number of results remembered. A bounce storm also begins if more than half of them are unexplained rejections.
    private static let resultWindowSize = 100
    /// Results are forgotten after this long without any.
    private static let retention = Duration.hours(1)
    /// Thresholds for reporting failures in `status` (`isFailing`). The report ends at most `failureReportPeriod` after
    /// the last failure.
    private static let minimumFailuresToReport = 3
    private static let minimumFailureShareToReport = 0.1
    private static let failureReportPeriod = Duration.minutes(5)
    private static let recentPeriod = Duration.seconds(50)

    package var failureStreak = FailureStreak()
    /// A bit is set for each unexplained rejection. The newest result is the lowest bit.
    private var unexplainedRejectionBits: UInt128 = 0
    private var count = 0
    private var lastResultAt = Instant(nanoseconds: 0)
    private var lastDelivery: Instant?
    /// When a bounce storm last deferred mail.
    package var lastBounceStormDeferralAt: Instant?
    /// When mail may next fail over to the upstream, while it is refusing.
    var nextFailoverAllowedAt = Instant(nanoseconds: 0)
    /// The fraction of transactions whose failure made their mail fail over or be deferred.
    package private(set) var failureRate = FailureRate(halfLife: .seconds(20))
    package private(set) var lastFailure: (reply: String, at: Instant, isLate: Bool)?
    /// The last `minimumDistinctDomains` domains without a known provider that blocked the upstream.
    private var recentDomainBlocks: [(domain: UInt64, at: Instant)] = []

    // MARK: Bounce storms

    /// Records a recipient's result. An unexplained one is a 5xx reply that does not clearly concern the recipient.
    mutating func add(isUnexplained: Bool, at now: Instant) {
        if now - lastResultAt > RecentResults.retention {
            (unexplainedRejectionBits, count) = (0, 0)
            (failureStreak.uncheckedRejectionCount, failureStreak.otherResultCount) = (0, 0)
            failureStreak.rejectedDomains = []
        }
        if !isUnexplained, failureStreak.uncheckedRejectionCount > 0 { failureStreak.otherResultCount += 1 }
        lastResultAt = now
        unexplainedRejectionBits =
            (unexplainedRejectionBits << 1 | (isUnexplained ? 1 : 0)) & (1 << RecentResults.resultWindowSize - 1)
        count = min(count + 1, RecentResults.resultWindowSize)
    }

    /// Records an unexplained rejection that no other upstream could check.
    mutating func recordUncheckedRejection(at domain: UInt64) {
        failureStreak.uncheckedRejectionCount += 1
        if failureStreak.rejectedDomains.count < RecentResults.minimumDistinctDomains {
            failureStreak.rejectedDomains.insert(domain)
        }
    }

    /// Remembers an address that was rejected as unknown, so that its suppression can be withdrawn if a bounce storm follows.
    mutating func recordUnknownUser(_ address: Address) {
        if failureStreak.unknownUsers.count < RecentResults.resultWindowSize {
            failureStreak.unknownUsers.append(address)
        }
    }

    /// Whether the upstream permanently rejects an implausibly large share of mail. Rejected mail is then deferred, not bounced.
    package func isBounceStorm(at now: Instant) -> Bool {
        now - lastResultAt <= RecentResults.retention
            && (isWindowMostlyRejections
                || failureStreak.uncheckedRejectionCount >= RecentResults.bounceStormStreakThreshold
                    && failureStreak.rejectedDomains.count >= RecentResults.minimumDistinctDomains)
    }

    /// False while a storm is only a precaution: a few dead addresses among greylisted mail are a streak too.
    package var rejectsMostMail: Bool {
        isWindowMostlyRejections || failureStreak.uncheckedRejectionCount > failureStreak.otherResultCount
    }

    private var isWindowMostlyRejections: Bool {
        unexplainedRejectionBits.nonzeroBitCount > RecentResults.resultWindowSize / 2
    }

    /// A summary such as `71 of the last 100`.
    package var rejectionSummary: String { "\(unexplainedRejectionBits.nonzeroBitCount) of the last \(count)" }

    // MARK: Transactions

    /// Returns true if this ends a run of deferrals, or of the rejections of a bounce storm.
    mutating func recordDelivery(at now: Instant) -> Bool {
        let longestRun = max(failureStreak.deferrals, failureStreak.uncheckedRejectionCount)
        let wasDeferring = defersEverything || longestRun >= RecentResults.bounceStormStreakThreshold
        lastDelivery = now
        // This delivery ends an outage, so stop reporting the outage's last failure.
        if isRefusing { lastFailure = nil }
        if failureStreak.lastReply != nil || failureStreak.uncheckedRejectionCount > 0 {
            failureStreak = FailureStreak()
        }
        failureRate.add(isFailure: false, at: now)
        return wasDeferring
    }

    /// Baton's own mail shows that the upstream responds, but not that it takes clients' mail.
    mutating func recordDeliveryOfOwnMail(at now: Instant) { lastDelivery = now }

    mutating func recordDeferral(at domain: UInt64) {
        failureStreak.deferrals += 1
        if !defersEverything { failureStreak.deferredDomains.insert(domain) }
    }

    /// Whether a relay host has deferred mail to unrelated domains and accepted none since, so that the fault is its own.
    package var defersEverything: Bool { failureStreak.deferredDomains.count >= RecentResults.minimumDistinctDomains }

    /// Returns true if unrelated domains have recently blocked the upstream.
    mutating func recordBlock(at domain: UInt64, _ now: Instant) -> Bool {
        recentDomainBlocks.removeAll { $0.domain == domain || now - $0.at > RecentResults.failureReportPeriod }
        recentDomainBlocks = recentDomainBlocks.suffix(RecentResults.minimumDistinctDomains - 1) + [(domain, now)]
        return recentDomainBlocks.count == RecentResults.minimumDistinctDomains
    }

    /// Records a failure that made mail move to another upstream, or wait.
    mutating func recordFailure(_ reply: Reply, at now: Instant) {
        failureRate.add(isFailure: true, at: now)
        lastFailure = (String(reply.description.prefix(256)), now, false)
    }

    /// Records the failure of mail that has already counted as delivered.
    mutating func recordLateFailure(_ reply: Reply, at now: Instant) {
        failureRate.convertSuccessToFailure(at: now)
        lastFailure = (String(reply.description.prefix(256)), now, true)
    }

    /// Whether the upstream takes some mail, and refuses the rest as too fast. It is `mutating` to avoid a copy for each delivery.
    mutating func isRateLimiting(at now: Instant) -> Bool {
        failureStreak.isRateLimited && hasDelivered(since: now + (.zero - RecentResults.recentPeriod))
    }

    package func hasDelivered(since then: Instant) -> Bool { lastDelivery.map { $0 > then } ?? false }

    /// Whether any result is recent enough to say how mail fares now.
    package func hasRecentResults(at now: Instant) -> Bool {
        now - lastResultAt < RecentResults.recentPeriod || hasRecentFailure(at: now)
    }

    package func hasRecentFailure(at now: Instant) -> Bool {
        lastFailure.map { now - $0.at < RecentResults.recentPeriod } ?? false
    }

    /// Whether the streak may include mail to this domain.
    func mayDefer(domain: UInt64) -> Bool {
        defersEverything || failureStreak.deferredDomains.isEmpty || failureStreak.deferredDomains.contains(domain)
    }

    /// The last failure, however old, of a streak that no delivery has ended.
    package var unrepairedFailure: (reply: String, at: Instant)? {
        guard let lastFailure, failureStreak.failures >= RecentResults.minimumFailuresToReport else { return nil }
        return (lastFailure.reply, lastFailure.at)
    }

    var isRefusing: Bool { failureStreak.failures >= RecentResults.refusingStreakThreshold }

    package func isFailing(at now: Instant) -> Bool {
        guard let lastFailure, now - lastFailure.at < RecentResults.failureReportPeriod else { return false }
        return failureStreak.failures >= RecentResults.minimumFailuresToReport
            || failureRate.share >= RecentResults.minimumFailureShareToReport
                && failureRate.failures(at: now).rounded() >= Double(RecentResults.minimumFailuresToReport)
    }

    /// Forgets all failures, which ends a storm.
    mutating func forgetFailures() {
        let delivery = lastDelivery
        self = RecentResults()
        lastDelivery = delivery
    }
}
