package import Primitives

/// The state transitions of a `ProviderBlockState`: blocking an upstream, probing it, and restoring its share in steps.
extension Reputation {
    /// The fewest recent refusals that cause a block. They must also clearly outnumber the recent good results.
    private static let refusalsToBlock = 5.0
    private static let refusalsToBlockAgain = 3.0
    /// A refusal rate above this in one node's last 16 or so results causes a block, even if most results of the last minute were
    /// good.
    private static let refusalRateToBlock = 0.85
    /// A success this soon after a block began does not count as a good probe, because its mail was sent before the block.
    private static let inFlightGrace = Duration.seconds(10)
    private static let goodProbesToUnblock = 2.0
    /// The interval until the next probe after one that was good or inconclusive.
    private static let shortProbeInterval = Duration.seconds(5)
    /// The time between two nodes' turns to probe: long enough for gossip to report that the first node has probed.
    private static let probeTurnInterval = Duration.seconds(3)
    private static let maximumProbeTurns = 15
    /// With little mail, an upstream regains a tenth of its share after this time, given two good results and few refusals.
    private static let lowVolumeStepDuration = Duration.seconds(30)
    private static let lowVolumeStepResultCount = 2
    private static let longestLastResortSpread = Duration.minutes(1)

    // MARK: Probes

    /// Returns true, and counts a probe, if the pair is blocked and this node's next message may serve as the probe.
    ///
    /// - Parameter yields: Whether other mail gets one interval in which to be the probe instead.
    package mutating func reserveProbeIfDue(
        upstream: UpstreamID, provider: ProviderID, yields: Bool = false, at now: Instant
    ) -> Bool {
        guard let slot = slot(upstream, provider), pairs[slot].block.phase == .blocked,
            earliestProbe(slot) <= now, nextProbe(slot, at: now) + (yields ? settings.probeInterval : .zero) <= now
        else { return false }
        // If the upstream's feedback reports only failures, count the last probe as a success, since no failure was reported.
        if pairs[slot].block.probeCount > 0, !pairs[slot].block.wasProbeInconclusive,
            unconfirmedAcceptWeights[upstream] < 1,
            !confirmsDeliveries(upstream, at: now)
        {
            pairs[slot].block.stepCounts.weightedSuccesses += 1
            pairs[slot].block.stepCounts.successCount += 1
        }
        pairs[slot].block.lastProbe = now
        pairs[slot].block.probeCount &+= 1
        publications[upstream].isUrgent = true
        updateBlockPhase(slot, at: now)
        refreshFactorCache(slot)
        return true
    }

    /// Lets the next probe follow soon. Otherwise each unknown user among the waiting mail would prolong the block by a minute.
    mutating func recordRecipientFailure(upstream: UpstreamID, provider: ProviderID) {
        guard let slot = slot(upstream, provider), pairs[slot].block.probeCount > 0 else { return }
        pairs[slot].block.inconclusiveProbe = pairs[slot].block.lastProbe
    }

    private func earliestProbe(_ slot: Int) -> Instant {
        let block = pairs[slot].block
        let isPromising = pairs[slot].clusterStepTally().weightedSuccesses > 0
        return (block.lastProbe ?? block.phaseBeganAt)
            + (isPromising || block.wasProbeInconclusive ? Reputation.shortProbeInterval : settings.probeInterval)
    }

    /// When this node may probe. For each probe, all nodes derive the same pseudo-random order of turns. If a node has no mail for
    /// the provider, the next node in that order probes instead.
    func nextProbe(_ slot: Int, at now: Instant) -> Instant {
        let block = pairs[slot].block
        let salt = UInt64(block.term) << 32 ^ UInt64(block.probeCount) << 16 ^ UInt64(pairs[slot].provider.number)
        func rank(_ hash: UInt64) -> UInt64 {
            var chance = SeededRandom(seed: hash ^ salt)
            return chance.next()
        }
        let mine = rank(myHash)
        let others = nodes.filter { now - $0.lastHeardAt < .minutes(1) }.map(\.hash)
        var turn = 0
        for hash in others where hash != myHash && rank(hash) < mine {
            turn += 1
            if turn == Reputation.maximumProbeTurns { break }
        }
        return earliestProbe(slot) + Reputation.probeTurnInterval * turn
    }

    // MARK: Recovery without other upstreams

    /// Whether the pair is recovering from a block, and gets only part of its share.
    func isRecoveringFromBlock(upstream: UpstreamID, provider: ProviderID) -> Bool {
        slot(upstream, provider).map { pairs[$0].block.phase == .returning } ?? false
    }

