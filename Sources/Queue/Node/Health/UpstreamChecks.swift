internal import Primitives
internal import Routing
package import SMTP

/// A sender whose mail has been delivered more than once.
package struct UsualSender: Sendable {
    /// Stands for the `From` address, since VERP gives every message another envelope sender.
    let key: UInt64
    package fileprivate(set) var address: Address
    /// Whether `address` is also the `From` address.
    package fileprivate(set) var isAuthor = false
    /// The upstreams on the routes of its mail.
    fileprivate var upstreams: Router.Mask = 0
    fileprivate var count = 0
    fileprivate var last: Instant
}

/// Each upstream's `UpstreamCheck`, and the senders to try in them.
struct UpstreamChecks: Sendable {
    /// After a burst of ten, one delivery in two seconds is sampled.
    private static let sampleInterval = Duration.seconds(2)
    private static let sampleCredit = Duration.seconds(-20)
    private static let sendersKept = 64
    private static let sendersChecked = 5
    private static let memory = Duration.days(2)

    private var checks: [Int: UpstreamCheck] = [:]
    private var senders: [UInt64: UsualSender] = [:]
    private var nextSample = Instant(nanoseconds: 0)

    /// Nil before an upstream's first check is planned. Setting nil discards what is known of it.
    subscript(lane: Int) -> UpstreamCheck? {
        get { checks[lane] }
        set { checks[lane] = newValue }
    }

    /// Real mail proves what a check would.
    mutating func connected(to lane: Int, at now: Instant) { checks[lane, default: .init(dueAt: now)].pass(at: now) }

    func wantsSample(at now: Instant) -> Bool { now >= nextSample }

    mutating func sample(
        _ address: Address, author: UInt32, deliveredBy lane: Int, of upstreams: Router.Mask, at now: Instant
    ) {
        nextSample = max(nextSample, now + UpstreamChecks.sampleCredit) + UpstreamChecks.sampleInterval
        let key = author == 0 ? address.senderKey(user: "") : UInt64(author) ^ address.destinationKey
        if senders[key] == nil, senders.count >= UpstreamChecks.sendersKept,
            let oldest = senders.values.min(by: { $0.last < $1.last })
        {
            senders[oldest.key] = nil
            for lane in checks.keys { checks[lane]?.forget(oldest) }
        }
        var sender = senders[key] ?? UsualSender(key: key, address: address, last: now)
        sender.address = address
        sender.isAuthor = author == address.authorHash
        sender.upstreams |= upstreams
        sender.count += 1
        sender.last = now
        senders[key] = sender
        connected(to: lane, at: now)
        checks[lane]?.note(sender, rejection: nil)
    }

    /// The most frequent first.
    func usualSenders(at now: Instant) -> [UsualSender] {
        senders.values.filter { $0.count > 1 && now - $0.last < UpstreamChecks.memory }
            .sorted { ($0.count, $0.key) > ($1.count, $1.key) }
    }

    func sendersToCheck(at lane: Int, _ now: Instant) -> [UsualSender] {
        let routed = usualSenders(at: now).filter {
            $0.upstreams.has(upstream: lane) && !$0.address.isInternationalized
        }
        return Array(routed.prefix(UpstreamChecks.sendersChecked))
    }

    /// New mail shows which upstreams each sender may use now.
    mutating func routesChanged() {
        for key in senders.keys { senders[key]?.upstreams = 0 }
        for lane in checks.keys { checks[lane]?.forgetSenders() }
    }
}
