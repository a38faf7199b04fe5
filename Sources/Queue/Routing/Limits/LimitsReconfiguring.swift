internal import Primitives

extension Limits {
    /// Rebuilds the limiters. A limit whose key is unchanged keeps its recorded use and its granted share.
    ///
    /// - Parameter upstreams: The previous upstreams in their previous order, followed by any new ones.
    mutating func reconfigure(upstreams: [Upstream], providers: [String: ProviderID], at now: Instant) {
        let before = self
        self = Limits(
            upstreams: upstreams, me: before.me, processStartOrder: before.processStartOrder,
            providers: providers.merging(before.providerNumbers) { new, _ in new })
        carryOverExchange(of: before)
        carryOverRecords(of: before)
        for upstream in before.openConnectionsByUpstream.indices {
            openConnectionsByUpstream[upstream] = before.openConnectionsByUpstream[upstream]
            waitingCountByUpstream[upstream] = before.waitingCountByUpstream[upstream]
            nextWaitingCountByUpstream[upstream] = before.nextWaitingCountByUpstream[upstream]
        }
        for scope in scopes.indices {
            guard let same = before.scopes.first(where: { $0.name == scopes[scope].name }) else { continue }
            scopes[scope].usage = same.usage
        }
        // Recreate the pairs that were in use, because they may have transactions in flight.
        for place in before.pairs.indices where before.pairs[place].isInitialized {
            let provider = ProviderID(number: UInt16(place % Limits.maximumProviders))
            let pair = findOrCreatePair(place / Limits.maximumProviders, provider, at: now)
            pairs[pair].usage = before.pairs[place].usage
        }
        carryOverThrottles(of: before, at: now)
        for index in limiters.indices {
            if let same = before.limiterOfKey[limiters[index].key] {
                limiters[index].inheritState(before.limiters[same])
            }
            if limiters[index].kind == .day, limiters[index].count.day == nil, let clock {
                beginCount(of: index, day: clock.day)
            }
        }
        for scope in scopes {
            limiters[scope.connectionLimiterIndex].openCount = scope.members.reduce(0) {
                $0 + openConnectionsByUpstream[$1]
            }
        }
        planWarmups(at: now)
        // Keep the cached equal shares. Dividing the remaining quota again would give this node more than its equal share.
        for (same, equalShare) in before.dailyEqualShares {
            guard let index = limiterOfKey[before.limiters[same].key],
                limiters[index].total == before.limiters[same].total
            else { continue }
            dailyEqualShares[index] = equalShare
        }
        for index in limiters.indices where limiters[index].kind == .day { updateUsageElsewhere(index) }
        updateShareMode(at: now)
    }

    private mutating func carryOverExchange(of before: Limits) {
        (liveNodeNames, knownNodeCount, shareMode, peers) = (
            before.liveNodeNames, before.knownNodeCount, before.shareMode, before.peers
        )
        (followedCoordinator, coordinator, highestTerm) = (
            before.followedCoordinator, before.coordinator, before.highestTerm
        )
        (coordinatorVacantSince, coordinatorWaitDeadline) = (
            before.coordinatorVacantSince, before.coordinatorWaitDeadline
        )
        (publishSequence, published, quorum) = (before.publishSequence, before.published, before.quorum)
    }

    private mutating func carryOverRecords(of before: Limits) {
        (counts, clock, startedAt) = (before.counts, before.clock, before.startedAt)
        (warmupStarts, warmupsWritten) = (before.warmupStarts, before.warmupsWritten)
    }

    private mutating func carryOverThrottles(of before: Limits, at now: Instant) {
        for (key, pace) in before.throttles {
            let name = before.scopes[key.scope].name
            guard let scope = scopes.firstIndex(where: { $0.name == name }) else { continue }
            let same = ThrottleKey(scope: scope, provider: key.provider)
            beginThrottle(same, ceiling: pace.allowedRate, peak: pace.rateAtRefusal, at: now)
            throttles[same]?.loweredAt = pace.loweredAt
            throttles[same]?.raisedAt = pace.raisedAt
        }
    }
}
