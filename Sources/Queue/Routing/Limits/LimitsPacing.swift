package import Primitives

struct ThrottleKey: Hashable, Sendable {
    var scopeIndex: Int
    /// Nil if the throttling applies to all providers.
    var provider: ProviderID?
}

/// Throttling after a rate-limit reply: the cluster halves its rate, then raises it a little every second (AIMD).
struct RateThrottle: Sendable {
    /// The lowest rate: one recipient in five seconds. Some mail must flow to show that the rate can rise again.
    static let minimumRate = 0.2

    /// A throttle ends this long after its last reduction even without deliveries, which its own debt may prevent.
    private static let lifetime = Duration.minutes(2)

    let limiterIndex: Int
    /// The allowed cluster-wide rate, in recipients per second.
    var allowedRate: Double
    /// The rate at which the upstream started to refuse mail.
    var rateAtRefusal: Double
    var loweredAt: Instant
    var raisedAt: Instant

    var end: Instant { loweredAt + RateThrottle.lifetime }

    /// Whether the throttling can end. The rate takes half a minute to return to `peak`, and another half to reach 150%
    /// of it.
    var hasRecovered: Bool { allowedRate >= rateAtRefusal * 1.5 }

    mutating func lower(from used: Double, at now: Instant) {
        rateAtRefusal = max(min(used, allowedRate), RateThrottle.minimumRate)
        allowedRate = max(RateThrottle.minimumRate, min(allowedRate, max(used, RateThrottle.minimumRate)) / 2)
        loweredAt = now
        raisedAt = now
    }

    mutating func raise(at now: Instant) {
        let since = min((now - raisedAt).inSeconds, 30)
        guard since > 0 else { return }
        allowedRate += since * max(rateAtRefusal / 60, RateThrottle.minimumRate / 4)
        raisedAt = now
    }
}

extension Limits {
    private static let maximumThrottles = 512
    /// The shortest time between two reductions, so that simultaneous rate-limit replies count once, and the last reduction has
    /// time to reach the other nodes.
    private static let reductionInterval = Duration.milliseconds(1500)

    /// Halves the cluster's rate after a rate-limit reply. A nil provider throttles all of the upstream's mail.
    package mutating func recordRateLimitReply(upstream: UpstreamID, provider: ProviderID?, at now: Instant) {
        var key = ThrottleKey(scopeIndex: scopeIndexByUpstream[upstream], provider: provider)
        if throttles[key] == nil, throttles.count >= Limits.maximumThrottles { key.provider = nil }
        guard var pace = throttles[key] else {
            // The other nodes' rates are not known yet, so assume that each sends as much as this node.
            let used: Double
            if let provider = key.provider {
                let pair = findOrCreatePair(upstream, provider, at: now)
                used =
                    upstreamProviderPairs[pair].rateMeter.burstAwareRate(at: now) * Double(max(1, liveNodeNames.count))
            } else {
                used = scopes[key.scopeIndex].rateMeter.burstAwareRate(at: now) * Double(max(1, liveNodeNames.count))
            }
            beginThrottle(
                key, ceiling: max(RateThrottle.minimumRate, used / 2), peak: max(RateThrottle.minimumRate, used),
                at: now)
            return
        }
        guard now - pace.loweredAt >= Limits.reductionInterval else { return }
        pace.lower(from: clusterUse(of: pace.limiterIndex, at: now), at: now)
        throttles[key] = pace
        limiters[pace.limiterIndex].limit = pace.allowedRate
        applyShare(pace.limiterIndex, at: now)
    }

    package mutating func recordSuccess(upstream: UpstreamID, provider: ProviderID, at now: Instant) {
        guard !throttles.isEmpty else { return }
        raiseThrottledRate(ThrottleKey(scopeIndex: scopeIndexByUpstream[upstream], provider: nil), at: now)
        raiseThrottledRate(ThrottleKey(scopeIndex: scopeIndexByUpstream[upstream], provider: provider), at: now)
    }

    private mutating func raiseThrottledRate(_ key: ThrottleKey, at now: Instant) {
        guard var pace = throttles[key], now - pace.raisedAt >= .milliseconds(250) else { return }
        pace.raise(at: now)
        if pace.hasRecovered { return endThrottle(key, at: now) }
        throttles[key] = pace
        limiters[pace.limiterIndex].limit = pace.allowedRate
        applyShare(pace.limiterIndex, at: now)
    }

    mutating func beginThrottle(_ key: ThrottleKey, ceiling: Double, peak: Double, at now: Instant) {
        let scope = scopes[key.scopeIndex]
        let owner = key.provider.map { "\(scope.name)@\(name(of: $0))" } ?? scope.name
        let limiter = findOrCreateLimiter("\(owner) pace", .rate, .recipients, period: .seconds(1), limit: ceiling)
        limiters[limiter].limit = ceiling
        limiters[limiter].isThrottle = true
        throttles[key] = RateThrottle(
            limiterIndex: limiter, allowedRate: ceiling, rateAtRefusal: peak, loweredAt: now, raisedAt: now)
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
        let sorted = throttles.sorted {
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
        guard var pace = throttles[key] else {
            guard throttles.count < Limits.maximumThrottles else { return }
            return beginThrottle(key, ceiling: ceiling, peak: max(ceiling, Double(entry.rateAtRefusal) / 1000), at: now)
        }
        guard ceiling < pace.allowedRate else { return }
        pace.allowedRate = ceiling
        pace.rateAtRefusal = max(ceiling, Double(entry.rateAtRefusal) / 1000)
        pace.loweredAt = now
        pace.raisedAt = now
        throttles[key] = pace
        limiters[pace.limiterIndex].limit = ceiling
        applyShare(pace.limiterIndex, at: now)
    }
}
