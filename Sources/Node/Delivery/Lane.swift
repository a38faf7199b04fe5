internal import Primitives
internal import Routing

/// The way to one upstream: what is ready to go there, and the connections that take it.
///
/// First tries and retries wait apart, each by priority, and fairly between users, authors and destinations.
struct Lane: ~Copyable, Sendable {
    /// Where a ready job stands.
    enum Standing: Hashable, Sendable {
        case none
        case first(PriorityQueue<JobKey>.Handle)
        case retry(PriorityQueue<JobKey>.Handle)
        case fresh
        case reserved
        case paced(ProviderID?, PriorityQueue<JobKey>.Handle)
        /// In its domain's line, and for a new connection in `turn`, if that has not come yet.
        case domain(DomainKey, PriorityQueue<JobKey>.Handle, turn: PriorityQueue<JobKey>.Handle, isRetry: Bool)
    }

    /// Jobs that wait for the same limits.
    struct Paced: Sendable {
        /// Nil for all providers without limits of their own, so that their mail is scheduled as one queue.
        let provider: ProviderID?
        var queue = PriorityQueue<JobKey>()
        /// When the limits are checked again.
        var until: Instant
    }

    /// Of all slots, what retries may take while first tries wait.
    private static let retryShare = 0.7

    private(set) var upstream: Upstream
    /// What its latest connection said that it takes in one transaction (RFC 9422).
    var recipientLimit = Int.max
    /// It refuses the null reverse-path, as configured or as it said: MAIL names another sender for a report.
    var namesSenderOfReports: Bool
    /// So many recipients were once refused for their number alone.
    var refusedCount = Int.max
    /// Jobs that could not go when their turn came, since the last tick. The whole lane may be such: the rest waits for the next.
    var takenBack = 0
    /// The last time that mail was postponed because a daily limit here was reached, and its provider.
    var lackedQuota: (provider: ProviderID, at: Instant)?
    var isPaused: Bool { takenBack >= QueueReview.perTurn }
    /// Of an upstream that delivers directly, nil for others; `first` and `retries` then are the turns for new connections.
    var domains: DomainLines?
    private var first = PriorityQueue<JobKey>()
    private var retries = PriorityQueue<JobKey>()
    /// Begun on a used connection that turned out dead: these take a fresh one.
    private var fresh = Deque<JobKey>()
    /// Greylisted jobs, each waiting for the connection that has its source address. At most one per connection.
    private var reserved: [(job: JobKey, connection: ConnectionID)] = []
    /// The greylisted job whose source address the next new connection should use.
    var lastGreylisted: JobKey?
    /// Set while retries wait for a free slot at the upstream (`NodeConcurrency`).
    var retriesPausedUntil: Instant?
    /// How often retries were paused since the last delivery.
    var retryPauses = 0
    /// None is empty, and the one that was served last is last. At most one per provider.
    private(set) var paced: [Paced] = []
    private var pacedTurn = 0
    /// What is in line here, by provider: limits are lent by it. So few are found sooner than hashed.
    private(set) var demand: [(provider: ProviderID, count: Int)] = []
    /// Connections that may take a transaction, the latest used last.
    var idle: [ConnectionID] = []
    /// Connections whose final dot is out: the next transaction may be pipelined behind it.
    var pipelinable: [ConnectionID] = []
    var open = 0
    var connecting = 0
    var busyRetries = 0
    /// What became of its mail: of the last minutes, in all, and what speaks for a storm of bounces.
    var recent = RecentCounts()
    var totals = ResultTotals()
    var times = RecentDurations()
    var results = RecentResults()
    /// Counts the choices, so that with a single slot too retries get at most 7 of 10.
    private var turn = 0
    private let layout = AddressOnly()

    init(_ upstream: Upstream) {
        self.upstream = upstream
        namesSenderOfReports = !upstream.nullSender
        if upstream.kind == .mx { domains = DomainLines() }
    }

    /// What it said before may have been for the configuration's sake. Its name and type stay.
    mutating func reconfigure(_ new: Upstream) {
        upstream = new
        namesSenderOfReports = !new.nullSender
        recipientLimit = .max
        refusedCount = .max
    }

