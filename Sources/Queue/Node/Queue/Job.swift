internal import Primitives
internal import Routing
internal import SMTP

typealias JobKey = SlabKey

/// The recipients of one message that share a route and a mailbox provider within one try.
struct Job: Sendable {
    enum Place: Hashable, Sendable {
        case ready(upstream: Int)
        case running(ConnectionID)
        /// The job's outcome waits for a read of the message, which a report quotes.
        case settling
        case unplaced
    }

    let message: MessageKey
    var recipients: [UInt32]
    let route: Int
    /// The `QueueReview.generation` of upstreams, routes and rules in which the job was created.
    var generation: UInt32 = 0
    var provider: ProviderID
    /// The upstreams that rejected the job in this try.
    var tried: Router.Mask = 0
    /// The upstreams that lack a capability which the message needs, such as SMTPUTF8.
    var lacking: Router.Mask = 0
    /// Whether the job queues with the retries: it is not a first try, or it has had to wait.
    var isRetry: Bool
    /// When the try began.
    let begun: WallTime
    var queued: Instant
    /// The job's groups in the fair queue. The destination is the domain of its first recipient.
    var fairKey: FairKey
    var priority: Int8 = 0
    var place = Place.unplaced
    /// The backed-off destination whose concurrency window this job counts against. `hasEvidence` says whether the job has shown
    /// that destination to work or to defer.
    var countedBy: DestinationKey?
    var hasEvidence = false
    /// The job's position in its lane, while it is ready.
    var standing = Lane.Standing.none
    /// Whether the job has had a transaction. The remainder of such a job goes ahead of other jobs.
    var hasBegun = false
    /// Whether this job has found a reused connection dead and was retried. A second dead connection counts as a rejection.
    var hadStaleConnection = false
    var needsFreshConnection = false
    /// No upstream of the route offers SMTPUTF8, so the message may be converted to ASCII, which can break signatures.
    var mayDowngrade = false
    /// The failures that made the job fail over in this try.
    @Rare var failures: [Failure]? = nil
    /// The upstreams that the job has left because they stalled.
    var stalledAt: Router.Mask = 0
    /// Whether all rejections in this try were permanent.
    var isRefusedPermanently = true
    /// Whether the job holds a reservation of its upstream's limits.
    var hasToken = false
    /// The upstream and source address that this try prefers.
    var greylisting: Greylisting?
    /// How often the job was repeated in this try because of a concurrency limit.
    var concurrencyRetries: UInt8 = 0
    /// The rejection from the last upstream that lacked a needed capability. It is reported if no upstream can carry the message.
    @Rare var lack: Reply? = nil
    /// With direct delivery, set once the domain's hosts are known.
    @Rare var direct: DirectTry? = nil
}
