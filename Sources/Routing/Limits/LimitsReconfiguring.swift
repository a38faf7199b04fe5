internal import Primitives

/// Other limits while the cluster runs.
extension Limits {
    /// What was used up stays so, and what this node was lent it keeps: a limit is known by its name.
    ///
    /// - Parameter upstreams: Those of before in their order, and new ones behind them.
    mutating func reconfigure(upstreams: [Upstream], providers: [String: ProviderID], at now: Instant) {
        let before = self
        self = Limits(
            upstreams: upstreams, me: before.me, start: before.start,
            providers: providers.merging(before.providerNumbers) { new, _ in new })
        goOnWithExchange(of: before)
        goOnWithRecords(of: before)
        for upstream in before.openAt.indices {
            openAt[upstream] = before.openAt[upstream]
            dueAt[upstream] = before.dueAt[upstream]
            dueNext[upstream] = before.dueNext[upstream]
        }
        for scope in scopes.indices {
            guard let same = before.scopes.first(where: { $0.name == scopes[scope].name }) else { continue }
            scopes[scope].usage = same.usage
        }
        // Something may be under way at these.
        for place in before.pairs.indices where before.pairs[place].isMade {
            let provider = ProviderID(number: UInt16(place % Limits.maximumProviders))
            let pair = pair(place / Limits.maximumProviders, provider, at: now)
            pairs[pair].usage = before.pairs[place].usage
        }
        goOnWithPaces(of: before, at: now)
        for index in limiters.indices {
            if let same = before.limiterOfKey[limiters[index].key] { limiters[index].resume(before.limiters[same]) }
            if limiters[index].kind == .day, limiters[index].count.day == nil, let clock {
                beginCount(of: index, day: clock.day)
            }
        }
        for scope in scopes {
            limiters[scope.connections].open = scope.members.reduce(0) { $0 + openAt[$1] }
        }
        planWarmups(at: now)
        // A new equal part of what is left would add to the part that this node has already used.
        for (same, base) in before.dayBases {
            guard let index = limiterOfKey[before.limiters[same].key],
                limiters[index].total == before.limiters[same].total
            else { continue }
            dayBases[index] = base
        }
        review(at: now)
    }

    private mutating func goOnWithExchange(of before: Limits) {
        (alive, known, standing, peers) = (before.alive, before.known, before.standing, before.peers)
        (followed, lender, highestTerm) = (before.followed, before.lender, before.highestTerm)
        (vacantSince, quietUntil) = (before.vacantSince, before.quietUntil)
        (counter, told, quorum) = (before.counter, before.told, before.quorum)
    }

    private mutating func goOnWithRecords(of before: Limits) {
        (counts, clock, firstSeen) = (before.counts, before.clock, before.firstSeen)
        (warmupStarts, warmupsWritten) = (before.warmupStarts, before.warmupsWritten)
    }

    private mutating func goOnWithPaces(of before: Limits, at now: Instant) {
        for (key, pace) in before.paces {
            let name = before.scopes[key.scope].name
            guard let scope = scopes.firstIndex(where: { $0.name == name }) else { continue }
            let same = PaceKey(scope: scope, provider: key.provider)
            begin(same, ceiling: pace.ceiling, peak: pace.peak, at: now)
            paces[same]?.loweredAt = pace.loweredAt
            paces[same]?.raisedAt = pace.raisedAt
        }
    }
}
