internal import Primitives

/// Whether a mailbox provider blocks an upstream. Gossip keeps this state the same on all nodes.
///
/// - `open` becomes `blocked` when most recent results are refusals. The cluster then sends only one probe a minute.
/// - `blocked` becomes `returning` after two consecutive good probes. The upstream gets a tenth of its share, and
///   another tenth for every 20 good results.
/// - `returning` becomes `open` at the full share.
///
/// Each transition increments the *term*, a version number. When states differ, the higher term wins, and within a term the more
/// cautious state wins, so the nodes converge. Each node counts the results of the current term, and the sum over all nodes decides
/// the next transition. Entering `returning` resets the reputation counts (`countsResetTerm`), so that refusals during
/// the block do not keep the share low.
struct ProviderBlockState: Hashable, Sendable {
    enum Phase: UInt8, Hashable, Sendable { case open, returning, blocked }

    /// A node's own result counts within the current term.
    struct StepCounts: Hashable, Sendable {
        /// The good results, weighted: an unconfirmed 250 may count as less than 1.
        var weightedSuccesses = 0.0
        var successCount = 0
        var refused = 0

        static func += (one: inout StepCounts, another: StepCounts) {
            one.weightedSuccesses += another.weightedSuccesses
            one.successCount += another.successCount
            one.refused += another.refused
        }
    }

    /// A node's own result counts since shortly before the block began, for display.
    struct Summary: Hashable, Sendable {
        var results = 0
        var refused = 0
        var refusedByFeedback = 0
    }

    /// The highest valid term. It allows one transition a second for 34 years, so a record with a higher term is malformed.
    static let maximumTerm: UInt32 = 1 << 30
    static let recoveryLevelCount: UInt8 = 10

    var phase = Phase.open
    /// In the `returning` phase, how many tenths of its normal share the upstream gets: 1 to 9.
    var recoveryLevel: UInt8 = 0
    var term: UInt32 = 0
    /// The term in which the reputation counts were last reset.
    var countsResetTerm: UInt32 = 0
    /// When the phase began.
    var phaseBeganAt = Instant(nanoseconds: 0)
    var recoveryStepBeganAt = Instant(nanoseconds: 0)
    var stepCounts = StepCounts()
    /// The time of the last known probe by any node.
    var lastProbe: Instant?
    /// Equal to `lastProbe` if that probe failed because of its recipient or content, and so showed nothing about the block.
    var inconclusiveProbe: Instant?
    /// In the `returning` phase, when this node may next send a message that no other upstream can take (`reserveLastResortSend`).
    var nextLastResortSendAt: Instant?
    /// When the messages that were turned away meanwhile could all have been sent.
    var lastResortBacklogEnd: Instant?
    /// The number of probes in the current term.
    var probeCount: UInt32 = 0
    var summary = Summary()

    var wasProbeInconclusive: Bool { probeCount > 0 && inconclusiveProbe == lastProbe }

    /// The factor, 0 to 1, that the block applies to the upstream's weight.
    var weightFactor: Double {
        switch phase {
        case .open: 1
        case .blocked: 0
        case .returning: Double(recoveryLevel) / Double(ProviderBlockState.recoveryLevelCount)
        }
    }

    /// Whether another node's state replaces this one.
    func yields(to other: ProviderBlockState) -> Bool {
        if other.term != term { return other.term > term }
        if other.phase != phase { return other.phase.rawValue > phase.rawValue }
        return other.phase == .returning && other.recoveryLevel < recoveryLevel
    }

    mutating func beginNextTerm(_ phase: Phase, level: UInt8 = 0, at now: Instant) {
        if self.phase != phase { phaseBeganAt = now }
        self.phase = phase
        self.recoveryLevel = level
        term = min(term + 1, ProviderBlockState.maximumTerm)
        stepCounts = StepCounts()
        recoveryStepBeganAt = now
        probeCount = 0
    }
}