    /// Of one transaction.
    var maximumRecipients: Int { max(1, min(upstream.maximumRecipients, recipientLimit, refusedCount / 2)) }
    /// What a connection may take now.
    var readyCount: Int { domains?.jobCount ?? (first.count + retries.count + fresh.count) }
    /// And what waits for a limit.
    func countLine() -> Int {
        paced.isEmpty ? readyCount : paced.reduce(readyCount) { $0 + $1.queue.count }
    }
    func hasReady() -> Bool { readyCount > 0 }
    var freshCount: Int { fresh.count }
    /// What a connection may take that was used before.
    var reusableCount: Int { first.count + (retriesPausedUntil == nil ? retries.count : 0) }

    /// A connection waits for a message, whichever it is.
    var isIdle: Bool { domains == nil && !idle.isEmpty }
    /// Whether there is room for the connection of a probe, and a place for it to go.
    var mayProbe: Bool { connecting == 0 && open < upstream.maximumConnections && domains?.hasLandmarks != false }
    /// Whether a connection to this domain would have something to do.
    func hasJobs(for domain: DomainKey?) -> Bool { domain.map { domains?.hasJobs($0) == true } ?? false }

    /// Behind what its user has for the same destination.
    mutating func enqueue(_ job: JobKey, for key: FairKey, priority: Int8, isRetry: Bool) -> Standing {
        isRetry
            ? .retry(retries.append(job, for: key, priority: priority))
            : .first(first.append(job, for: key, priority: priority))
    }

    mutating func enqueueFresh(_ job: JobKey) -> Standing {
        fresh.append(job)
        return .fresh
    }

    mutating func reserve(_ connection: ConnectionID, for job: JobKey) -> Standing {
        reserved.append((job, connection))
        return .reserved
    }

    mutating func takeReserved(_ connection: ConnectionID) -> JobKey? {
        reserved.firstIndex { $0.connection == connection }.map { reserved.remove(at: $0).job }
    }

    /// Before all others of its priority.
    mutating func enqueueFirst(_ job: JobKey, priority: Int8, isRetry: Bool) -> Standing {
        isRetry ? .retry(retries.prepend(job, priority: priority)) : .first(first.prepend(job, priority: priority))
    }

    /// Where its domain's connections find it; `isFirst`: before all others there.
    mutating func enqueue(
        _ job: JobKey, at domain: DirectDomain, for key: FairKey, priority: Int8, isRetry: Bool, isFirst: Bool = false
    ) -> Standing {
        guard let (line, place) = domains?.append(job, to: domain, for: key, priority: priority, isFirst: isFirst)
        else {
            return enqueue(job, for: key, priority: priority, isRetry: isRetry)
        }
        return takeTurn(job, at: line, place, for: key, priority: priority, isRetry: isRetry)
    }

    /// For a new connection to its domain.
    mutating func takeTurn(
        _ job: JobKey, at line: DomainKey, _ place: PriorityQueue<JobKey>.Handle, for key: FairKey, priority: Int8,
        isRetry: Bool
    ) -> Standing {
        let turn =
            isRetry
            ? retries.append(job, for: key, priority: priority) : first.append(job, for: key, priority: priority)
        return .domain(line, place, turn: turn, isRetry: isRetry)
    }

    /// The next one for a connection, of which so many are allowed now.
    mutating func dequeue(isFresh: Bool, allowed: Int) -> JobKey? {
        if isFresh, let job = fresh.popFirst() { return job }
        if retries.isEmpty || retriesPausedUntil != nil { return first.popFirst() }
        if first.isEmpty { return retries.popFirst() }
        turn = (turn + 1) % 10
        if first.highest != retries.highest, turn < 9 {
            return first.highest > retries.highest ? first.popFirst() : retries.popFirst()
        }
        let slots = max(1, Int(Double(allowed) * Lane.retryShare))
        if turn < 7, busyRetries < slots { return retries.popFirst() }
        return first.popFirst()
    }

    /// Everything that was in line, in order of the choices that would have been made.
    mutating func drain() -> [JobKey] {
        let waiting = reserved.map(\.job) + paced.indices.flatMap { paced[$0].queue.drain() }
        reserved = []
        paced = []
        if let direct = domains?.removeAll(where: { _ in true }) {
            _ = (first.drain(), retries.drain())
            return direct + waiting
        }
        return fresh.drain() + retries.drain() + first.drain() + waiting
    }

    // MARK: Limits

