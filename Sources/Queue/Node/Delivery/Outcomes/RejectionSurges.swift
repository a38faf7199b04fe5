internal import Primitives
internal import Routing
internal import SMTP

/// Counts unknown-user replies for addresses that used to work, per mailbox provider, and decides when they are a surge.
///
/// Mailboxes do close, but a list loses only a few percent a month. A surge is at least `threshold` such addresses within an hour
/// that make up a fifth of the provider's results. Rejections in SMTP replies are compared with the deliveries since the first of
/// them, which detects an outage at once. Bounces that a relay reports arrive long after their deliveries, so they are compared
/// with all deliveries of the last one to two hours.
struct RejectionSurges: Sendable {
    typealias ProviderKey = RecentRefusals.RefusalSource

    struct ProviderRejections: Sendable {
        /// The provider's name, or the recipient domain if its provider is unknown.
        let name: String
        /// The rejected addresses of the last hour, oldest first.
        fileprivate(set) var rejected = Deque<(address: Address, at: WallTime, deliveries: UInt32)>()
        fileprivate(set) var lastRejected: WallTime
        fileprivate(set) var lastReply = ""
        /// False once a rejected address has accepted mail again.
        fileprivate(set) var isRejecting = true
    }

    static let threshold = 10
    /// Beyond these bounds, further providers are not watched and further addresses are not counted.
    static let maximumProviders = 1000
    static let maximumRejected = 50_000
    private static let deliveriesPerRejection = 4
    private static let window = Duration.hours(1)
    private static let counterCount = 4096

    private(set) var providers: [ProviderKey: ProviderRejections] = [:]
    private var rejectedCount = 0
    /// Wrapping counts of deliveries, by the hash of the place. A collision only makes detection less sensitive.
    private var deliveryCountsByHash = [UInt32](repeating: 0, count: counterCount)
    /// The counts at the start of the current and the previous window.
    private var deliveryCountsAtWindowStart: (current: [UInt32], previous: [UInt32])
    private var windowStart = Instant(nanoseconds: 0)

    init() { deliveryCountsAtWindowStart = (deliveryCountsByHash, deliveryCountsByHash) }

    mutating func recordDelivery(at place: ProviderKey, wasRejected: Bool, _ now: Instant) {
        advanceWindow(now)
        deliveryCountsByHash[RejectionSurges.counterIndex(of: place)] &+= 1
        if wasRejected { providers[place]?.isRejecting = false }
    }

    /// Notes a rejection of a known address, whether or not it counts towards a surge.
    mutating func recordRejection(at place: ProviderKey, named name: String, _ reply: Reply, _ now: WallTime) {
        guard providers[place] != nil || providers.count < RejectionSurges.maximumProviders else { return }
        providers[place, default: ProviderRejections(name: name, lastRejected: now)].lastRejected = now
        providers[place]?.lastReply = String(reply.description.prefix(Suppression.maximumReasonLength))
        providers[place]?.isRejecting = true
    }

    /// Counts a rejected address; call `rejected` first. Returns whether the provider's rejections are now a surge.
    mutating func countTowardsSurge(_ address: Address, at place: ProviderKey, isReported: Bool, _ now: Now) -> Bool {
        guard providers[place] != nil, rejectedCount < RejectionSurges.maximumRejected else { return false }
        advanceWindow(now.instant)
        let counter = RejectionSurges.counterIndex(of: place)
        let delivered = deliveryCountsByHash[counter]
        providers[place]?.rejected.append((address, now.wall, delivered))
        rejectedCount += 1
        guard let rejected = providers[place]?.rejected, rejected.count >= RejectionSurges.threshold else {
            return false
        }
        if isReported {
            // These deliveries include the ones that bounced.
            let all = Int(delivered &- deliveryCountsAtWindowStart.previous[counter])
            return all - rejected.count <= rejected.count * RejectionSurges.deliveriesPerRejection
        }
        let between = delivered &- rejected[rejected.count - RejectionSurges.threshold].deliveries
        return between <= RejectionSurges.threshold * RejectionSurges.deliveriesPerRejection
    }

    /// Removes and returns up to `limit` addresses that were rejected at or before `time`, oldest first.
    mutating func takeRejectedAddresses(_ limit: Int, at place: ProviderKey, until time: WallTime) -> [Address] {
        var taken: [Address] = []
        while taken.count < limit, let oldest = providers[place]?.rejected.first, oldest.at <= time {
            _ = providers[place]?.rejected.popFirst()
            taken.append(oldest.address)
        }
        rejectedCount -= taken.count
        return taken
    }

    /// Drops up to `limit` rejections that have left the window, and the provider once it has none.
    mutating func expire(_ limit: Int, at place: ProviderKey, _ now: WallTime) {
        let start = now + (.zero - RejectionSurges.window)
        _ = takeRejectedAddresses(limit, at: place, until: start)
        if let provider = providers[place], provider.rejected.isEmpty, provider.lastRejected <= start {
            providers[place] = nil
        }
    }

    private mutating func advanceWindow(_ now: Instant) {
        guard now - windowStart >= RejectionSurges.window else { return }
        deliveryCountsAtWindowStart = (
            deliveryCountsByHash,
            now - windowStart < RejectionSurges.window * 2 ? deliveryCountsAtWindowStart.current : deliveryCountsByHash
        )
        windowStart = now
    }

    private static func counterIndex(of place: ProviderKey) -> Int { Int(place.hashKey % UInt64(counterCount)) }
}
