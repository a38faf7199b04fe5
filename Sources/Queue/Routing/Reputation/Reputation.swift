package import Primitives

/// Each upstream's reputation at each mailbox provider, based on the delivery results of the whole cluster.
///
/// There are two time scales. The long-term counts of all nodes, with a half-life of an hour, form a Beta distribution.
/// Its mean, the *posterior*, is raised to `exponent` and multiplies the upstream's weight. A prior of 20 good results
/// keeps a few refusals from having much effect. The *block* (`ProviderBlockState.swift`) is a circuit breaker that trips within
/// seconds when most recent results are refusals.
///
/// Each node publishes its own counts and its view of the blocks. It keeps each peer's latest record, decays that by
/// its own clock, and routes by the sum. A dead node's counts therefore fade, and a restarted node learns from its
/// peers.
///
/// Some upstreams reply 250 to everything and report the real outcome later, as feedback. Once an upstream has sent any feedback, a
/// 250 from it counts as a fifth of a good result. If its feedback also reports deliveries, a 250 does not count at all.
package struct Reputation: Sendable {
    package enum Evidence: Hashable, Sendable {
        case good
        /// A refusal that is attributed to this upstream's reputation at this provider.
        case refused
    }

    /// The values of a pair that `weightFactor` reads, cached for the hot path.
    private struct FactorCache {
        var good = 0.0
        var refused = 0.0
        var at: Instant
        var blockFactor = 1.0
    }

    /// When an upstream last sent any feedback, and when it last confirmed a delivery.
    struct FeedbackTimes: Hashable, Sendable {
        var lastFeedbackAt: Instant?
        var lastConfirmation: Instant?
    }

    struct KnownNode: Sendable {
        var name: String
        var hash: UInt64
        var lastHeardAt: Instant
        /// Per upstream, the hash of the peer's last record, to skip repeats. `publishedSlots` lists the pairs in that
        /// record.
        var lastRecordHashes: [UInt64]
        var publishedSlots: [[UInt16]]
    }

    struct PublishState: Sendable {
        var at: Instant?
        var isUrgent = false
        var sequence: UInt8 = 0
        /// Whether the last published record was not empty.
        var hadContent = false
    }

    static let maximumProviders = 512
    static let maximumNodes = 1024
    static let maximumEvents = 1024
    static let maximumReplyLength = 120
    /// How long after its last report an upstream still counts as a source of feedback.
    static let feedbackValidity = Duration.days(7)
    static let confirmationValidity = Duration.hours(6)
    /// The weight of an unconfirmed 250 from an upstream whose feedback reports only failures.
    static let acceptWeightIfOnlyFailuresReported = 0.2

    private(set) var upstreams: [String]
    private(set) var settings: ReputationSettings
    let me: String
    let myHash: UInt64
    /// The decay rate of the long-term counts: the reciprocal of the half-life in nanoseconds.
    private(set) var halfLivesPerNanosecond: Double

    /// For each upstream and provider, the pair's index in `pairs` plus one; 0 if there is no pair.
    private var slots: [UInt16]
    private var cache: [FactorCache] = []
    var pairs: [UpstreamProviderReputation] = []
    private var freeSlots: [UInt16] = []

    var feedback: [FeedbackTimes]
    /// Per upstream, the current weight of an unconfirmed 250.
    var unconfirmedAcceptWeights: [Double]
    var nodes: [KnownNode] = []
    var publications: [PublishState]
    var nextSweep = Instant(nanoseconds: .min)
    private var pendingEvents: [ReputationEvent] = []

    /// - Parameter me: This node's name, in the form in which `applyGossip` receives its peers' names.
    package init(
        upstreams: [String], settings: ReputationSettings = ReputationSettings(), me: String = ""
    ) {
        precondition(upstreams.count <= Router.maximumUpstreams)
        self.upstreams = upstreams
        self.settings = settings
        self.me = me
        myHash = Reputation.hash(me.utf8)
        halfLivesPerNanosecond = Reputation.halfLivesPerNanosecond(settings)
        slots = Array(repeating: 0, count: upstreams.count * Reputation.maximumProviders)
        feedback = upstreams.map { _ in FeedbackTimes() }
        unconfirmedAcceptWeights = upstreams.map { _ in 1 }
        publications = upstreams.map { _ in PublishState() }
    }

    private static func halfLivesPerNanosecond(_ settings: ReputationSettings) -> Double {
        1 / Double(max(1, settings.halfLife.nanoseconds))
    }

    /// Applies new settings. Existing counts are kept, and decay with the new half-life.
    mutating func change(settings new: ReputationSettings) {
        settings = new
        halfLivesPerNanosecond = Reputation.halfLivesPerNanosecond(new)
    }

    /// Appends upstreams, leaving the numbers of the existing ones unchanged.
    mutating func add(upstreams new: [String]) {
        upstreams += new
        slots += Array(repeating: 0, count: new.count * Reputation.maximumProviders)
        feedback += new.map { _ in FeedbackTimes() }
        unconfirmedAcceptWeights += new.map { _ in 1 }
        publications += new.map { _ in PublishState() }
        for node in nodes.indices {
            nodes[node].lastRecordHashes += new.map { _ in 0 }
            nodes[node].publishedSlots += new.map { _ in [] }
        }
    }

    // MARK: Weight factor

    /// The reputation factor of the upstream's weight: the posterior to the power `exponent`, times the block's factor.
    package func weightFactor(upstream: UpstreamID, provider: ProviderID, at now: Instant) -> Double {
        let slot = slots[index(upstream, provider)]
        if slot == 0 { return 1 }
        let known = cache[Int(slot) - 1]
        if known.blockFactor == 0 || known.refused == 0 { return known.blockFactor }
        let decay = Decay.factor(from: known.at, to: now, perNanosecond: halfLivesPerNanosecond)
        return known.blockFactor
            * Decay.power(estimatedSuccessRate(known.good * decay, known.refused * decay), settings.exponent)
    }

    /// The mean of Beta(`priorGood` + good, refused). It is 1 until there is a refusal.
    func estimatedSuccessRate(_ good: Double, _ refused: Double) -> Double {
        let positive = settings.priorGood + good
        return positive / (positive + refused)
    }

    // MARK: Recording results

    /// Records a transaction's result. Call this once per provider, not per recipient, so that a single message cannot
    /// cause a block. Only results attributed to the upstream belong here. `reply` is the text of a refusal, for
    /// display.
    package mutating func record(
        _ evidence: Evidence, upstream: UpstreamID, provider: ProviderID, reply: String, fromFeedback: Bool,
        at now: Instant
    ) {
        guard upstreams.upstreamIDs.contains(upstream) else { return }
        let kind: Tally.Kind =
            switch (evidence, fromFeedback) {
            case (.good, false): .accepted
            case (.good, true): .confirmed
            case (.refused, false): .refused
            case (.refused, true): .refusedByFeedback
            }
        if fromFeedback { recordFeedback(upstream, isConfirmation: evidence == .good, at: now, seen: now) }
        let slot = findOrCreateSlot(upstream, provider, at: now)
        let worth = kind == .accepted ? unconfirmedAcceptWeights[upstream] : 1
        pairs[slot].add(kind, worth: worth, halfLivesPerNanosecond, at: now)
        if evidence == .refused {
            pairs[slot].lastReply = Reputation.shortened(reply)
            recordRefusal(slot, at: now)
        } else {
            recordSuccess(slot, worth: worth, at: now)
        }
        refreshFactorCache(slot)
    }

    /// Records that the upstream sent feedback at time `seen`, of which this node learned at `now`.
    mutating func recordFeedback(_ upstream: UpstreamID, isConfirmation: Bool, at now: Instant, seen: Instant) {
        func later(_ one: Instant?) -> Instant { max(one ?? seen, seen) }
        feedback[upstream].lastFeedbackAt = later(feedback[upstream].lastFeedbackAt)
        if isConfirmation { feedback[upstream].lastConfirmation = later(feedback[upstream].lastConfirmation) }
        updateUnconfirmedAcceptWeight(of: upstream, at: now)
    }

    /// Recomputes the weight of the upstream's unconfirmed 250s. A new weight also applies to those already counted.
    mutating func updateUnconfirmedAcceptWeight(of upstream: UpstreamID, at now: Instant) {
        let hasFeedback = feedback[upstream].lastFeedbackAt.map { now - $0 < Reputation.feedbackValidity } ?? false
        let worth =
            !hasFeedback ? 1 : confirmsDeliveries(upstream, at: now) ? 0 : Reputation.acceptWeightIfOnlyFailuresReported
        guard worth != unconfirmedAcceptWeights[upstream] else { return }
        unconfirmedAcceptWeights[upstream] = worth
        publications[upstream].isUrgent = true
        for slot in slots(of: upstream) { refreshFactorCache(slot) }
    }

    /// Whether the upstream's feedback recently confirmed deliveries. If so, a lack of feedback does not imply success.
    func confirmsDeliveries(_ upstream: UpstreamID, at now: Instant) -> Bool {
        feedback[upstream].lastConfirmation.map { now - $0 < Reputation.confirmationValidity } ?? false
    }

    /// Whether the upstream has recently sent feedback. If not, `status` shows it as `blind`.
    package func hasFeedback(upstream: UpstreamID, at now: Instant) -> Bool {
        upstreams.upstreamIDs.contains(upstream) && unconfirmedAcceptWeights[upstream] < 1
    }

    /// Discards the counts and lifts the blocks on all nodes (`baton upstreams reset`). A nil provider resets all
    /// providers.
    package mutating func reset(upstream: UpstreamID, provider: ProviderID?, at now: Instant) {
        guard upstreams.upstreamIDs.contains(upstream) else { return }
        let all = provider.map { [findOrCreateSlot(upstream, $0, at: now)] } ?? slots(of: upstream)
        for slot in all {
            if pairs[slot].block.phase != .open { record(.unblocked, slot) }
            pairs[slot].block.beginNextTerm(.open, at: now)
            pairs[slot].block.phaseBeganAt = now
            pairs[slot].block.lastProbe = nil
            pairs[slot].lastReply = ""
            resetCounts(slot, at: now)
        }
    }

    // MARK: Pairs

    /// The pair's index in `slots`. A provider number that is out of range counts as `other`.
    private func index(_ upstream: UpstreamID, _ provider: ProviderID) -> Int {
        let number = Int(provider.number)
        return upstream.number * Reputation.maximumProviders + (number < Reputation.maximumProviders ? number : 0)
    }

    func slot(_ upstream: UpstreamID, _ provider: ProviderID) -> Int? {
        let slot = slots[index(upstream, provider)]
        return slot == 0 ? nil : Int(slot) - 1
    }

    mutating func findOrCreateSlot(_ upstream: UpstreamID, _ provider: ProviderID, at now: Instant) -> Int {
        let index = index(upstream, provider)
        if slots[index] != 0 { return Int(slots[index]) - 1 }
        let number = ProviderID(number: UInt16(index % Reputation.maximumProviders))
        let pair = UpstreamProviderReputation(upstream: upstream, provider: number, at: now)
        let slot: Int
        if let reused = freeSlots.popLast() {
            slot = Int(reused)
            pairs[slot] = pair
            cache[slot] = FactorCache(at: now)
        } else {
            slot = pairs.count
            pairs.append(pair)
            cache.append(FactorCache(at: now))
        }
        slots[index] = UInt16(slot + 1)
        return slot
    }

    /// The slots of all pairs of one upstream, ordered by provider number.
    func slots(of upstream: UpstreamID) -> [Int] {
        let first = upstream.number * Reputation.maximumProviders
        return slots[first..<first + Reputation.maximumProviders].compactMap { $0 == 0 ? nil : Int($0) - 1 }
    }

    /// Frees the pairs whose counts have decayed to nothing.
    mutating func removeDecayedPairs(at now: Instant) {
        for index in slots.indices where slots[index] != 0 {
            let slot = Int(slots[index]) - 1
            guard pairs[slot].isNegligible(halfLivesPerNanosecond, at: now) else { continue }
            slots[index] = 0
            for peer in pairs[slot].peers {
                nodes[peer.nodeIndex].publishedSlots[pairs[slot].upstream].removeAll { $0 == UInt16(slot) }
            }
            pairs[slot].peers = []
            pairs[slot].lastReply = ""
            freeSlots.append(UInt16(slot))
        }
    }

    /// Updates the cached values that `weightFactor` reads, after the pair has changed.
    mutating func refreshFactorCache(_ slot: Int) {
        let pair = pairs[slot]
        cache[slot] = FactorCache(
            good: pair.clusterTally.weightedSuccesses(acceptedWorth: unconfirmedAcceptWeights[pair.upstream]),
            refused: pair.clusterTally.refused,
            at: pair.clusterTallyUpdatedAt, blockFactor: pair.block.weightFactor)
    }

    // MARK: Events for the log

    /// Returns the changes of block state since the last call.
    package mutating func takeEvents() -> [ReputationEvent] {
        defer { pendingEvents = [] }
        return pendingEvents
    }

    mutating func record(_ change: ReputationEvent.Change, _ slot: Int) {
        guard pendingEvents.count < Reputation.maximumEvents else { return }
        pendingEvents.append(
            ReputationEvent(upstream: pairs[slot].upstream, provider: pairs[slot].provider, change: change))
    }

    static func shortened(_ reply: String) -> String {
        reply.utf8.count <= maximumReplyLength
            ? reply : String(decoding: reply.utf8.characterSafePrefix(maximumReplyLength), as: UTF8.self)
    }

    /// FNV-1a. Unlike Swift's `Hasher`, it gives the same result on all nodes.
    static func hash(_ bytes: some Sequence<UInt8>) -> UInt64 {
        bytes.reduce(0xcbf2_9ce4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
    }
}
