internal import Primitives
internal import Routing

/// The jobs that are ready for one upstream. Only `JobTable` changes it.
///
/// First tries and retries have separate queues. Each is ordered by priority, and fairly among users, authors and
/// destinations.
struct Lane: ~Copyable, Sendable {
    /// A ready job's position in the lane's queues.
    enum QueuePosition: Hashable, Sendable {
        case none
        case firstTry(PriorityQueue<JobKey>.Handle)
        case retry(PriorityQueue<JobKey>.Handle)
        case awaitingNewConnection
        case awaitingReservedConnection
        case paced(ProviderID?, PriorityQueue<JobKey>.Handle)
        case site(SiteQueues.Position)
    }

    /// What decides a job's place in the queues.
    struct Entry {
        let key: JobKey
        let fairKey: FairKey
        let priority: Int8
        let isRetry: Bool
        let needsFreshConnection: Bool
    }

    /// Jobs that wait for the same limits.
    struct PacedQueue: Sendable {
        /// Nil for all providers without limits of their own, so that their mail is scheduled as one queue.
        let provider: ProviderID?
        var queue = PriorityQueue<JobKey>()
        /// When the limits are checked again.
        var nextCheckAt: Instant
    }

    /// The share of connections that retries may use while first tries are waiting.
    private static let maximumRetryConnectionShare = 0.7

    private var configuredRecipientLimit: Int
    /// The recipients per transaction that the upstream announced on its latest connection (RFC 9422).
    private var announcedRecipientLimit = Int.max
    private(set) var learnedRecipientLimit: LearnedRecipientLimit?
    /// The number of jobs that were dequeued since the last tick but could not be sent. When it reaches
    /// `QueueReview.slotsPerTurn`, the lane pauses until the next tick, because the rest of the queue may be just as
    /// unsendable.
    private var withdrawnSinceTick = 0
    var hasSpentWithdrawalBudget: Bool { withdrawnSinceTick >= QueueReview.slotsPerTurn }
    let isDirect: Bool
    var sites = MXSites()
    /// With direct delivery, jobs wait here, and not in the queues below.
    private(set) var siteQueues = SiteQueues()
    private var firstTries = PriorityQueue<JobKey>()
    private var retries = PriorityQueue<JobKey>()
    /// Jobs whose reused connection turned out to be dead. They need a new connection.
    private var jobsNeedingNewConnection = Deque<JobKey>()
    /// Greylisted and direct jobs, each waiting for the connection that was opened for it.
    private var jobsWithReservedConnection: [(job: JobKey, connection: ConnectionID)] = []
    /// The greylisted job whose source address the next new connection should use.
    private var lastGreylisted: JobKey?
    /// Set while retries wait for a free slot at the upstream (`ConcurrencyLimits.swift`).
    private(set) var retriesPausedUntil: Instant?
    /// How often retries were paused since the last delivery.
    private var retryPauseCount = 0
    /// The non-empty queues of jobs that wait for limits, at most one per provider. The most recently served is last.
    private var pacedQueues: [PacedQueue] = []
    private var pacedRotationCount = 0
    /// The number of queued jobs per provider, used to divide sending limits among the nodes. There are so few providers that a
    /// linear search beats hashing.
    private(set) var jobCountsByProvider: [(provider: ProviderID, count: Int)] = []
    /// The recipients that the limits have granted to jobs which have not started.
    private(set) var reservedRecipientCount = 0
    private(set) var inFlightRetryCount = 0
    /// Counts dequeues, so that retries get at most 7 of 10 even with a single connection.
    private var dequeueCount = 0
    private let layout = InPlaceAccessMarker()

    init(_ upstream: Upstream) {
        configuredRecipientLimit = upstream.maximumRecipients
        isDirect = upstream.kind == .mx
    }

    /// Applies new settings, and forgets what was learned under the old ones. The upstream's type does not change.
    mutating func reconfigure(_ new: Upstream) {
        configuredRecipientLimit = new.maximumRecipients
        announcedRecipientLimit = .max
        learnedRecipientLimit = nil
    }

