internal import Glibc
package import Primitives

struct ThrottleKey: Hashable, Sendable {
    var scopeIndex: Int
    /// Nil if the throttling applies to all providers.
    var provider: ProviderID?
}

/// Throttling after a rate-limit reply: the cluster lowers its rate, then raises it a little every second (AIMD).
///
/// The reply may concern one sender, so the rate applies only to the senders that have got one on this node.
struct RateThrottle: Sendable {
    /// The lowest rate: one recipient in 30 seconds. Some mail must flow to show that the rate can rise again.
    static let minimumRate = 1.0 / 30
    /// In recipients per second, every second.
    private static let minimumIncrease = 0.05
    /// A throttle ends this long after its last reduction even without deliveries, which its own debt may prevent.
    private static let lifetime = Duration.minutes(2)
    /// Stray replies, and those that really concern a recipient, seldom come this many in a row, or for this share of the mail.
    private static let repliesToConfirm = 5.0
    private static let significantShare = 0.2
    /// Above the rate that was refused, the rate doubles in this many seconds. To end the throttle there would release a backlog all
    /// at once, at a server that may still have its limit.
    private static let doublingTime = 3.0
    /// Beyond this many senders, the rate applies to all.
    private static let maximumSenders = 1000

    var limiterIndex: Int
    /// The allowed cluster-wide rate, in recipients per second.
    private(set) var allowedRate: Double
    /// The rate at which the upstream started to refuse mail.
    private(set) var rateAtRefusal: Double
    private var loweredAt: Instant
    private(set) var reviewedAt: Instant
    private var raisedAt: Instant
    /// Empty if only a peer has got one.
    private(set) var lastReply = ""
    private(set) var senders: Set<UInt64> = []
    /// The replies beyond their significant share of the mail, until they confirm the throttle.
    private var excessReplies = 0.0
    /// Until then, a delivery lifts the throttle, and the next reply brings it back.
    private var isLifted = false
    /// Whether a reply has named the account's rate. Other wordings also come for reasons that a lower rate does not cure, so only
    /// an unbroken series of them confirms a throttle.
    private var isDeclared = false
    /// The results since the rate was last reviewed.
    private var recent = (accepted: 0.0, refused: 0.0)

    init(limiterIndex: Int, allowedRate: Double, rateAtRefusal: Double, at now: Instant) {
        self.limiterIndex = limiterIndex
        self.allowedRate = allowedRate
        self.rateAtRefusal = rateAtRefusal
        loweredAt = now
        reviewedAt = now
        raisedAt = now
    }

    var end: Instant { loweredAt + RateThrottle.lifetime }

    /// Whether deliveries have outweighed a few replies, or the rate has risen far above `rateAtRefusal`, which takes about a minute.
    var hasRecovered: Bool { isConfirmed ? allowedRate >= rateAtRefusal * 8 : excessReplies <= 0 }

    var isConfirmed: Bool { excessReplies >= Self.repliesToConfirm }

    /// Whether it holds back any mail on this node.
    var isActive: Bool { !senders.isEmpty && !isLifted }

    func concerns(_ sender: UInt64) -> Bool { senders.contains(sender) || senders.count >= Self.maximumSenders }

    func applies(to sender: UInt64) -> Bool { !isLifted && concerns(sender) }

    mutating func recordReply(_ reply: String, to sender: UInt64, namesRate: Bool) {
        if namesRate { isDeclared = true }
        lastReply = String(reply.prefix(256))
        if senders.count < Self.maximumSenders { senders.insert(sender) }
        excessReplies += 1
        isLifted = false
        recent.refused += 1
    }

    /// A peer publishes only confirmed throttles.
    mutating func confirm() {
        excessReplies = max(excessReplies, Self.repliesToConfirm)
        isLifted = false
    }

    mutating func recordSuccess() {
        recent.accepted += 1
        guard !isConfirmed else { return }
        excessReplies = isDeclared ? excessReplies - Self.significantShare / (1 - Self.significantShare) : 0
        isLifted = true
    }

    /// Lowers the rate by the share of mail that was refused, if that is significant: by half at most, and not below the rate that was
    /// accepted meanwhile.
    mutating func review(used: Double, at now: Instant) {
        let share = recent.refused / (recent.accepted + recent.refused)
        let accepted = min(allowedRate, recent.accepted / (now - reviewedAt).inSeconds)
        recent = (0, 0)
        reviewedAt = now
        guard isConfirmed, share >= Self.significantShare else { return }
        let rate = max(min(used, allowedRate), accepted, Self.minimumRate)
        lower(to: max(rate * max(0.5, 1 - share), accepted, Self.minimumRate), from: rate, at: now)
    }

    mutating func lower(to rate: Double, from peak: Double, at now: Instant) {
        allowedRate = rate
        rateAtRefusal = peak
        loweredAt = now
        reviewedAt = now
        raisedAt = now
    }

