internal import Primitives

/// The reputation state of one upstream at one mailbox provider.
struct UpstreamProviderReputation: Sendable {
    /// The counts that a peer last published for this pair.
    struct PeerTally: Sendable {
        var nodeIndex: Int
        var longTerm: Tally
        var shortTerm: Tally
        var at: Instant
        var term: UInt32
        var countsResetTerm: UInt32
        var stepCounts: ProviderBlockState.StepCounts
        var summary: ProviderBlockState.Summary
    }

    let upstream: UpstreamID
    let provider: ProviderID
    var block = ProviderBlockState()
    /// This node's long-term counts, decayed up to `ownTallyUpdatedAt`. `shortTerm` holds its short-term counts.
    var ownTally = Tally()
    var ownTallyUpdatedAt: Instant
    var shortTerm = Tally()
    var shortTermUpdatedAt: Instant
    /// The long-term counts, summed over this node and the peers whose counts were last reset in the same term (`block.restart`).
    var clusterTally = Tally()
    var clusterTallyUpdatedAt: Instant
    /// The fraction of refusals among this node's last 16 or so results, as a moving average.
    var refusalRate = 0.0
    /// The number of refusals that feedback has reported to this node since it last confirmed a delivery.
    var consecutiveReportedRefusals = 0
    var lastReply = ""
    var peers: [PeerTally] = []
    /// The value of `shortTerm.refused` when this node last published it.
    var publishedRefusals = 0.0

    init(upstream: UpstreamID, provider: ProviderID, at now: Instant) {
        self.upstream = upstream
        self.provider = provider
        ownTallyUpdatedAt = now
        shortTermUpdatedAt = now
        clusterTallyUpdatedAt = now
    }

    private var slowDecayThreshold: Double { ShortTermDecay.slowDecayThreshold / Double(1 + peers.count) }

    // MARK: Counts

    mutating func decay(_ perNanosecond: Double, to now: Instant) {
        ownTally = ownTally * Decay.factor(from: ownTallyUpdatedAt, to: now, perNanosecond: perNanosecond)
        ownTallyUpdatedAt = max(ownTallyUpdatedAt, now)
        decayClusterTally(perNanosecond, to: now)
        shortTerm =
            shortTerm
            * ShortTermDecay.decayFactor(
                sum: shortTerm.sum, from: shortTermUpdatedAt, to: now, floor: slowDecayThreshold)
        shortTermUpdatedAt = max(shortTermUpdatedAt, now)
    }

    private mutating func decayClusterTally(_ perNanosecond: Double, to now: Instant) {
        clusterTally = clusterTally * Decay.factor(from: clusterTallyUpdatedAt, to: now, perNanosecond: perNanosecond)
        clusterTallyUpdatedAt = max(clusterTallyUpdatedAt, now)
    }

    mutating func add(_ kind: Tally.Kind, worth: Double, _ perNanosecond: Double, at now: Instant) {
        decay(perNanosecond, to: now)
        ownTally.add(kind)
        clusterTally.add(kind)
        shortTerm.add(kind)
        switch kind {
        case .accepted, .confirmed: refusalRate -= refusalRate * worth / 16
        case .refused, .refusedByFeedback: refusalRate += (1 - refusalRate) / 16
        }
        if kind == .refusedByFeedback {
            consecutiveReportedRefusals += 1
        } else if kind == .confirmed {
            consecutiveReportedRefusals = 0
        }
        guard block.phase == .blocked else { return }
        block.summary.results += 1
        if kind == .refused || kind == .refusedByFeedback { block.summary.refused += 1 }
        if kind == .refusedByFeedback { block.summary.refusedByFeedback += 1 }
    }

    /// The short-term counts, summed over all nodes.
    func recentClusterTally(at now: Instant) -> Tally {
        var all =
            shortTerm
            * ShortTermDecay.decayFactor(
                sum: shortTerm.sum, from: shortTermUpdatedAt, to: now, floor: slowDecayThreshold)
        for peer in peers where peer.countsResetTerm == block.countsResetTerm {
            all +=
                peer.shortTerm
                * ShortTermDecay.decayFactor(sum: peer.shortTerm.sum, from: peer.at, to: now, floor: slowDecayThreshold)
        }
        return all
    }

    func clusterStepTally() -> ProviderBlockState.StepCounts {
        var all = block.stepCounts
        for peer in peers where peer.term == block.term { all += peer.stepCounts }
        return all
    }

    /// Replaces a peer's counts with newly published ones, or removes them if `new` is nil.
    mutating func replace(node: Int, with new: PeerTally?, _ perNanosecond: Double, at now: Instant) {
        decayClusterTally(perNanosecond, to: now)
        if let index = peers.firstIndex(where: { $0.nodeIndex == node }) {
            let old = peers[index]
            let published = old.longTerm * Decay.factor(from: old.at, to: now, perNanosecond: perNanosecond)
            // A peer whose counts fell by more than half has restarted. Its old counts are still valid, so they stay in
            // the total and decay there. A rolling restart therefore loses no reputation data.
            let hasRestarted =
                new.map { $0.countsResetTerm == old.countsResetTerm && $0.longTerm.sum < published.sum * 0.5 } ?? false
            if old.countsResetTerm == block.countsResetTerm, !hasRestarted { clusterTally -= published }
            if let new { peers[index] = new } else { peers.remove(at: index) }
        } else if let new {
            peers.append(new)
        }
        if let new, new.countsResetTerm == block.countsResetTerm { clusterTally += new.longTerm }
        if peers.isEmpty {
            clusterTally = ownTally * Decay.factor(from: ownTallyUpdatedAt, to: now, perNanosecond: perNanosecond)
        }
    }

    /// Discards all counts from before `block.restart`.
    mutating func restartCounts(_ perNanosecond: Double, at now: Instant) {
        ownTally = Tally()
        shortTerm = Tally()
        refusalRate = 0
        consecutiveReportedRefusals = 0
        publishedRefusals = 0
        ownTallyUpdatedAt = now
        shortTermUpdatedAt = now
        clusterTally = Tally()
        clusterTallyUpdatedAt = now
        for peer in peers where peer.countsResetTerm == block.countsResetTerm {
            clusterTally += peer.longTerm * Decay.factor(from: peer.at, to: now, perNanosecond: perNanosecond)
        }
    }

    /// Initializes the block's summary with the recent results that caused the block.
    mutating func beginBlockSummary() {
        block.summary = ProviderBlockState.Summary(
            results: Int(shortTerm.sum.rounded()), refused: Int(shortTerm.refused.rounded()),
            refusedByFeedback: Int(shortTerm[.refusedByFeedback].rounded()))
    }

    /// Whether the pair can be dropped without affecting any decision.
    func isNegligible(_ perNanosecond: Double, at now: Instant) -> Bool {
        let hasState =
            block.phase != .open
            || (block.term > 0 && now - block.phaseBeganAt < UpstreamProviderReputation.blockStateRetention)
        let slow = clusterTally.sum * Decay.factor(from: clusterTallyUpdatedAt, to: now, perNanosecond: perNanosecond)
        return !hasState && slow < UpstreamProviderReputation.negligibleCount
            && recentClusterTally(at: now).sum < UpstreamProviderReputation.negligibleCount
    }

    /// How long a pair is kept after its block has ended, so that its term outranks late gossip that would revive the block.
    static let blockStateRetention = Duration.hours(6)
    static let negligibleCount = 0.05
}