    var maximumRecipients: Int {
        max(1, min(configuredRecipientLimit, announcedRecipientLimit, learnedRecipientLimit?.count ?? .max))
    }
    /// The number of jobs that a connection can take now.
    var readyCount: Int {
        isDirect
            ? (hasRateLimitedJobs ? 0 : siteQueues.jobCount)
            : firstTries.count + retries.count + jobsNeedingNewConnection.count
    }
    /// The number of ready jobs plus those that wait for a limit.
    func countWaiting() -> Int {
        if isDirect { return siteQueues.jobCount }
        return pacedQueues.isEmpty ? readyCount : pacedQueues.reduce(readyCount) { $0 + $1.queue.count }
    }
    func hasReady() -> Bool { (isDirect ? siteQueues.jobCount : readyCount) > 0 }
    var reservedConnectionCount: Int { jobsWithReservedConnection.count }
    var newConnectionJobCount: Int { jobsNeedingNewConnection.count }
    /// The number of jobs that a previously used connection can take.
    var reusedConnectionJobCount: Int { firstTries.count + (retriesPausedUntil == nil ? retries.count : 0) }

    /// The number of jobs in all queues.
    var queuedCount: Int { countWaiting() + jobsWithReservedConnection.count }

    func holds(_ key: JobKey, at position: QueuePosition) -> Bool {
        switch position {
        case .none: return false
        case .firstTry(let handle): return firstTries[handle] == key
        case .retry(let handle): return retries[handle] == key
        case .awaitingNewConnection:
            var waiting = jobsNeedingNewConnection
            return waiting.drain().contains(key)
        case .awaitingReservedConnection: return jobsWithReservedConnection.contains { $0.job == key }
        case .paced(let provider, let handle):
            return pacedQueues.first { $0.provider == provider }?.queue[handle] == key
        case .site(let place): return siteQueues[place] == key
        }
    }

    // MARK: Entering

    mutating func enqueue(_ job: Entry, atHead: Bool) -> QueuePosition {
        assert(!isDirect)
        if job.needsFreshConnection {
            jobsNeedingNewConnection.append(job.key)
            return .awaitingNewConnection
        }
        return atHead ? enqueueFirst(job) : enqueueLast(job)
    }

    /// Queues a job ahead of all others of its priority.
    mutating func enqueueFirst(_ job: Entry) -> QueuePosition {
        job.isRetry
            ? .retry(retries.prepend(job.key, priority: job.priority))
            : .firstTry(firstTries.prepend(job.key, priority: job.priority))
    }

    /// Queues a job behind those of the same user and destination.
    private mutating func enqueueLast(_ job: Entry) -> QueuePosition {
        job.isRetry
            ? .retry(retries.append(job.key, for: job.fairKey, priority: job.priority))
            : .firstTry(firstTries.append(job.key, for: job.fairKey, priority: job.priority))
    }

    mutating func enqueue(_ key: JobKey, awaiting connection: ConnectionID) -> QueuePosition {
        jobsWithReservedConnection.append((key, connection))
        return .awaitingReservedConnection
    }

    mutating func enqueueAtSite(_ key: JobKey, _ job: Job, domain: String, atHead: Bool) -> QueuePosition {
        assert(isDirect)
        let site = sites.admit(job, to: job.direct.map { .hosts($0.hosts.site) } ?? .unresolved(domain: domain))
        return .site(siteQueues.append(key, job, to: site, atHead: atHead))
    }

    mutating func recordGreylisted(_ key: JobKey) { lastGreylisted = key }
    mutating func takeLastGreylisted() -> JobKey? { lastGreylisted.take() }

    // MARK: Leaving

    mutating func dequeue(awaiting connection: ConnectionID) -> JobKey? {
        jobsWithReservedConnection.firstIndex { $0.connection == connection }.map {
            jobsWithReservedConnection.remove(at: $0).job
        }
    }

    mutating func dequeueFirstAtSite(of position: QueuePosition) -> JobKey? {
        guard case .site(let place) = position else { return nil }
        return siteQueues.popFirst(of: place)
    }

    /// The next job for a connection. `allowed` is the current connection limit, of which retries may use
    /// `maximumRetryConnectionShare`.
    mutating func dequeue(isFresh: Bool, allowed: Int) -> JobKey? {
        if isFresh, let job = jobsNeedingNewConnection.popFirst() { return job }
        if retries.isEmpty || retriesPausedUntil != nil { return firstTries.popFirst() }
        if firstTries.isEmpty { return retries.popFirst() }
        dequeueCount = (dequeueCount + 1) % 10
        if firstTries.highestPriority != retries.highestPriority, dequeueCount < 9 {
            return firstTries.highestPriority > retries.highestPriority ? firstTries.popFirst() : retries.popFirst()
        }
        let slots = max(1, Int(Double(allowed) * Lane.maximumRetryConnectionShare))
        if dequeueCount < 7, inFlightRetryCount < slots { return retries.popFirst() }
        return firstTries.popFirst()
    }