    mutating func raise(at now: Instant) {
        let since = min((now - raisedAt).inSeconds, 30)
        guard since >= 0.25 else { return }
        if allowedRate < rateAtRefusal * 1.5 {
            allowedRate += since * max(rateAtRefusal / 60, Self.minimumIncrease)
        } else {
            allowedRate *= exp2(since / Self.doublingTime)
        }
        raisedAt = now
    }
}

extension Limits {
    private static let maximumThrottles = 512
    /// The shortest time between two reductions, so that simultaneous rate-limit replies count once, and the last reduction has
    /// time to reach the other nodes.
    private static let reductionInterval = Duration.milliseconds(1500)

    /// Whether a throttle applies to this sender's mail. A nil provider means any.
    package func isThrottled(_ sender: UInt64, upstream: UpstreamID, provider: ProviderID?) -> Bool {
        let scope = scopeIndexByUpstream[upstream]
        guard let provider else {
            return throttles.contains { $0.key.scopeIndex == scope && $0.value.applies(to: sender) }
        }
        return [nil, provider].contains {
            throttles[ThrottleKey(scopeIndex: scope, provider: $0)]?.applies(to: sender) == true
        }
    }

    /// The throttles that hold back mail on this node, the upstream's own first.
    package func activeThrottles(upstream: UpstreamID)
        -> [(provider: ProviderID?, rate: Double, senderCount: Int, reply: String, end: Instant)]
    {
        throttles.filter { $0.key.scopeIndex == scopeIndexByUpstream[upstream] && $0.value.isActive }
            .sorted { $0.key.provider.map { Int($0.number) } ?? -1 < $1.key.provider.map { Int($0.number) } ?? -1 }
            .map { ($0.key.provider, $0.value.allowedRate, $0.value.senders.count, $0.value.lastReply, $0.value.end) }
    }

    package func hasAccountThrottle(upstream: UpstreamID) -> Bool {
        throttles[ThrottleKey(scopeIndex: scopeIndexByUpstream[upstream], provider: nil)]?.isActive == true
    }

    /// Lowers the cluster's rate after a rate-limit reply. A nil provider throttles the mail to all of them.
    package mutating func recordRateLimitReply(
        _ reply: String, namesRate: Bool = false, to sender: UInt64, upstream: UpstreamID, provider: ProviderID?,
        at now: Instant
    ) {
        var key = ThrottleKey(scopeIndex: scopeIndexByUpstream[upstream], provider: provider)
        if throttles[key] == nil, throttles.count >= Limits.maximumThrottles { key.provider = nil }
        if throttles[key] == nil {
            let pair = key.provider.map { findOrCreatePair(upstream, $0, at: now) }
            let meter = pair.map { upstreamProviderPairs[$0].rateMeter } ?? scopes[key.scopeIndex].rateMeter
            // The other nodes' rates are not known yet, so assume that each sends as much as this node.
            let used = max(1, meter.burstAwareRate(at: now) * Double(max(1, liveNodeNames.count)))
            beginThrottle(key, ceiling: used / 2, peak: used, at: now)
        }
        throttles[key]?.recordReply(reply, to: sender, namesRate: namesRate)
        guard let throttle = throttles[key], now - throttle.reviewedAt >= Limits.reductionInterval else { return }
        let used = clusterUse(of: throttle.limiterIndex, at: now)
        throttles[key]?.review(used: used, at: now)
        applyThrottle(key, at: now)
    }

    /// Raises the rates that apply to a delivered message. Returns true if a throttle no longer applies to its sender.
    @discardableResult
    package mutating func recordSuccess(of sender: UInt64, upstream: UpstreamID, provider: ProviderID, at now: Instant)
        -> Bool
    {
        var isReleased = false
        for scope in [nil, provider] {
            let key = ThrottleKey(scopeIndex: scopeIndexByUpstream[upstream], provider: scope)
            guard let before = throttles[key], before.concerns(sender) || before.senders.isEmpty else { continue }
            throttles[key]?.recordSuccess()
            throttles[key]?.raise(at: now)
            if throttles[key]?.hasRecovered == true { endThrottle(key, at: now) } else { applyThrottle(key, at: now) }
            if before.applies(to: sender), throttles[key]?.applies(to: sender) != true { isReleased = true }
        }
        return isReleased
    }

    private mutating func applyThrottle(_ key: ThrottleKey, at now: Instant) {
        guard let throttle = throttles[key], limiters[throttle.limiterIndex].limit != throttle.allowedRate else {
            return
        }
        limiters[throttle.limiterIndex].limit = throttle.allowedRate
        applyShare(throttle.limiterIndex, at: now)
    }

