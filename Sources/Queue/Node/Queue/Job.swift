internal import Primitives
internal import Routing
internal import SMTP

typealias JobKey = SlabKey

/// The recipients of one message that share a route and a mailbox provider within one try.
struct Job: Sendable {
    enum Phase: Hashable, Sendable {
        case ready(upstream: UpstreamID)
        case running(ConnectionID)
        /// The job's outcome waits for a read of the message, which a report quotes.
        case awaitingContentRead
        case unassigned
    }

    let message: MessageKey
    private(set) var recipients: [UInt32]
    let route: Int
    /// The `QueueReview.generation` of upstreams, routes and rules in which the job was created.
    private(set) var routingGeneration: UInt32 = 0
    private(set) var provider: ProviderID
    /// The upstreams that rejected the job in this try.
    private(set) var tried: Router.UpstreamMask = 0
    /// The upstreams that lack a capability which the message needs, such as SMTPUTF8.
    private(set) var incapableUpstreams: Router.UpstreamMask = 0
    /// Whether the job queues with the retries: it is not a first try, or it has had to wait.
    private(set) var isRetry: Bool
    /// When the try began.
    let tryStartedAt: WallTime
    private(set) var queued: Instant
    /// The job's groups in the fair queue. The destination is the domain of its first recipient.
    private(set) var fairKey: FairKey
    private(set) var priority: Int8 = 0
    private(set) var phase = Phase.unassigned
    /// The backed-off destination whose concurrency window this job counts against. `hasDestinationResult` says whether
    /// the job has shown that destination to work or to defer.
    private(set) var backedOffDestination: DestinationKey?
    private(set) var hasDestinationResult = false
    /// The job's position in its lane, while it is ready.
    private(set) var queuePosition = Lane.QueuePosition.none
    /// Whether the job has had a transaction. The remainder of such a job goes ahead of other jobs.
    private(set) var hasHadTransaction = false
    /// Whether this job has found a reused connection dead and was retried. A second dead connection counts as a rejection.
    private(set) var hadStaleConnection = false
    private(set) var needsFreshConnection = false
    /// No upstream of the route offers SMTPUTF8, so the message may be converted to ASCII, which can break signatures.
    private(set) var mayDowngradeToASCII = false
    /// The upstream that has the job only because the canaries of its usual one fail.
    private(set) var divertedTo: UInt8?
    /// The failures that made the job fail over in this try.
    @BoxedOptional private(set) var failures: [TransactionFailure]? = nil
    /// The upstreams that the job has left because they stalled.
    private(set) var stalledUpstreams: Router.UpstreamMask = 0
    /// Whether all rejections in this try were permanent.
    private(set) var isRefusedPermanently = true
    /// Whether the job holds a reservation of its upstream's limits.
    private(set) var hasLimitReservation = false
    /// The upstream and source address that this try prefers.
    private(set) var greylisting: GreylistedSource?
    /// How often the job was repeated in this try because of a concurrency limit.
    private(set) var concurrencyRetries: UInt8 = 0
    /// The rejection from the last upstream that lacked a needed capability. It is reported if no upstream can carry the message.
    @BoxedOptional private(set) var missingCapabilityReply: Reply? = nil
    /// With direct delivery, set once the domain's hosts are known.
    @BoxedOptional private(set) var direct: DirectTry? = nil
}

extension Job {
    // MARK: Queueing

    mutating func move(to place: Phase) { self.phase = place }
    mutating func wait(at standing: Lane.QueuePosition) { self.queuePosition = standing }
    mutating func moveToRetries() { isRetry = true }
    mutating func holdReservation() { hasLimitReservation = true }
    mutating func releaseReservation() { hasLimitReservation = false }

    mutating func leaveLane() {
        phase = .unassigned
        queuePosition = .none
    }

    // MARK: Recipients

    mutating func restrict(to remaining: [UInt32]) { recipients = remaining }
    mutating func regroup(destination: UInt64) { fairKey.destination = destination }

    /// A job in the same try, without this one's place, reservation or share of a window.
    func splitJob(for recipients: [UInt32]) -> Job {
        var part = self
        part.recipients = recipients
        part.leaveLane()
        part.hasLimitReservation = false
        part.backedOffDestination = nil
        return part
    }

    // MARK: Transactions

    mutating func begin(on connection: ConnectionID) {
        phase = .running(connection)
        hasHadTransaction = true
        needsFreshConnection = false
    }

    /// Continues the try with the recipients that a transaction has left undecided.
    mutating func proceed(with remaining: [UInt32], at now: Instant) {
        recipients = remaining
        phase = .unassigned
        queued = now
    }

    /// Gives up the precedence of a job that has begun, and the need for a new connection.
    mutating func resetQueuePrecedence() {
        hasHadTransaction = false
        needsFreshConnection = false
    }

    mutating func requireFreshConnection() {
        hadStaleConnection = true
        needsFreshConnection = true
    }

    mutating func retryAfterConcurrencyLimit() {
        concurrencyRetries += 1
        isRetry = true
        resetQueuePrecedence()
    }

    // MARK: Failover

    mutating func markTried(_ upstream: UpstreamID) { tried |= .only(upstream) }
    mutating func avoid(stalled upstream: UpstreamID) { stalledUpstreams |= .only(upstream) }
    mutating func divert(to upstream: UpstreamID) { divertedTo = UInt8(upstream.number) }
    mutating func forgetFailures() { failures = nil }

    /// Leaves an upstream out. It might have accepted the job, which therefore cannot bounce in this try.
    mutating func skipUpstream(_ upstream: UpstreamID) {
        markTried(upstream)
        isRefusedPermanently = false
    }

    mutating func record(_ failure: TransactionFailure, isPermanent: Bool) {
        failures = (failures ?? []) + [failure]
        if failure.cause != .stall, !isPermanent { isRefusedPermanently = false }
        // At the next upstream the job queues behind those already waiting.
        hasHadTransaction = false
    }

    mutating func recordMissingCapability(_ reply: Reply, at upstreams: Router.UpstreamMask) {
        incapableUpstreams |= upstreams
        missingCapabilityReply = reply
    }

    mutating func forgetMissingCapabilities() { incapableUpstreams = 0 }

    mutating func allowDowngrade() {
        mayDowngradeToASCII = true
        forgetMissingCapabilities()
    }

    // MARK: The destination

    mutating func setDirectTry(_ next: DirectTry) { direct = next }
    mutating func forgetHosts() { direct = nil }
    mutating func learn(provider: ProviderID) { self.provider = provider }
    mutating func recordSourceFailure() { greylisting?.failedToConnect() }
    mutating func recordDestinationResult() { hasDestinationResult = true }
    mutating func leaveDestinationWindow() -> DestinationKey? { backedOffDestination.take() }
}
