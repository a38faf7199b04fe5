internal import Primitives

extension Limits {
    /// Rebuilds the limiters. A limit whose key is unchanged keeps its recorded use and its granted share.
    ///
    /// - Parameter upstreams: The previous upstreams in their previous order, followed by any new ones.
    mutating func reconfigure(upstreams: [Upstream], providers: [String: ProviderID], at now: Instant) {
        let before = self
        self = Limits(
            upstreams: upstreams, me: before.me, start: before.start,
            providers: providers.merging(before.providerNumbers) { new, _ in new })
        carryOverExchange(of: before)
        carryOverRecords(of: before)
        for upstream in before.openAt.indices {
            openAt[upstream] = before.openAt[upstream]
            dueAt[upstream] = before.dueAt[upstream]
            dueNext[upstream] = before.dueNext[upstream]
        }
        for scope in scopes.indices {
            guard let same = before.scopes.first(where: { $0.name == scopes[scope].name }) else { continue }
            scopes[scope].usage = same.usage
        }
        // Recreate the pairs that were in use, because they may have transactions in flight.
        for place in before.pairs.indices where before.pairs[place].isMade {
            let provider = ProviderID(number: UInt16(place % Limits.maximumProviders))
            let pair = pair(place / Limits.maximumProviders, provider, at: now)
            pairs[pair].usage = before.pairs[place].usage
        }
        carryOverPaces(of: before, at: now)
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
        // Keep the cached equal shares. Dividing the remaining quota again would give this node more than its equal share.
        for (same, equalShare) in before.dailyEqualShares {
            guard let index = limiterOfKey[before.limiters[same].key],
                limiters[index].total == before.limiters[same].total
            else { continue }
            dailyEqualShares[index] = equalShare
        }
        for index in limiters.indices where limiters[index].kind == .day { countElsewhere(index) }
        review(at: now)
    }

    private mutating func carryOverExchange(of before: Limits) {
        (alive, known, shareMode, peers) = (before.alive, before.known, before.shareMode, before.peers)
        (followed, coordinator, highestTerm) = (before.followed, before.coordinator, before.highestTerm)
        (vacantSince, awaitingUntil) = (before.vacantSince, before.awaitingUntil)
        (counter, published, quorum) = (before.counter, before.published, before.quorum)
    }

    private mutating func carryOverRecords(of before: Limits) {
        (counts, clock, firstSeen) = (before.counts, before.clock, before.firstSeen)
        (warmupStarts, warmupsWritten) = (before.warmupStarts, before.warmupsWritten)
    }

    private mutating func carryOverPaces(of before: Limits, at now: Instant) {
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