    /// Rate-limits mail to a returning upstream while no other upstream is available. A reduced weight has no effect then, so the
    /// upstream would get the whole backlog. This node sends 2 messages a second at first, and doubles the rate with each step.
    ///
    /// - Returns: Nil if a message may be sent now, in which case it is counted. Otherwise the period in which to ask again,
    ///   which grows with the number of messages that wait.
    mutating func reserveLastResortSend(upstream: UpstreamID, provider: ProviderID, at now: Instant) -> Range<Instant>?
    {
        guard let slot = slot(upstream, provider), pairs[slot].block.phase == .returning else { return nil }
        let interval = Duration.seconds(1) / (1 << Int(pairs[slot].block.recoveryLevel))
        guard let next = pairs[slot].block.nextLastResortSendAt, next > now else {
            pairs[slot].block.nextLastResortSendAt = now + interval
            return nil
        }
        let backlogEnd = max(pairs[slot].block.lastResortBacklogEnd ?? next, next)
        let end = min(backlogEnd + interval, next + Reputation.longestLastResortSpread)
        pairs[slot].block.lastResortBacklogEnd = end
        return next..<end
    }

    // MARK: Results

    mutating func recordRefusal(_ slot: Int, at now: Instant) {
        let upstream = pairs[slot].upstream
        switch pairs[slot].block.phase {
        case .open, .returning:
            pairs[slot].block.stepCounts.refused += 1
            if pairs[slot].block.phase == .returning { publications[upstream].isUrgent = true }
        case .blocked:
            // A probe was refused, so start a new term, which discards the earlier good probes.
            let block = pairs[slot].block
            guard block.probeCount > 0 || pairs[slot].clusterStepTally().weightedSuccesses > 0 else { break }
            pairs[slot].block.beginNextTerm(.blocked, at: now)
            publications[upstream].isUrgent = true
        }
        // Publish early only if the refusals have risen noticeably since the last record.
        if pairs[slot].shortTerm.refused > pairs[slot].publishedRefusals * 1.1 + 0.5 {
            publications[upstream].isUrgent = true
        }
        updateBlockPhase(slot, at: now)
    }

    mutating func recordSuccess(_ slot: Int, worth: Double, at now: Instant) {
        switch pairs[slot].block.phase {
        case .open: return
        case .blocked:
            guard worth == 1, now - pairs[slot].block.phaseBeganAt >= Reputation.inFlightGrace else { return }
        case .returning: guard worth > 0 else { return }
        }
        pairs[slot].block.stepCounts.weightedSuccesses += worth
        pairs[slot].block.stepCounts.successCount += 1
        publications[pairs[slot].upstream].isUrgent = true
        updateBlockPhase(slot, at: now)
    }

    /// Performs the state transition, if any, that the results of all nodes call for.
    mutating func updateBlockPhase(_ slot: Int, at now: Instant) {
        switch pairs[slot].block.phase {
        case .open:
            if isRefusing(slot, atLeast: Reputation.refusalsToBlock, at: now) { block(slot, at: now) }
        case .returning:
            if isRefusing(slot, atLeast: Reputation.refusalsToBlockAgain, at: now) {
                block(slot, at: now)
            } else if isRecoveryStepComplete(slot, at: now) {
                raiseRecoveryLevel(slot, at: now)
            }
        case .blocked:
            guard pairs[slot].clusterStepTally().weightedSuccesses >= Reputation.goodProbesToUnblock else { return }
            pairs[slot].block.beginNextTerm(.returning, level: 1, at: now)
            resetCounts(slot, at: now)
            record(.returning(percent: pairs[slot].block.trafficPercent), slot)
        }
    }

    private func isRefusing(_ slot: Int, atLeast refusals: Double, at now: Instant) -> Bool {
        let pair = pairs[slot]
        let latest = pair.recentClusterTally(at: now)
        guard latest.refused >= refusals else { return false }
        let good = latest.weightedSuccesses(acceptedWorth: unconfirmedAcceptWeights[pair.upstream])
        // Refusals must lead by one standard deviation, because half of a few results can be refusals by chance.
        return latest.refused > good + (latest.refused + good).squareRoot()
            || pair.refusalRate > Reputation.refusalRateToBlock || hasImprobableRefusalStreak(pair, at: now)
    }

