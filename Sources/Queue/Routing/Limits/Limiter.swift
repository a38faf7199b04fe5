internal import Primitives

/// One limit of the cluster and this node's share of it.
struct Limiter: Sendable {
    enum Kind: UInt8, Hashable, Sendable {
        /// A rate with a period shorter than a day. The share is in millionths of the limit.
        case rate = 1
        /// A limit per UTC day. The share is the value that this node's own count may reach.
        case day = 2
        /// A limit on simultaneous connections, which `connectionsChanged` reports.
        case connections = 3
        /// A limit on simultaneous transactions for one provider.
        case transactions = 4
    }

    /// The share that represents 100% of a rate.
    static let fullRateShare = 1_000_000
    /// How much more current demand for a rate weighs than the average use, which stays high for seconds after the mail has been sent.
    static let rateDemandFactor = 10

    let key: String
    /// The hash of `key`, which identifies the limit on every node.
    let id: UInt64
    let kind: Kind
    let countedUnit: Rate.CountedUnit
    let period: Duration
    /// The cluster-wide limit: per period, per day, or for simultaneous use. Throttling, warm-up plans and budgets
    /// change it.
    var limit: Double
    /// This node's share, in the units of `kind`.
    private(set) var share = 0

    /// True if a daily limit applies to a sliding 24 hours instead of a UTC day. Both `usageFromYesterday` and today's
    /// use then count.
    var isRolling = false

    private(set) var bucket: TokenBucket
    private(set) var rateMeter = EventRateMeter()
    var dailyUsage = DailyQuotaUsage()
    /// For a rolling limit, this node's exact count for yesterday, until it is written to the cluster record.
    var unwrittenPreviousDayCount: (day: Int, record: DailyUsageRecord)?
    /// For a rolling limit, the cluster's use yesterday that still falls within the last 24 hours, rounded up to whole hours.
    var usageFromYesterday = 0
    /// The sum of the other nodes' recorded counts for today, plus `usageFromYesterday`.
    var usageElsewhere = 0
    /// The number of connections or transactions that are open on this node.
    var openCount = 0
    /// The mail waiting on this node, as reported since the last `publish`.
    var waitingCount = 0
    /// How many requests had to wait since the last `publish`. `need` is the largest of their amounts.
    private(set) var refusalCount = 0
    private(set) var largestRefusedAmount = 0
    /// When refused mail will ask again. Until then it counts as waiting, even if it has left its lane.
    private var expectedDemandAt: Instant?
    /// When this node last had demand for the limit. Only limits with recent demand or a grant are published.
    var lastDemandAt: Instant?
    /// The demand and the largest refused amount at the last `publish`.
    private(set) var lastPublishedDemand = 0
    private(set) var lastPublishedNeed = 0

    init(key: String, kind: Kind, countedUnit: Rate.CountedUnit, period: Duration, limit: Double) {
        self.key = key
        self.kind = kind
        self.countedUnit = countedUnit
        self.period = period
        self.limit = limit
        id = Limiter.hash(key)
        bucket = TokenBucket(repaymentSeconds: max(10, period.inSeconds))
    }

    /// FNV-1a, 64 bits.
    static func hash(_ key: String) -> UInt64 {
        key.utf8.reduce(0xcbf2_9ce4_8422_2325) { ($0 ^ UInt64($1)) &* 0x0000_0100_0000_01b3 }
    }

    /// The sum of shares that the cluster can hand out, in the units of `kind`.
    var totalShares: Int { kind == .rate ? Limiter.fullRateShare : Int(min(max(limit, 0), 1e12)) }

    /// For a rate, the cluster's limit per second.
    var perSecond: Double { limit / period.inSeconds }

    /// The part of `totalShares` that the nodes can divide now.
    var availableShares: Int { max(0, totalShares - usageFromYesterday) }

    /// The largest part of a daily limit that a node reserves in advance. Only a single larger transaction can exceed it.
    var largestReservation: Int { max(10, totalShares / 20) }

