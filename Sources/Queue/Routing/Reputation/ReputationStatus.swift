package import Primitives

/// How strongly delivery results affect an upstream's share, and how long they count.
package struct ReputationSettings: Hashable, Sendable {
    /// The time after which a result has half its weight.
    package var halfLife = Duration.hours(1)
    /// An upstream's weight is multiplied by its estimated success rate (`Reputation.estimatedSuccessRate`) raised to this power.
    package var exponent = 2.0
    /// The prior, as a number of assumed good results. It keeps a few refusals from having much effect.
    package var priorGood = 20.0
    /// The time between probes of a blocked upstream, in the whole cluster.
    package var probeInterval = Duration.minutes(1)
    /// The number of good results, cluster-wide, that restores another tenth of a returning upstream's share.
    package var successesPerRecoveryStep = 20.0
}

/// An upstream's reputation at one mailbox provider, for display.
package struct ReputationStatus: Hashable, Sendable {
    package enum State: Hashable, Sendable {
        case open
        /// The provider refuses mail from this upstream, so only probes are sent.
        case blocked
        /// The block has ended, and the upstream gets this percentage of its share, 10 to 90.
        case returning(percent: Int)
    }

    /// The score, from 0 to 100. It is 0 while blocked.
    package var score = 100
    package var state = State.open
    /// When the state became `blocked` or `returning`; nil if it is `open`.
    package var since: Instant?
    /// The cluster's result counts since the last reset, decayed by the half-life.
    package var decayedSuccessCount = 0.0
    package var decayedRefusalCount = 0.0
    /// The part of `decayedRefusalCount` that feedback reported after a 250.
    package var refusedByFeedback = 0.0
    /// The cluster's undecayed result counts since shortly before the block began; 0 if the state is `open`.
    package var refusedInBlock = 0
    package var resultsInBlock = 0
    package var refusedInBlockByFeedback = 0
    /// When this node may send the next probe message.
    package var nextProbe: Instant?
    /// The last refusal's reply; empty when there was none.
    package var lastReply = ""
}

/// A change of a block, for the log.
package struct ReputationEvent: Hashable, Sendable {
    package enum Change: Hashable, Sendable {
        case blocked(reply: String)
        case returning(percent: Int)
        case unblocked
    }

    package var upstream: UpstreamID
    package var provider: ProviderID
    package var change: Change
}