    /// Whether the current run of reported refusals has a probability below one in a million at the long-term refusal rate. Reports
    /// arrive late, and deferred mail stays at the upstream, so blocking only by the averages would delay much more mail.
    private func hasImprobableRefusalStreak(_ pair: UpstreamProviderReputation, at now: Instant) -> Bool {
        guard pair.provider != .other, confirmsDeliveries(pair.upstream, at: now),
            Double(pair.consecutiveReportedRefusals) >= Reputation.refusalsToBlock
        else { return false }
        let earlier = max(0, pair.clusterTally.refused - pair.recentClusterTally(at: now).refused)
        let rate = (earlier + 1) / (earlier + pair.clusterTally[.confirmed] + 2)
        return Decay.power(rate, Double(pair.consecutiveReportedRefusals)) < 1e-6
    }

    private func isRecoveryStepComplete(_ slot: Int, at now: Instant) -> Bool {
        let step = pairs[slot].clusterStepTally()
        if step.weightedSuccesses >= settings.successesPerRecoveryStep { return true }
        return now - pairs[slot].block.recoveryStepBeganAt >= Reputation.lowVolumeStepDuration
            && step.successCount >= Reputation.lowVolumeStepResultCount && step.refused * 4 <= step.successCount
    }

    private mutating func block(_ slot: Int, at now: Instant) {
        pairs[slot].beginBlockSummary()
        pairs[slot].block.beginNextTerm(.blocked, at: now)
        pairs[slot].block.lastProbe = nil
        publications[pairs[slot].upstream].isUrgent = true
        record(.blocked(reply: pairs[slot].lastReply), slot)
    }

    private mutating func raiseRecoveryLevel(_ slot: Int, at now: Instant) {
        let level = pairs[slot].block.recoveryLevel + 1
        publications[pairs[slot].upstream].isUrgent = true
        if level < ProviderBlockState.recoveryLevelCount {
            pairs[slot].block.beginNextTerm(.returning, level: level, at: now)
            record(.returning(percent: pairs[slot].block.trafficPercent), slot)
        } else {
            pairs[slot].block.beginNextTerm(.open, at: now)
            record(.unblocked, slot)
        }
    }

    /// Resets the pair's counts to the prior. The new `block.restart` makes the other nodes reset theirs too.
    mutating func resetCounts(_ slot: Int, at now: Instant) {
        pairs[slot].block.countsResetTerm = pairs[slot].block.term
        pairs[slot].restartCounts(halfLivesPerNanosecond, at: now)
        publications[pairs[slot].upstream].isUrgent = true
        refreshFactorCache(slot)
    }

    /// Merges a peer's block state, which wins if it has a later term, or the same term and is more cautious.
    mutating func adopt(_ other: ProviderBlockState, _ slot: Int, at now: Instant) {
        let before = pairs[slot].block
        if before.yields(to: other) {
            if other.phase == .blocked, before.phase != .blocked { pairs[slot].beginBlockSummary() }
            var block = other
            block.stepCounts = ProviderBlockState.StepCounts()
            block.recoveryStepBeganAt = now
            block.summary = pairs[slot].block.summary
            block.countsResetTerm = before.countsResetTerm
            // A refused probe starts a new term, but must still delay the next probe.
            if block.phase == .blocked, before.phase == .blocked {
                block.lastProbe = laterInstant(before.lastProbe, other.lastProbe)
            }
            pairs[slot].block = block
            if (before.phase, before.recoveryLevel) != (block.phase, block.recoveryLevel) {
                record(blockChangeEvent(slot), slot)
            }
        } else if before.term == other.term {
            pairs[slot].block.lastProbe = laterInstant(before.lastProbe, other.lastProbe)
            pairs[slot].block.probeCount = max(before.probeCount, other.probeCount)
        }
        if other.countsResetTerm > pairs[slot].block.countsResetTerm {
            pairs[slot].block.countsResetTerm = other.countsResetTerm
            pairs[slot].restartCounts(halfLivesPerNanosecond, at: now)
        }
    }

    private func laterInstant(_ one: Instant?, _ another: Instant?) -> Instant? {
        guard let one, let another else { return one ?? another }
        return max(one, another)
    }

    private func blockChangeEvent(_ slot: Int) -> ReputationEvent.Change {
        switch pairs[slot].block.phase {
        case .open: .unblocked
        case .returning: .returning(percent: pairs[slot].block.trafficPercent)
        case .blocked: .blocked(reply: pairs[slot].lastReply)
        }
    }
}

extension ProviderBlockState {
    var trafficPercent: Int { Int((weightFactor * 100).rounded()) }
}