    mutating func drain() -> [JobKey] {
        let waiting =
            jobsWithReservedConnection.map(\.job) + pacedQueues.indices.flatMap { pacedQueues[$0].queue.drain() }
        jobsWithReservedConnection = []
        pacedQueues = []
        if isDirect { return removeFromSites { _ in true } + waiting }
        return jobsNeedingNewConnection.drain() + retries.drain() + firstTries.drain() + waiting
    }

    mutating func remove(of provider: ProviderID, _ jobs: Slab<Job>) -> [JobKey] {
        func isOfProvider(_ key: JobKey) -> Bool { jobs[key].provider == provider }
        var waiting = jobsWithReservedConnection.map(\.job).filter(isOfProvider)
        for index in pacedQueues.indices where pacedQueues[index].provider ?? provider == provider {
            waiting += pacedQueues[index].queue.removeAll(where: isOfProvider)
        }
        jobsWithReservedConnection.removeAll { isOfProvider($0.job) }
        pacedQueues.removeAll { $0.queue.isEmpty }
        if isDirect { return removeFromSites(where: isOfProvider) + waiting }
        let begun = jobsNeedingNewConnection.drain()
        for job in begun where !isOfProvider(job) { jobsNeedingNewConnection.append(job) }
        return begun.filter(isOfProvider) + firstTries.removeAll(where: isOfProvider)
            + retries.removeAll(where: isOfProvider) + waiting
    }

    mutating func remove(_ job: JobKey, at position: QueuePosition) {
        switch position {
        case .none: break
        case .firstTry(let handle): firstTries.remove(handle)
        case .retry(let handle): retries.remove(handle)
        // These two searches are linear, but the lists never have more entries than there are connections.
        case .awaitingNewConnection: jobsNeedingNewConnection.removeAll { $0 == job }
        case .awaitingReservedConnection: jobsWithReservedConnection.removeAll { $0.job == job }
        case .paced(let provider, let handle):
            guard let index = pacedQueues.firstIndex(where: { $0.provider == provider }) else { break }
            pacedQueues[index].queue.remove(handle)
            if pacedQueues[index].queue.isEmpty { pacedQueues.remove(at: index) }
        case .site(let place):
            siteQueues.remove(at: place)
            sites.markForDispatch(place.site)
        }
    }

    private mutating func removeFromSites(where isMeant: (JobKey) -> Bool) -> [JobKey] {
        sites.activeSites(siteQueues).flatMap { site in
            sites.markForDispatch(site)
            return siteQueues.removeAll(at: site, where: isMeant)
        }
    }

    mutating func forgetIfIdle(_ site: SiteKey, at now: Instant) { sites.forgetIfIdle(site, &siteQueues, at: now) }

    // MARK: Limits

    func demand(of provider: ProviderID) -> Int { jobCountsByProvider.first { $0.provider == provider }?.count ?? 0 }

    mutating func adjustReserved(recipients change: Int) {
        reservedRecipientCount += change
    }

    mutating func adjustDemand(_ change: Int, of provider: ProviderID) {
        if let index = jobCountsByProvider.firstIndex(where: { $0.provider == provider }) {
            jobCountsByProvider[index].count += change
        } else {
            jobCountsByProvider.append((provider, change))
        }
    }

    /// Queues a job behind the others that wait for the same limits.
    mutating func pace(_ job: Entry, of provider: ProviderID?, until: Instant) -> QueuePosition {
        let index = pacedIndex(of: provider, until: until)
        return .paced(provider, pacedQueues[index].queue.append(job.key, for: job.fairKey, priority: job.priority))
    }

    /// Returns a job that the limits refused to the head of its queue.
    mutating func paceAtHead(_ job: Entry, of provider: ProviderID?, until: Instant) -> QueuePosition {
        let index = pacedIndex(of: provider, until: until)
        pacedQueues[index].nextCheckAt = until
        return .paced(provider, pacedQueues[index].queue.prepend(job.key, priority: job.priority))
    }