    mutating func count(_ change: Int, of provider: ProviderID) {
        if let index = demand.firstIndex(where: { $0.provider == provider }) {
            demand[index].count += change
        } else {
            demand.append((provider, change))
        }
    }

    /// Those of one provider, wherever they are in line.
    mutating func remove(of provider: ProviderID, where isOfProvider: (JobKey) -> Bool) -> [JobKey] {
        var waiting = reserved.map(\.job).filter(isOfProvider)
        for index in paced.indices where paced[index].provider ?? provider == provider {
            waiting += paced[index].queue.removeAll(where: isOfProvider)
        }
        reserved.removeAll { isOfProvider($0.job) }
        paced.removeAll { $0.queue.isEmpty }
        if let direct = domains?.removeAll(where: isOfProvider) {
            _ = (first.removeAll(where: isOfProvider), retries.removeAll(where: isOfProvider))
            return direct + waiting
        }
        let begun = fresh.drain()
        for job in begun where !isOfProvider(job) { fresh.append(job) }
        return begun.filter(isOfProvider) + first.removeAll(where: isOfProvider)
            + retries.removeAll(where: isOfProvider) + waiting
    }

    /// Queues a job behind the others that wait for the same limits.
    mutating func pace(
        _ job: JobKey, of provider: ProviderID?, for key: FairKey, priority: Int8, until: Instant
    ) -> Standing {
        let index = pacedIndex(of: provider, until: until)
        return .paced(provider, paced[index].queue.append(job, for: key, priority: priority))
    }

    /// Returns a job that the limits refused to the head of its queue.
    mutating func paceFirst(_ job: JobKey, of provider: ProviderID?, priority: Int8, until: Instant) -> Standing {
        let index = pacedIndex(of: provider, until: until)
        paced[index].until = until
        return .paced(provider, paced[index].queue.prepend(job, priority: priority))
    }

    private mutating func pacedIndex(of provider: ProviderID?, until: Instant) -> Int {
        if let known = paced.firstIndex(where: { $0.provider == provider }) { return known }
        paced.insert(Paced(provider: provider, until: until), at: 0)
        return 0
    }

    func pacedUntil(_ provider: ProviderID?) -> Instant? { paced.first { $0.provider == provider }?.until }

    /// The next job whose limits may be checked again. The queues compete for the upstream's own limits, so they take turns,
    /// by priority in nine of ten.
    mutating func popPaced(at now: Instant) -> (job: JobKey, queue: ProviderID?)? {
        let due = paced.indices.filter { paced[$0].until <= now }
        let chosen = pacedTurn == 9 ? due.first : due.max { paced[$0].queue.highest < paced[$1].queue.highest }
        guard let index = chosen, let job = paced[index].queue.popFirst() else { return nil }
        let provider = paced[index].provider
        if paced[index].queue.isEmpty { paced.remove(at: index) }
        return (job, provider)
    }

    /// The limits granted a job of this queue, which moves to the end of the round.
    mutating func servedPaced(_ provider: ProviderID?) {
        pacedTurn = (pacedTurn + 1) % 10
        if let index = paced.firstIndex(where: { $0.provider == provider }) { paced.append(paced.remove(at: index)) }
    }

    /// Ends all waits for limits, because they may have changed.
    mutating func askLimits(at now: Instant) {
        for index in paced.indices { paced[index].until = now }
    }

    /// The earliest time at which a limit is checked again.
    func nextPaced() -> Instant? { paced.isEmpty ? nil : paced.lazy.map(\.until).min() }

    mutating func remove(_ job: JobKey, at standing: Standing) {
        switch standing {
        case .none: break
        case .first(let handle): first.remove(handle)
        case .retry(let handle): retries.remove(handle)
        // There are never more of these than connections.
        case .fresh: fresh.removeAll { $0 == job }
        case .reserved: reserved.removeAll { $0.job == job }
        case .paced(let provider, let handle):
            guard let index = paced.firstIndex(where: { $0.provider == provider }) else { break }
            paced[index].queue.remove(handle)
            if paced[index].queue.isEmpty { paced.remove(at: index) }
        case .domain(let domain, let place, let turn, let isRetry):
            domains?.remove(place, of: domain)
            if isRetry { retries.remove(turn) } else { first.remove(turn) }
        }
    }
}
