internal import Primitives

/// The reputation state of one upstream at one mailbox provider.
struct Pair: Sendable {
    /// The counts that a peer last published for this pair.
    struct PeerTally: Sendable {
        var node: Int
        var longTerm: Tally
        var recent: Tally
        var at: Instant
        var term: UInt32
        var countsResetTerm: UInt32
        var step: Block.StepCounts
        var summary: Block.Summary
    }

    let upstream: Int
    let provider: ProviderID
    var block = Block()
    /// This node's long-term counts, decayed up to `ownTallyUpdatedAt`. `recent` holds its short-term counts.
    var ownTally = Tally()
    var ownTallyUpdatedAt: Instant
    var recent = Tally()
    var recentUpdatedAt: Instant
    /// The long-term counts, summed over this node and the peers whose counts were last reset in the same term (`block.restart`).
    var total = Tally()
    var totalUpdatedAt: Instant
    /// The fraction of refusals among this node's last 16 or so results, as a moving average.
    var refusalRate = 0.0
    /// The number of refusals that feedback has reported to this node since it last confirmed a delivery.
    var consecutiveReportedRefusals = 0
    var lastReply = ""
    var peers: [PeerTally] = []
    /// The value of `recent.refused` when this node last published it.
    var publishedRefusals = 0.0

    init(upstream: Int, provider: ProviderID, at now: Instant) {
        self.upstream = upstream
        self.provider = provider
        ownTallyUpdatedAt = now
        recentUpdatedAt = now
        totalUpdatedAt = now
    }

    private var slowDecayThreshold: Double { ShortTermDecay.slowDecayThreshold / Double(1 + peers.count) }

    // MARK: Counts

    mutating func decay(_ perNanosecond: Double, to now: Instant) {
        ownTally = ownTally * Decay.factor(from: ownTallyUpdatedAt, to: now, perNanosecond: perNanosecond)
        ownTallyUpdatedAt = max(ownTallyUpdatedAt, now)
        decayTotal(perNanosecond, to: now)
        recent =
            recent * ShortTermDecay.decay(sum: recent.sum, from: recentUpdatedAt, to: now, floor: slowDecayThreshold)
        recentUpdatedAt = max(recentUpdatedAt, now)
    }

    private mutating func decayTotal(_ perNanosecond: Double, to now: Instant) {
        total = total * Decay.factor(from: totalUpdatedAt, to: now, perNanosecond: perNanosecond)
        totalUpdatedAt = max(totalUpdatedAt, now)
    }

    mutating func add(_ kind: Tally.Kind, worth: Double, _ perNanosecond: Double, at now: Instant) {
        decay(perNanosecond, to: now)
        ownTally.add(kind)
        total.add(kind)
        recent.add(kind)
        switch kind {
        case .accepted, .confirmed: refusalRate -= refusalRate * worth / 16
        case .refused, .refusedLater: refusalRate += (1 - refusalRate) / 16
        }
        if kind == .refusedLater {
            consecutiveReportedRefusals += 1
        } else if kind == .confirmed {
            consecutiveReportedRefusals = 0
        }
        guard block.phase == .blocked else { return }
        block.summary.results += 1
        if kind == .refused || kind == .refusedLater { block.summary.refused += 1 }
        if kind == .refusedLater { block.summary.refusedLater += 1 }
    }

    /// The short-term counts, summed over all nodes.
    func recentClusterTally(at now: Instant) -> Tally {
        var all =
            recent * ShortTermDecay.decay(sum: recent.sum, from: recentUpdatedAt, to: now, floor: slowDecayThreshold)
        for peer in peers where peer.countsResetTerm == block.countsResetTerm {
            all +=
                peer.recent
                * ShortTermDecay.decay(sum: peer.recent.sum, from: peer.at, to: now, floor: slowDecayThreshold)
        }
        return all
    }

    func clusterStepTally() -> Block.StepCounts {
        var all = block.step
        for peer in peers where peer.term == block.term { all += peer.step }
        return all
    }

    /// Replaces a peer's counts with newly published ones, or removes them if `new` is nil.
    mutating func replace(node: Int, with new: PeerTally?, _ perNanosecond: Double, at now: Instant) {
        decayTotal(perNanosecond, to: now)
        if let index = peers.firstIndex(where: { $0.node == node }) {
            let old = peers[index]
            let published = old.longTerm * Decay.factor(from: old.at, to: now, perNanosecond: perNanosecond)
            // A peer whose counts fell by more than half has restarted. Its old counts are still valid, so they stay in
            // the total and decay there. A rolling restart therefore loses no reputation data.
            let hasRestarted =
                new.map { $0.countsResetTerm == old.countsResetTerm && $0.longTerm.sum < published.sum * 0.5 } ?? false
            if old.countsResetTerm == block.countsResetTerm, !hasRestarted { total -= published }
            if let new { peers[index] = new } else { peers.remove(at: index) }
        } else if let new {
            peers.append(new)
        }
        if let new, new.countsResetTerm == block.countsResetTerm { total += new.longTerm }
        if peers.isEmpty {
            total = ownTally * Decay.factor(from: ownTallyUpdatedAt, to: now, perNanosecond: perNanosecond)
        }
    }

    /// Discards all counts from before `block.restart`.
    mutating func restartCounts(_ perNanosecond: Double, at now: Instant) {
        ownTally = Tally()
        recent = Tally()
        refusalRate = 0
        consecutiveReportedRefusals = 0
        publishedRefusals = 0
        ownTallyUpdatedAt = now
        recentUpdatedAt = now
        total = Tally()
        totalUpdatedAt = now
        for peer in peers where peer.countsResetTerm == block.countsResetTerm {
            total += peer.longTerm * Decay.factor(from: peer.at, to: now, perNanosecond: perNanosecond)
        }
    }

    /// Initializes the block's summary with the recent results that caused the block.
    mutating func beginSummary() {
        block.summary = Block.Summary(
            results: Int(recent.sum.rounded()), refused: Int(recent.refused.rounded()),
            refusedLater: Int(recent[.refusedLater].rounded()))
    }

    /// Whether the pair can be dropped without affecting any decision.
    func isNegligible(_ perNanosecond: Double, at now: Instant) -> Bool {
        let hasState = block.phase != .open || (block.term > 0 && now - block.since < Pair.blockStateRetention)
        let slow = total.sum * Decay.factor(from: totalUpdatedAt, to: now, perNanosecond: perNanosecond)
        return !hasState && slow < Pair.negligibleCount && recentClusterTally(at: now).sum < Pair.negligibleCount
    }

    /// How long a pair is kept after its block has ended, so that its term outranks late gossip that would revive the block.
    static let blockStateRetention = Duration.hours(6)
    static let negligibleCount = 0.05
}