    private mutating func pacedIndex(of provider: ProviderID?, until: Instant) -> Int {
        if let known = pacedQueues.firstIndex(where: { $0.provider == provider }) { return known }
        pacedQueues.insert(PacedQueue(provider: provider, nextCheckAt: until), at: 0)
        return 0
    }

    func pacedUntil(_ provider: ProviderID?) -> Instant? { pacedQueues.first { $0.provider == provider }?.nextCheckAt }

    /// Removes the next job that is due for another check of its limits. The queues share the upstream's own limits, so they are
    /// served round-robin; nine times out of ten, a queue with a higher priority goes first.
    mutating func dequeuePaced(at now: Instant) -> (job: JobKey, queue: ProviderID?)? {
        let due = pacedQueues.indices.filter { pacedQueues[$0].nextCheckAt <= now }
        let chosen =
            pacedRotationCount == 9
            ? due.first : due.max { pacedQueues[$0].queue.highestPriority < pacedQueues[$1].queue.highestPriority }
        guard let index = chosen, let job = pacedQueues[index].queue.popFirst() else { return nil }
        let provider = pacedQueues[index].provider
        if pacedQueues[index].queue.isEmpty { pacedQueues.remove(at: index) }
        return (job, provider)
    }

    /// Moves a queue to the end of the round-robin order, after one of its jobs has passed the limits.
    mutating func rotatePacedQueue(_ provider: ProviderID?) {
        pacedRotationCount = (pacedRotationCount + 1) % 10
        if let index = pacedQueues.firstIndex(where: { $0.provider == provider }) {
            pacedQueues.append(pacedQueues.remove(at: index))
        }
    }

    /// Makes all jobs that wait for limits due for another check, because the limits may have changed.
    mutating func recheckLimits(at now: Instant) {
        for index in pacedQueues.indices { pacedQueues[index].nextCheckAt = now }
        if isDirect { sites.scheduler.recheckLimits(at: now) }
    }

    /// The earliest time at which a limit is checked again.
    func nextLimitCheck() -> Instant? {
        if isDirect { return sites.scheduler.nextLimitCheck }
        return pacedQueues.isEmpty ? nil : pacedQueues.lazy.map(\.nextCheckAt).min()
    }

    /// Whether any job waits for a limit.
    var hasRateLimitedJobs: Bool { nextLimitCheck() != nil }

    func waitsForLimit(_ position: QueuePosition) -> Bool {
        switch position {
        case .paced: true
        case .site(let place): sites.scheduler.need(of: place.site)?.isLimit == true
        default: false
        }
    }

    // MARK: Pauses

    /// Limits one job's immediate retries and one lane's consecutive pauses (about a minute). After that, `delivery.retry` applies.
    static let maximumConcurrencyRetries: UInt8 = 20
    private static let minimumRetryPause = Duration.milliseconds(100)
    private static let maximumRetryPause = Duration.seconds(4)

    mutating func tick(at now: Instant) {
        withdrawnSinceTick = 0
        if let until = retriesPausedUntil, until <= now { retriesPausedUntil = nil }
        if let until = learnedRecipientLimit?.until, until <= now { learnedRecipientLimit = nil }
    }

    mutating func countWithdrawn() { withdrawnSinceTick += 1 }

    /// Returns false, without pausing, if earlier pauses have not helped.
    mutating func pauseRetries(random: inout SeededRandom, at now: Instant) -> Bool {
        guard retryPauseCount < Lane.maximumConcurrencyRetries else { return false }
        let pause = min(Lane.minimumRetryPause * (1 << retryPauseCount), Lane.maximumRetryPause)
        retryPauseCount += 1
        retriesPausedUntil = now + pause * (0.75 + 0.5 * random.fraction())
        return true
    }

    mutating func resetRetryPauses() { retryPauseCount = 0 }
    mutating func countRetryInFlight() { inFlightRetryCount += 1 }

    mutating func countRetryEnded() {
        assert(inFlightRetryCount > 0)
        inFlightRetryCount -= 1
    }

    // MARK: What the upstream has shown

    mutating func record(recipientLimit: Int?) { self.announcedRecipientLimit = recipientLimit ?? .max }

    mutating func recordTooManyRecipients(_ count: Int, at now: Instant) {
        learnedRecipientLimit = LearnedRecipientLimit(refused: count, at: now)
    }

    mutating func endRestraints() {
        learnedRecipientLimit = nil
        retriesPausedUntil = nil
        retryPauseCount = 0
    }
}