    mutating func beginThrottle(_ key: ThrottleKey, ceiling: Double, peak: Double, at now: Instant) {
        let scope = scopes[key.scopeIndex]
        let owner = key.provider.map { "\(scope.name)@\(name(of: $0))" } ?? scope.name
        let limiter = findOrCreateLimiter("\(owner) pace", .rate, .recipients, period: .seconds(1), limit: ceiling)
        limiters[limiter].limit = ceiling
        limiters[limiter].isThrottle = true
        throttles[key] = RateThrottle(limiterIndex: limiter, allowedRate: ceiling, rateAtRefusal: peak, at: now)
        if let provider = key.provider {
            for member in scope.upstreamIndices {
                let index = findOrCreatePair(member, provider, at: now)
                if !upstreamProviderPairs[index].limiterIndices.contains(limiter) {
                    upstreamProviderPairs[index].limiterIndices.append(limiter)
                }
            }
        } else if !scope.limiterIndices.contains(limiter) {
            scopes[key.scopeIndex].limiterIndices.append(limiter)
        }
        for member in scope.upstreamIndices { markLimited(member) }
        applyShare(limiter, at: now)
    }

    /// Returns true if any has ended.
    package mutating func endExpiredThrottles(at now: Instant) -> Bool {
        let expired = throttles.filter { $0.value.end <= now }
        for key in expired.keys { endThrottle(key, at: now) }
        return !expired.isEmpty
    }

    /// `baton upstreams reset`. A nil provider means all of them.
    package mutating func endThrottles(upstream: UpstreamID, provider: ProviderID?, at now: Instant) {
        for key in throttles.keys where key.scopeIndex == scopeIndexByUpstream[upstream] {
            if provider == nil || key.provider == provider { endThrottle(key, at: now) }
        }
    }

    private mutating func endThrottle(_ key: ThrottleKey, at now: Instant) {
        guard let pace = throttles.removeValue(forKey: key) else { return }
        scopes[key.scopeIndex].limiterIndices.removeAll { $0 == pace.limiterIndex }
        for member in scopes[key.scopeIndex].upstreamIndices {
            markLimited(member)
            guard let provider = key.provider else { continue }
            let index = findOrCreatePair(member, provider, at: now)
            upstreamProviderPairs[index].limiterIndices.removeAll { $0 == pace.limiterIndex }
        }
    }

    // MARK: Between nodes

    func throttlesToPublish() -> LimitsThrottles {
        var published = LimitsThrottles()
        let sorted = throttles.filter(\.value.isConfirmed).sorted {
            ($0.key.scopeIndex, $0.key.provider?.number ?? .max) < ($1.key.scopeIndex, $1.key.provider?.number ?? .max)
        }
        for (key, pace) in sorted.prefix(LimitsThrottles.maximumEntries) {
            published.entries.append(
                LimitsThrottles.Entry(
                    scope: scopes[key.scopeIndex].name, provider: key.provider.map { name(of: $0) },
                    allowedRate: Int(min(pace.allowedRate * 1000, 1e12)),
                    rateAtRefusal: Int(min(pace.rateAtRefusal * 1000, 1e12))))
        }
        return published
    }

    /// Adopts the rate reductions that a peer published. Each node raises its rate again based on its own successes.
    mutating func applyGossip(_ paces: LimitsThrottles, from node: String, at now: Instant) {
        var peer = peers[node] ?? LimitsPeer(updatedAt: now)
        let before = peer.throttledRates
        peer.throttledRates = [:]
        for entry in paces.entries {
            let name = "\(entry.scope)@\(entry.provider ?? "")"
            peer.throttledRates[name] = entry.allowedRate
            guard before[name].map({ entry.allowedRate < $0 - $0 / 5 }) ?? true,
                let scope = scopes.firstIndex(where: { $0.name == entry.scope })
            else { continue }
            let provider = entry.provider.flatMap { self.provider(named: $0) }
            guard entry.provider == nil || provider != nil else { continue }
            lowerThrottledRate(ThrottleKey(scopeIndex: scope, provider: provider), to: entry, at: now)
        }
        peers[node] = peer
    }

    private mutating func lowerThrottledRate(_ key: ThrottleKey, to entry: LimitsThrottles.Entry, at now: Instant) {
        let ceiling = max(RateThrottle.minimumRate, Double(entry.allowedRate) / 1000)
        let peak = max(ceiling, Double(entry.rateAtRefusal) / 1000)
        defer { throttles[key]?.confirm() }
        guard let current = throttles[key]?.allowedRate else {
            if throttles.count < Limits.maximumThrottles { beginThrottle(key, ceiling: ceiling, peak: peak, at: now) }
            return
        }
        guard ceiling < current else { return }
        throttles[key]?.lower(to: ceiling, from: peak, at: now)
        applyThrottle(key, at: now)
    }
}