    func chargedAmount(_ recipients: Int) -> Int { countedUnit == .messages ? 1 : max(1, recipients) }

    /// Takes over the use and share of the limiter that had this key before a reload, keeping the new limit.
    mutating func inheritState(_ before: Limiter) {
        guard before.kind == kind, before.period == period, before.countedUnit == countedUnit else { return }
        let (limit, isRolling) = (limit, isRolling)
        self = before
        (self.limit, self.isRolling) = (limit, isRolling)
    }

    // MARK: This node's share

    /// The equal share of each of `known` nodes, rounded down so that their sum does not exceed the limit.
    func equalShare(known: Int) -> Int { totalShares / max(1, known) }

    mutating func set(share: Int, at now: Instant) {
        self.share = share
        guard kind == .rate else { return }
        let rate = perSecond * min(1, Double(share) / Double(Limiter.fullRateShare))
        bucket.set(rate: rate, capacity: max(1, rate * burstSeconds), at: now)
    }

    /// The bucket's capacity in seconds of the rate: 5% of the period, and at least 0.25 s to absorb coarse timers.
    private var burstSeconds: Double { max(0.25, period.inSeconds * 0.05) }

    // MARK: Consuming

    /// Nil if `amount` is available now; otherwise the time at which to ask again.
    mutating func blockedUntil(for amount: Int, at now: Instant) -> Instant? {
        let until: Instant?
        switch kind {
        case .rate: until = bucket.blockedUntil(for: Double(amount), at: now)
        case .day:
            // A transaction larger than the whole daily limit counts as the limit, or it could never be sent.
            let needed = dailyUsage.used + min(amount, max(1, totalShares))
            if needed <= share, needed <= dailyUsage.reserved(at: now) {
                until = nil
            } else {
                until = now + Limits.retryInterval
            }
        case .connections: until = nil
        case .transactions: until = openCount < share ? nil : now + Limits.retryInterval
        }
        guard until != nil else { return nil }
        refusalCount += 1
        largestRefusedAmount = max(largestRefusedAmount, amount)
        return until
    }

    mutating func consume(_ recipients: Int, at now: Instant) {
        let amount = chargedAmount(recipients)
        switch kind {
        case .rate: bucket.consume(Double(amount))
        case .day: dailyUsage.consume(min(amount, max(1, totalShares)))
        case .connections: return
        case .transactions: openCount += 1
        }
        rateMeter.add(amount, at: now)
    }

    mutating func giveBack(_ amount: Int) {
        switch kind {
        case .rate: bucket.giveBack(Double(amount))
        case .day: dailyUsage.giveBack(min(amount, max(1, totalShares)))
        case .connections: return
        case .transactions: openCount = max(0, openCount - 1)
        }
        rateMeter.remove(amount)
    }

    /// This node's demand for a rate limit, which the coordinator uses as its weight. A backlog counts as at most one second of the
    /// rate, so that it cannot starve other nodes.
    func rateDemand(due: Int, at now: Instant) -> Int {
        let secondsWorth = max(2, Int(perSecond))
        return Limiter.rateDemandFactor * min(due + rateMeter.lastSecondCount(at: now), secondsWorth)
    }

    mutating func expectDemand(at time: Instant) { expectedDemandAt = max(expectedDemandAt ?? time, time) }

    /// Returns the demand accumulated since the last call, and resets it.
    mutating func takeDemand(at now: Instant) -> (due: Int, need: Int) {
        defer {
            waitingCount = 0
            refusalCount = 0
            largestRefusedAmount = 0
        }
        let isExpected = expectedDemandAt.map { now < $0 } ?? false
        lastPublishedDemand = max(waitingCount, refusalCount, isExpected ? 1 : 0)
        lastPublishedNeed = largestRefusedAmount
        return (lastPublishedDemand, lastPublishedNeed)
    }
}
