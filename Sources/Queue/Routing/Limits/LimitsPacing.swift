package import Primitives

struct PaceKey: Hashable, Sendable {
    var scope: Int
    /// Nil if the throttling applies to all providers.
    var provider: ProviderID?
}

/// Throttling after a rate-limit reply: the cluster halves its rate, then raises it a little every second (AIMD).
struct Pace: Sendable {
    /// The lowest rate: one recipient in five seconds. Some mail must flow to show that the rate can rise again.
    static let floor = 0.2

    let limiter: Int
    /// The allowed cluster-wide rate, in recipients per second.
    var ceiling: Double
    /// The rate at which the upstream started to refuse mail.
    var peak: Double
    var loweredAt: Instant
    var raisedAt: Instant

    /// Whether the throttling can end. The rate takes half a minute to return to `peak`, and another half to reach 150%
    /// of it.
    var isOver: Bool { ceiling >= peak * 1.5 }

    mutating func lower(from used: Double, at now: Instant) {
        peak = max(min(used, ceiling), Pace.floor)
        ceiling = max(Pace.floor, min(ceiling, max(used, Pace.floor)) / 2)
        loweredAt = now
        raisedAt = now
    }

    mutating func raise(at now: Instant) {
        let since = min((now - raisedAt).inSeconds, 30)
        guard since > 0 else { return }
        ceiling += since * max(peak / 60, Pace.floor / 4)
        raisedAt = now
    }
}

extension Limits {
    private static let maximumPaces = 512
    /// The shortest time between two reductions, so that simultaneous rate-limit replies count once, and the last reduction has
    /// time to reach the other nodes.
    private static let reductionInterval = Duration.milliseconds(1500)

    /// Halves the cluster's rate after a rate-limit reply. A nil provider throttles all of the upstream's mail.
    package mutating func rateLimited(upstream: Int, provider: ProviderID?, at now: Instant) {
        var key = PaceKey(scope: scopeOf[upstream], provider: provider)
        if paces[key] == nil, paces.count >= Limits.maximumPaces { key.provider = nil }
        guard var pace = paces[key] else {
            // The other nodes' rates are not known yet, so assume that each sends as much as this node.
            let used: Double
            if let provider = key.provider {
                let pair = pair(upstream, provider, at: now)
                used = pairs[pair].usage.peak(at: now) * Double(max(1, alive.count))
            } else {
                used = scopes[key.scope].usage.peak(at: now) * Double(max(1, alive.count))
            }
            begin(key, ceiling: max(Pace.floor, used / 2), peak: max(Pace.floor, used), at: now)
            return
        }
        guard now - pace.loweredAt >= Limits.reductionInterval else { return }
        pace.lower(from: clusterUse(of: pace.limiter, at: now), at: now)
        paces[key] = pace
        limiters[pace.limiter].limit = pace.ceiling
        applyShare(pace.limiter, at: now)
    }

    package mutating func succeeded(upstream: Int, provider: ProviderID, at now: Instant) {
        guard !paces.isEmpty else { return }
        raise(PaceKey(scope: scopeOf[upstream], provider: nil), at: now)
        raise(PaceKey(scope: scopeOf[upstream], provider: provider), at: now)
    }

    private mutating func raise(_ key: PaceKey, at now: Instant) {
        guard var pace = paces[key], now - pace.raisedAt >= .milliseconds(250) else { return }
        pace.raise(at: now)
        if pace.isOver { return end(key, at: now) }
        paces[key] = pace
        limiters[pace.limiter].limit = pace.ceiling
        applyShare(pace.limiter, at: now)
    }

    mutating func begin(_ key: PaceKey, ceiling: Double, peak: Double, at now: Instant) {
        let scope = scopes[key.scope]
        let owner = key.provider.map { "\(scope.name)@\(name(of: $0))" } ?? scope.name
        let limiter = limiter("\(owner) pace", .rate, .recipients, period: .seconds(1), limit: ceiling)
        limiters[limiter].limit = ceiling
        limiters[limiter].isPace = true
        paces[key] = Pace(limiter: limiter, ceiling: ceiling, peak: peak, loweredAt: now, raisedAt: now)
        if let provider = key.provider {
            for member in scope.members {
                let index = pair(member, provider, at: now)
                if !pairs[index].limiterIndices.contains(limiter) { pairs[index].limiterIndices.append(limiter) }
            }
        } else if !scope.limiterIndices.contains(limiter) {
            scopes[key.scope].limiterIndices.append(limiter)
        }
        for member in scope.members { markLimited(member) }
        applyShare(limiter, at: now)
    }

    private mutating func end(_ key: PaceKey, at now: Instant) {
        guard let pace = paces.removeValue(forKey: key) else { return }
        scopes[key.scope].limiterIndices.removeAll { $0 == pace.limiter }
        for member in scopes[key.scope].members {
            markLimited(member)
            guard let provider = key.provider else { continue }
            let index = pair(member, provider, at: now)
            pairs[index].limiterIndices.removeAll { $0 == pace.limiter }
        }
    }

    // MARK: Between nodes

    func pacesToPublish() -> LimitsPace {
        var published = LimitsPace()
        let sorted = paces.sorted {
            ($0.key.scope, $0.key.provider?.number ?? .max) < ($1.key.scope, $1.key.provider?.number ?? .max)
        }
        for (key, pace) in sorted.prefix(LimitsPace.maximumEntries) {
            published.entries.append(
                LimitsPace.Entry(
                    scope: scopes[key.scope].name, provider: key.provider.map { name(of: $0) },
                    ceiling: Int(min(pace.ceiling * 1000, 1e12)), peak: Int(min(pace.peak * 1000, 1e12))))
        }
        return published
    }

    /// Adopts the rate reductions that a peer published. Each node raises its rate again based on its own successes.
    mutating func absorb(_ paces: LimitsPace, from node: String, at now: Instant) {
        var peer = peers[node] ?? LimitsPeer(updatedAt: now)
        let before = peer.paces
        peer.paces = [:]
        for entry in paces.entries {
            let name = "\(entry.scope)@\(entry.provider ?? "")"
            peer.paces[name] = entry.ceiling
            guard before[name].map({ entry.ceiling < $0 - $0 / 5 }) ?? true,
                let scope = scopes.firstIndex(where: { $0.name == entry.scope })
            else { continue }
            let provider = entry.provider.flatMap { self.provider(named: $0) }
            guard entry.provider == nil || provider != nil else { continue }
            lower(PaceKey(scope: scope, provider: provider), to: entry, at: now)
        }
        peers[node] = peer
    }

    private mutating func lower(_ key: PaceKey, to entry: LimitsPace.Entry, at now: Instant) {
        let ceiling = max(Pace.floor, Double(entry.ceiling) / 1000)
        guard var pace = paces[key] else {
            guard paces.count < Limits.maximumPaces else { return }
            return begin(key, ceiling: ceiling, peak: max(ceiling, Double(entry.peak) / 1000), at: now)
        }
        guard ceiling < pace.ceiling else { return }
        pace.ceiling = ceiling
        pace.peak = max(ceiling, Double(entry.peak) / 1000)
        pace.loweredAt = now
        pace.raisedAt = now
        paces[key] = pace
        limiters[pace.limiter].limit = ceiling
        applyShare(pace.limiter, at: now)
    }
}
