package import Primitives

extension Reputation {
    /// A pair whose decayed count is below this is left out of `lowestTrust` and `degradedPairs`, unless it is blocked or
    /// returning.
    private static let minimumResultsForStatus = 0.5

    package func trust(upstream: UpstreamID, provider: ProviderID, at now: Instant) -> ReputationStatus {
        guard upstreams.upstreamIDs.contains(upstream), let slot = slot(upstream, provider) else {
            return ReputationStatus()
        }
        return trust(slot, at: now)
    }

    private func trust(_ slot: Int, at now: Instant) -> ReputationStatus {
        let pair = pairs[slot]
        let decay = Decay.factor(from: pair.clusterTallyUpdatedAt, to: now, perNanosecond: halfLivesPerNanosecond)
        var trust = ReputationStatus()
        trust.decayedSuccessCount =
            pair.clusterTally.weightedSuccesses(acceptedWorth: unconfirmedAcceptWeights[pair.upstream]) * decay
        trust.decayedRefusalCount = pair.clusterTally.refused * decay
        trust.refusedByFeedback = pair.clusterTally[.refusedByFeedback] * decay
        trust.score = Int(
            (100 * pair.block.weightFactor * estimatedSuccessRate(trust.decayedSuccessCount, trust.decayedRefusalCount))
                .rounded())
        trust.lastReply = pair.lastReply
        switch pair.block.phase {
        case .open: return trust
        case .returning: trust.state = .returning(percent: pair.block.trafficPercent)
        case .blocked:
            trust.state = .blocked
            trust.nextProbe = nextProbe(slot, at: now)
        }
        trust.since = pair.block.phaseBeganAt
        var summaries = [pair.block.summary]
        for peer in pair.peers where peer.countsResetTerm == pair.block.countsResetTerm {
            summaries.append(peer.summary)
        }
        trust.resultsInBlock = summaries.reduce(0) { $0 + $1.results }
        trust.refusedInBlock = summaries.reduce(0) { $0 + $1.refused }
        trust.refusedInBlockByFeedback = summaries.reduce(0) { $0 + $1.refusedByFeedback }
        return trust
    }

    /// The upstream's overall score, 0 to 100: the average over all providers, weighted by volume.
    package func trust(upstream: UpstreamID, at now: Instant) -> Int {
        guard upstreams.upstreamIDs.contains(upstream) else { return 100 }
        var weighted = 0.0
        var weights = 0.0
        for slot in slots(of: upstream) {
            let weight =
                pairs[slot].clusterTally.sum
                * Decay.factor(from: pairs[slot].clusterTallyUpdatedAt, to: now, perNanosecond: halfLivesPerNanosecond)
            weighted += weight * Double(trust(slot, at: now).score)
            weights += weight
        }
        return weights > 0 ? Int((weighted / weights).rounded()) : 100
    }

    package func lowestTrust(upstream: UpstreamID, at now: Instant) -> (provider: ProviderID, trust: Int)? {
        guard upstreams.upstreamIDs.contains(upstream) else { return nil }
        var lowest: (provider: ProviderID, trust: Int)?
        for slot in slots(of: upstream) {
            let trust = trust(slot, at: now)
            guard
                trust.state != .open
                    || trust.decayedSuccessCount + trust.decayedRefusalCount >= Reputation.minimumResultsForStatus
            else {
                continue
            }
            if lowest.map({ trust.score < $0.trust }) ?? true { lowest = (pairs[slot].provider, trust.score) }
        }
        return lowest
    }

    /// The pairs that are blocked, are returning or have refusals, with the lowest score first.
    package func degradedPairs(at now: Instant) -> [(
        upstream: UpstreamID, provider: ProviderID, trust: ReputationStatus
    )] {
        var found: [(upstream: UpstreamID, provider: ProviderID, trust: ReputationStatus)] = []
        for upstream in upstreams.upstreamIDs {
            for slot in slots(of: upstream) {
                let trust = trust(slot, at: now)
                guard trust.state != .open || trust.decayedRefusalCount >= Reputation.minimumResultsForStatus else {
                    continue
                }
                found.append((upstream, pairs[slot].provider, trust))
            }
        }
        return found.sorted {
            ($0.trust.score, $0.upstream, $0.provider) < ($1.trust.score, $1.upstream, $1.provider)
        }
    }
}
