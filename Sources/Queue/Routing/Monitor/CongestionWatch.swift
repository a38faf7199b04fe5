package import Primitives

/// An upstream's queue and connections on this node, at one moment.
package struct QueueSample {
    /// The jobs that a connection could take now, and those together with the jobs that wait for a limit.
    package var readyJobCount = 0
    package var waitingJobCount = 0
    package var connections = 0
    /// How long each stalled connection has waited.
    package var stallDurations: [Duration] = []

    package init() {}
}

/// How fast an upstream is, and whether mail waits because of that.
///
/// A connection has *stalled* if it has waited far longer for a reply than is usual at its upstream. An upstream is *congested* if
/// jobs wait because it has lost capacity. A backlog at a healthy upstream does not count as congestion.
package struct CongestionWatch: Sendable {
    package fileprivate(set) var responseTimes = ResponseTimes()
    package internal(set) var backlog = BacklogWatch()
    package fileprivate(set) var congestedUntil = Instant(nanoseconds: 0)
    /// The longest wait for a reply, if at least half of the connections had stalled at the last review.
    package fileprivate(set) var stalledFor: Duration?
    /// When `stalledFor` was last at least the target delay.
    fileprivate var lastLongStallAt: Instant?
    /// Since when jobs have been waiting without interruption.
    fileprivate var waitingSince: Instant?
    private var transactionDurations = RecentDurations()

    package var medianTransaction: Duration? { transactionDurations.median }

    mutating func endAvoidance() { congestedUntil = Instant(nanoseconds: 0) }

    mutating func recordTransaction(
        after total: Duration, response: Duration?, isConnectionUsable: Bool, at now: Instant
    ) {
        if let response { responseTimes.add(response, at: now) }
        if isConnectionUsable { stalledFor = nil }
        transactionDurations.record(total, at: now)
        backlog.finishedTransactionCount += 1
    }
}

extension UpstreamMonitor {
    /// Jobs leave an impaired upstream after waiting for `maximumWaitWhenCongested`. New jobs then avoid it for
    /// `congestionAvoidancePeriod`.
    private var maximumWaitWhenCongested: Duration { targetDelay / 5 }
    private static let congestionAvoidancePeriod = Duration.seconds(5)

    /// The age at which mail must leave a stalled connection, for another upstream to deliver it within `targetDelay`.
    package var maximumAgeBeforeFailover: Duration { targetDelay - maximumWaitWhenCongested }

    /// The wait for a reply after which a connection counts as stalled.
    package func stallThreshold(of upstream: UpstreamID) -> Duration {
        // A time that makes mail late does not become acceptable by being usual.
        guard let usual = congestion[upstream].responseTimes.baseline, usual < maximumAgeBeforeFailover else {
            return targetDelay / 3
        }
        return min(max(targetDelay / 3, usual * 2), maximumAgeBeforeFailover)
    }

    /// Takes the periodic sample of an upstream's queue. Returns true if the upstream is congested.
    ///
    /// - Parameter peers: The upstreams whose speed is comparable.
    package mutating func updateCongestion(
        _ sample: QueueSample, of upstream: UpstreamID, peers: [UpstreamID], at now: Instant
    )
        -> Bool
    {
        outliers[upstream].expire(at: now)
        congestion[upstream].backlog.sample(
            waiting: sample.waitingJobCount, hasReady: sample.readyJobCount > 0, at: now)
        congestion[upstream].stalledFor =
            sample.stallDurations.count * 2 >= sample.connections ? sample.stallDurations.max() : nil
        if congestion[upstream].stalledFor ?? .zero >= targetDelay { congestion[upstream].lastLongStallAt = now }
        guard !directUpstreams.has(upstream: upstream) else { return false }
        if sample.readyJobCount > 0, sample.connections > 0, sample.stallDurations.count == sample.connections {
            health[upstream].recordAllStalled(open: sample.connections)
        }
        let since = sample.readyJobCount > 0 ? congestion[upstream].waitingSince ?? now : nil
        congestion[upstream].waitingSince = since
        // An authoritative upstream keeps its queue, unless that is there only to be refused, one message at a time.
        guard let since, !authoritativeUpstreams.has(upstream: upstream) || health[upstream].isRefusing else {
            return false
        }
        let lastAnswer = health[upstream].lastTransactionReplyAt ?? since
        let isHanging =
            !sample.stallDurations.isEmpty && now - lastAnswer >= maximumWaitWhenCongested
        let isImpaired =
            isSlow(upstream, among: peers)
            || now - max(since, lastAnswer) >= stallThreshold(of: upstream)
            || congestion[upstream].stalledFor != nil || health[upstream].isRamping
        guard isHanging || isImpaired, now - since >= maximumWaitWhenCongested else { return false }
        congestion[upstream].congestedUntil = now + UpstreamMonitor.congestionAvoidancePeriod
        return true
    }

    /// Whether the upstream's queue has kept moving. The first deliveries after a long stall do not show that.
    package func hasMovedSteadily(_ upstream: UpstreamID, since then: Instant) -> Bool {
        results[upstream].hasDelivered(since: then) && congestion[upstream].lastLongStallAt.map { $0 <= then } ?? true
    }

    package func isCongested(_ upstream: UpstreamID, at now: Instant) -> Bool {
        now < congestion[upstream].congestedUntil
    }

    package func isSlow(_ upstream: UpstreamID, among peers: [UpstreamID]) -> Bool {
        congestion[upstream].responseTimes.isSlow(among: peers.compactMap { congestion[$0].responseTimes.baseline })
    }
}
