package import Primitives

/// Enforces the cluster-wide sending limits of each upstream.
///
/// Every limit belongs to a *scope* (an upstream, or an account that several upstreams share) or to a *pair* of a scope
/// and a mailbox provider. Each node keeps within its share of the limit. A single node has the whole limit. In a
/// cluster, a node has the share that the `LimitCoordinator` grants it, or an equal share if there is no coordinator or
/// no demand. The nodes exchange the gossip records `limits/demand`, `limits/grants` and `limits/pace` at every
/// heartbeat. Daily counts are also stored in the cluster records `count/…`, so that they survive restarts.
///
/// The caller passes on cluster events through `updateNodes`, `applyGossip` and `recordChanged`. At every heartbeat it reports
/// waiting mail through `recordDemand`, and then calls `publish` and `recordsToWrite`.
package struct Limits: Sendable {
    package enum ReservationResult: Hashable, Sendable {
        case granted
        /// Nothing was reserved. Retry at the given time.
        case wait(until: Instant)
    }

    /// How soon to retry while this node's share is used up or missing. It is short, because any heartbeat may bring a new grant.
    static let retryInterval = Duration.milliseconds(250)
    /// Provider numbers from this value on count as `other`.
    static let maximumProviders = 512
    /// Once this many limiters exist, new pairs share the limits of the provider `other`.
    static let maximumLimiters = 4096

    struct AccountScope: Sendable {
        let name: String
        var upstreamIndices: [UpstreamID] = []
        var limiterIndices: [Int] = []
        var connectionLimiterIndex = 0
        var warmup: (limiter: Int, plan: WarmUp)?
    }

    struct UpstreamProviderPair: Sendable {
        var isInitialized = false
        var limiterIndices: [Int] = []
        var transactionLimiterIndex: Int?
    }

    let me: String
    let processStartOrder: UInt64
    var scopes: [AccountScope] = []
    var scopeIndexByUpstream: [Int] = []
    /// `maximumProviders` entries per upstream, indexed by `pairIndex`.
    var upstreamProviderPairs: [UpstreamProviderPair]
    /// Per upstream, whether any limit applies to its transactions. This is a fast path: most upstreams have none.
    var hasLimitsByUpstream: [Bool]
    /// Per upstream, the daily limiter that enforces its budget (`LimitsQuotas`).
    var budgetLimiterIndices: [Int?] = []
    let providerLimitsByUpstream: [[String: ProviderLimits]]
    let maximumConnections: [Int]
    let providerNumbers: [String: ProviderID]
    private let providerNames: [ProviderID: String]

    var limiters: [Limiter] = []
    private(set) var limiterIndexByKey: [String: Int] = [:]
    var openConnectionsByUpstream: [Int]
    /// Per upstream, the amount of mail that was waiting at the last `publish`. `nextWaitingCountByUpstream`
    /// accumulates it for the next `publish`.
    var waitingCountByUpstream: [Int]
    var nextWaitingCountByUpstream: [Int]

    // State of the exchange with other nodes (`LimitsExchange.swift`).
    var liveNodeNames: [String]
    var knownNodeCount = 1
    /// The smallest group of nodes that can keep delivering when cut off from the rest: a majority of a journal's replicas.
    package internal(set) var quorum = Int.max
    /// How often the nodes exchange gossip.
    package internal(set) var heartbeatInterval = Duration.milliseconds(250)
    var shareMode = ShareMode.alone
    var peers: [String: LimitsPeer] = [:]
    var followedCoordinator: FollowedCoordinator?
    var coordinator: LimitCoordinator?
    var highestTerm: UInt64 = 0
    var coordinatorVacantSince: Instant?
    var coordinatorWaitDeadline: Instant?
    var publishSequence: UInt64 = 0
    /// The next time at which the passing of time alone can change the shares, for example because the grants expire.
    var nextShareUpdateAt = Instant.distantFuture
    /// The last published value of each gossip record, by key.
    var publishedGossipByKey: [String: [UInt8]] = [:]

    // State of the cluster records (`LimitsRecords.swift`).
    var dailyUsageRecords: [String: [Int: [String: DailyUsageRecord]]] = [:]
    var wallClockState: (offset: Int64, day: Int, hour: Int)?
    var startedAt: Instant?
    var warmupStartDays: [String: Int] = [:]
    var warmupsWritten: Set<String> = []
    var dailyEqualShares: [Int: Int] = [:]
    private let layout = InPlaceAccessMarker()

    /// - Parameters:
    ///   - me: This node's name, in the form in which `applyGossip` receives its peers' names.
    ///   - processStartOrder: Orders the cluster's processes, approximately, by start time. The oldest becomes the coordinator.
    ///   - providers: Provider numbers by name, including all those in `providerLimitsByUpstream`. An unlisted provider
    ///     is named `#NUMBER`.
    package init(
        upstreams: [Upstream], me: String, processStartOrder: UInt64 = 0, providers: [String: ProviderID] = [:]
    ) {
        self.me = me
        self.processStartOrder = processStartOrder
        liveNodeNames = [me]
        providerNumbers = providers.merging(["other": .other]) { given, _ in given }
        providerNames = Dictionary(providerNumbers.map { ($1, $0) }, uniquingKeysWith: { min($0, $1) })
        providerLimitsByUpstream = upstreams.map(\.perProvider)
        maximumConnections = upstreams.map { max(1, $0.maximumConnections) }
        upstreamProviderPairs = Array(
            repeating: UpstreamProviderPair(), count: upstreams.count * Limits.maximumProviders)
        hasLimitsByUpstream = upstreams.map { _ in false }
        openConnectionsByUpstream = upstreams.map { _ in 0 }
        waitingCountByUpstream = openConnectionsByUpstream
        nextWaitingCountByUpstream = openConnectionsByUpstream
        for index in upstreams.upstreamIDs { add(upstreams[index], index) }
        for index in upstreams.upstreamIDs { markLimited(index) }
        applyShares(at: Instant(nanoseconds: 0))
    }

    // MARK: Creating limiters

    private mutating func add(_ upstream: Upstream, _ index: UpstreamID) {
        let name = upstream.account.map { "account:\($0)" } ?? upstream.name
        let scope = scopes.firstIndex { $0.name == name } ?? scopes.count
        if scope == scopes.count { scopes.append(AccountScope(name: name)) }
        scopes[scope].upstreamIndices.append(index)
        scopeIndexByUpstream.append(scope)
        scopes[scope].connectionLimiterIndex = findOrCreateLimiter(
            "\(name) connections", .connections, .messages, period: .zero,
            limit: Double(max(1, upstream.maximumConnections)))
        for rate in upstream.rates {
            let limiter = findOrCreateLimiter(name, rate)
            if !scopes[scope].limiterIndices.contains(limiter) { scopes[scope].limiterIndices.append(limiter) }
        }
        if let plan = upstream.warmup {
            let limiter = findOrCreateLimiter(
                "\(name) warmup", .day, plan.from.countedUnit, period: .days(1), limit: plan.from.perSecond * 86_400)
            if !scopes[scope].limiterIndices.contains(limiter) { scopes[scope].limiterIndices.append(limiter) }
            scopes[scope].warmup = (limiter, plan)
        }
        addBudget(of: upstream)
    }

    private mutating func findOrCreateLimiter(_ owner: String, _ rate: Rate) -> Int {
        let isDay = rate.period >= .days(1)
        let unit = isDay ? "d" : rate.period >= .hours(1) ? "h" : rate.period >= .minutes(1) ? "m" : "s"
        // `/d` and `/24h` share a key, so the counts survive a change between them, and nodes that differ in this share one limit.
        let index = findOrCreateLimiter(
            "\(owner) \(rate.countedUnit == .messages ? "messages" : "recipients")-\(unit)", isDay ? .day : .rate,
            rate.countedUnit, period: rate.period, limit: rate.count)
        if rate.isRolling {
            limiters[index].isRolling = true
            updateUsageElsewhere(index)
        }
        return index
    }

    /// Finds or creates the limiter with this key, and returns its index. An existing limiter gets the lower of the two
    /// limits.
    mutating func findOrCreateLimiter(
        _ key: String, _ kind: Limiter.Kind, _ counted: Rate.CountedUnit, period: Duration, limit: Double
    ) -> Int {
        if let index = limiterIndexByKey[key] {
            limiters[index].limit = min(limiters[index].limit, limit)
            return index
        }
        limiters.append(Limiter(key: key, kind: kind, countedUnit: counted, period: period, limit: limit))
        limiterIndexByKey[key] = limiters.count - 1
        let index = limiters.count - 1
        if kind == .day, let wallClockState { loadDailyUsage(of: index, day: wallClockState.day) }
        return index
    }

    func name(of provider: ProviderID) -> String { providerNames[provider] ?? "#\(provider.number)" }

    /// The pair's index in `upstreamProviderPairs`. Creates its limiters on first use.
    mutating func findOrCreatePair(_ upstream: UpstreamID, _ provider: ProviderID, at now: Instant) -> Int {
        let index = Limits.pairIndex(upstream, provider)
        if !upstreamProviderPairs[index].isInitialized { createPairLimiters(upstream, index, at: now) }
        return index
    }

    static func pairIndex(_ upstream: UpstreamID, _ provider: ProviderID) -> Int {
        upstream.number * maximumProviders + (Int(provider.number) < maximumProviders ? Int(provider.number) : 0)
    }

    private mutating func markLimited(_ upstream: UpstreamID) {
        let scope = scopeIndexByUpstream[upstream]
        hasLimitsByUpstream[upstream] =
            !scopes[scope].limiterIndices.isEmpty || !providerLimitsByUpstream[upstream].isEmpty
            || budgetLimiterIndices[upstream] != nil
    }

    private mutating func createPairLimiters(_ upstream: UpstreamID, _ index: Int, at now: Instant) {
        upstreamProviderPairs[index].isInitialized = true
        if let budget = budgetLimiterIndices[upstream] { upstreamProviderPairs[index].limiterIndices.append(budget) }
        let provider = ProviderID(number: UInt16(index % Limits.maximumProviders))
        let named = name(of: provider)
        let owner = "\(scopes[scopeIndexByUpstream[upstream]].name)@\(named)"
        if let limits = providerLimitsByUpstream[upstream][named] ?? providerLimitsByUpstream[upstream]["*"] {
            guard limiters.count + limits.rates.count < Limits.maximumLimiters else {
                if provider != .other {
                    upstreamProviderPairs[index] = upstreamProviderPairs[findOrCreatePair(upstream, .other, at: now)]
                }
                return
            }
            for rate in limits.rates {
                upstreamProviderPairs[index].limiterIndices.append(findOrCreateLimiter(owner, rate))
            }
            if let maximum = limits.maximumConnections {
                let limiter = findOrCreateLimiter(
                    "\(owner) connections", .transactions, .messages, period: .zero, limit: Double(max(1, maximum)))
                upstreamProviderPairs[index].limiterIndices.append(limiter)
                upstreamProviderPairs[index].transactionLimiterIndex = limiter
            }
        }
        for limiter in upstreamProviderPairs[index].limiterIndices { applyShare(limiter, at: now) }
    }

    // MARK: Reserving

    package func hasLimits(upstream: UpstreamID) -> Bool { hasLimitsByUpstream[upstream] }

    /// Whether mail for this provider is subject to limits that the upstream's other mail is not.
    package func hasOwnLimits(upstream: UpstreamID, provider: ProviderID) -> Bool {
        upstreamProviderPairs[Limits.pairIndex(upstream, provider)].limiterIndices.contains {
            $0 != budgetLimiterIndices[upstream]
        }
    }

    /// Reserves capacity for one transaction from every limit that applies, or from none if one of them is exhausted.
    package mutating func reserve(
        upstream: UpstreamID, provider: ProviderID, recipients: Int,
        at now: Instant
    ) -> ReservationResult {
        if now >= nextShareUpdateAt { updateShareMode(at: now) }
        let scope = scopeIndexByUpstream[upstream]
        let pair = findOrCreatePair(upstream, provider, at: now)
        if hasLimitsByUpstream[upstream] {
            var until: Instant?
            for index in scopes[scope].limiterIndices {
                extendWaitForLimiter(index, recipients, &until, at: now)
            }
            for index in upstreamProviderPairs[pair].limiterIndices {
                extendWaitForLimiter(index, recipients, &until, at: now)
            }
            if let until { return .wait(until: max(until, now + .milliseconds(1))) }
            for index in scopes[scope].limiterIndices {
                limiters[index].consume(recipients, at: now)
            }
            for index in upstreamProviderPairs[pair].limiterIndices {
                limiters[index].consume(recipients, at: now)
            }
        }
        return .granted
    }

    private mutating func extendWaitForLimiter(
        _ index: Int, _ recipients: Int, _ until: inout Instant?, at now: Instant
    ) {
        let amount = limiters[index].chargedAmount(recipients)
        guard var wait = limiters[index].blockedUntil(for: amount, at: now) else { return }
        // Recheck within a minute rather than at midnight, because other nodes may return unused reservations.
        if limiters[index].kind == .day, isDailyLimitExhausted(index), let end = dayEnd {
            wait = max(wait, min(end, now + .minutes(1)))
        }
        // Cap the wait, because the coordinator may soon give this node the whole rate in response to its demand.
        if limiters[index].kind == .rate, limiters[index].share < limiters[index].totalShares {
            let part = Double(limiters[index].share) / Double(limiters[index].totalShares)
            let expected = max(min(wait - now, .days(1)) * part, Limits.retryInterval)
            wait = min(wait, now + min(expected, .minutes(1)))
            limiters[index].expectDemand(at: wait)
        }
        until = max(until ?? wait, wait)
    }

    /// Undoes `reserve` for a transaction that never reached MAIL.
    package mutating func giveBack(upstream: UpstreamID, provider: ProviderID, recipients: Int, at now: Instant) {
        let scope = scopeIndexByUpstream[upstream]
        let pair = findOrCreatePair(upstream, provider, at: now)
        for index in scopes[scope].limiterIndices {
            limiters[index].giveBack(limiters[index].chargedAmount(recipients))
        }
        for index in upstreamProviderPairs[pair].limiterIndices {
            limiters[index].giveBack(limiters[index].chargedAmount(recipients))
        }
    }

    /// Returns the reservation for recipients that were taken out of a transaction.
    package mutating func reduceReservation(
        upstream: UpstreamID, provider: ProviderID, recipients: Int, at now: Instant
    ) {
        guard recipients > 0 else { return }
        let scope = scopeIndexByUpstream[upstream]
        let pair = findOrCreatePair(upstream, provider, at: now)
        for index in scopes[scope].limiterIndices + upstreamProviderPairs[pair].limiterIndices
        where limiters[index].countedUnit != .messages {
            limiters[index].giveBack(recipients)
        }
    }

    /// Ends a transaction that `reserve` granted, whatever its result, and frees its place in the provider's
    /// `maximumConnections`. Do not call this after `giveBack`.
    package mutating func finishTransaction(upstream: UpstreamID, provider: ProviderID, at now: Instant) {
        let pair = findOrCreatePair(upstream, provider, at: now)
        guard let index = upstreamProviderPairs[pair].transactionLimiterIndex else { return }
        limiters[index].openCount = max(0, limiters[index].openCount - 1)
    }

    // MARK: Connections

    /// The number of connections that this node may have open to the upstream. Surplus connections must be closed as
    /// soon as they are idle, because another node is waiting for them.
    package func allowedConnections(upstream: UpstreamID, at now: Instant) -> Int {
        let scope = scopes[scopeIndexByUpstream[upstream]]
        let share = limiters[scope.connectionLimiterIndex].share
        guard scope.upstreamIndices.count > 1 else { return min(share, maximumConnections[upstream]) }
        // The upstreams of an account share its connections. Each upstream with waiting mail gets at least one connection. If there
        // are too few connections for that, the upstreams take turns.
        let wanting = scope.upstreamIndices.filter {
            $0 == upstream || waitingCountByUpstream[$0] > 0 || openConnectionsByUpstream[$0] > 0
        }
        let others = wanting.filter { $0 != upstream }
        if wanting.count <= share {
            return min(
                share - others.reduce(0) { $0 + max(1, openConnectionsByUpstream[$1]) }, maximumConnections[upstream]
            ).clampedToZero
        }
        let turn = Int(max(0, now.nanoseconds) / 1_000_000_000)
        let mine = wanting.firstIndex(of: upstream) ?? 0
        guard (mine + turn) % wanting.count < share else { return 0 }
        return min(1, share - others.reduce(0) { $0 + openConnectionsByUpstream[$1] }).clampedToZero
    }

    package mutating func connectionsChanged(upstream: UpstreamID, open: Int, at now: Instant) {
        openConnectionsByUpstream[upstream] = max(0, open)
        let scope = scopes[scopeIndexByUpstream[upstream]]
        limiters[scope.connectionLimiterIndex].openCount = scope.upstreamIndices.reduce(0) {
            $0 + openConnectionsByUpstream[$1]
        }
    }

    /// Reports mail that is waiting on this node. Call this before `publish`.
    package mutating func recordDemand(upstream: UpstreamID, provider: ProviderID, due: Int) {
        guard due > 0 else { return }
        let due = min(due, 1_000_000_000)
        nextWaitingCountByUpstream[upstream] += due
        let scope = scopeIndexByUpstream[upstream]
        limiters[scopes[scope].connectionLimiterIndex].waitingCount += due
        for index in scopes[scope].limiterIndices { limiters[index].waitingCount += due }
        let pair = findOrCreatePair(upstream, provider, at: Instant(nanoseconds: 0))
        for index in upstreamProviderPairs[pair].limiterIndices { limiters[index].waitingCount += due }
    }

    package mutating func configure(heartbeat: Duration, quorum: Int) {
        self.heartbeatInterval = heartbeat
        self.quorum = quorum
    }
}

extension Int {
    fileprivate var clampedToZero: Int { Swift.max(0, self) }
}

/// One limit and the cluster's use of it, for display.
package struct LimitUse: Codable, Hashable, Sendable {
    /// `messages/s`, `recipients/d`, `recipients/24h`, `connections`, `warm-up` or `pace` (throttling). A provider's
    /// limit ends in `@provider`.
    package var name: String
    /// The current cluster-wide limit: per period, per day, or for simultaneous use.
    package var limit: Double
    /// The cluster-wide use, as far as this node knows it, in the same unit.
    package var used: Double
}
