internal import Primitives
internal import Routing

/// The sites that wait for something that all sites share. They take turns by priority, user and author, as jobs do in a `Lane`.
struct SiteScheduler: Sendable {
    enum AwaitedResource: Hashable, Sendable {
        /// A site's only connection, a further one, or one to a site that is known to be slow.
        case firstConnection, extraConnection, slowConnection
        /// A sending limit. Nil stands for all providers without limits of their own.
        case sendingLimit(ProviderID?)

        var isLimit: Bool { if case .sendingLimit = self { true } else { false } }
    }

    struct WaitingSite: Hashable, Sendable {
        let site: SiteKey
        fileprivate var key: FairKey
        fileprivate let priority: Int8

        init(_ site: SiteKey, for job: Job) {
            self.site = site
            priority = job.priority
            key = job.fairKey
            key.destination = site.number
            // Retries count as another user, so that new mail does not wait for a whole round of them.
            if job.isRetry { key.user = ~key.user }
        }
    }

    /// Turns of sites that no longer have this need are skipped when they come up.
    private struct WaitQueue: Sendable {
        let need: AwaitedResource
        var turns = PriorityQueue<WaitingSite>()
        var members: Set<WaitingSite> = []
        var siteCount = 0
        /// When the limits are checked again.
        var nextCheckAt = Instant(nanoseconds: 0)
    }

    /// The most recently served is last.
    private var waitQueues: [WaitQueue] = []
    private var needs: [SiteKey: AwaitedResource] = [:]
    private var rotationCount = 0

    func need(of site: SiteKey) -> AwaitedResource? { needs[site] }
    func isAwaited(_ need: AwaitedResource) -> Bool { waitQueues.contains { $0.need == need } }
    var nextLimitCheck: Instant? { waitQueues.lazy.filter(\.need.isLimit).map(\.nextCheckAt).min() }

    /// - Parameter until: Set if the limits have just refused this turn, which then stays first.
    mutating func wait(_ turn: WaitingSite, for need: AwaitedResource, until: Instant? = nil) {
        let isNew = needs[turn.site] != need
        if isNew { endWait(of: turn.site) }
        if !isAwaited(need) { waitQueues.insert(WaitQueue(need: need), at: 0) }
        guard let index = waitQueues.firstIndex(where: { $0.need == need }) else { return }
        needs[turn.site] = need
        if isNew { waitQueues[index].siteCount += 1 }
        if let until { waitQueues[index].nextCheckAt = until }
        guard waitQueues[index].members.insert(turn).inserted || until != nil else { return }
        if until == nil {
            _ = waitQueues[index].turns.append(turn, for: turn.key, priority: turn.priority)
        } else {
            _ = waitQueues[index].turns.prepend(turn, priority: turn.priority)
        }
    }

    mutating func endWait(of site: SiteKey) {
        guard let need = needs.removeValue(forKey: site), let index = waitQueues.firstIndex(where: { $0.need == need })
        else { return }
        waitQueues[index].siteCount -= 1
        if waitQueues[index].siteCount == 0 { waitQueues.remove(at: index) }
    }

    /// Removes the next turn whose need can be met. Nine times out of ten, a line with a higher priority goes first.
    mutating func next(room: ConnectionCapacity, at now: Instant) -> SiteKey? {
        while true {
            let due = waitQueues.indices.filter {
                !waitQueues[$0].turns.isEmpty && waitQueues[$0].nextCheckAt <= now && room.allows(waitQueues[$0].need)
            }
            let chosen =
                rotationCount == 9
                ? due.first : due.max { waitQueues[$0].turns.highestPriority < waitQueues[$1].turns.highestPriority }
            guard let index = chosen, let turn = waitQueues[index].turns.popFirst() else { return nil }
            waitQueues[index].members.remove(turn)
            if needs[turn.site] == waitQueues[index].need { return turn.site }
        }
    }

    /// Moves the site's line to the end of the round, after the site has used its turn.
    mutating func recordTurnUsed(by site: SiteKey) {
        rotationCount = (rotationCount + 1) % 10
        if let index = waitQueues.firstIndex(where: { $0.need == needs[site] }) {
            waitQueues.append(waitQueues.remove(at: index))
        }
    }

    mutating func recheckLimits(at now: Instant) {
        for index in waitQueues.indices { waitQueues[index].nextCheckAt = now }
    }
}

/// Divides an upstream's connections so that neither busy nor slow sites can take them all.
struct ConnectionCapacity {
    let allowed: Int
    /// The connections that are not idle, and those of them that wait for a slow site's greeting.
    let busy: Int
    let slowOpeningCount: Int

    func allows(_ need: SiteScheduler.AwaitedResource) -> Bool {
        switch need {
        case .firstConnection: busy < allowed
        case .extraConnection: busy < allowed - allowed / 4
        case .slowConnection: allows(.extraConnection) && slowOpeningCount < max(1, allowed / 2)
        case .sendingLimit: true
        }
    }
}
