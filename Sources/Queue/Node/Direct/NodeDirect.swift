internal import Primitives
internal import Routing
internal import SMTP

/// Starts the jobs of upstreams that deliver directly (`ops/docs/reference/direct.md`).
///
/// A job waits at its site (`SiteQueues`) until a connection and the limits are both ready for it. So the backlog of a slow site holds
/// nothing that other sites need.
extension Node {
    private enum JobStartResult {
        case started, removed
        case blocked(SiteScheduler.AwaitedResource?, until: Instant? = nil)
    }

    // MARK: Queueing

    mutating func hostsFound(_ upstream: String, _ domain: String, _ result: Result<MailHosts, DomainFailure>) {
        guard let lane = outbound.index(of: upstream) else { return }
        jobs[sites: lane].resolved(domain, result, at: now.instant)
        switch result {
        case .success(let hosts): router.providers.learn(domain: domain, mxHost: hosts.first)
        case .failure(let failure) where failure.gotNoResponse:
            egress.recordDenial(by: lane, failure.reply, domain: domain, router, now)
            recordSilence(of: domain, domain: domain, failure, since: now.instant, lane)
        case .failure: break
        }
        dispatchJobs(lane)
    }

    /// Lets mail try its MX site at once, with a new lookup.
    mutating func resetSites() { for lane in outbound.upstreamIDs { jobs[sites: lane].forgetFailuresAndLookups() } }

    /// Lets the jobs at a direct connection's site look at that connection again.
    mutating func markSiteForDispatch(of id: ConnectionID, at lane: UpstreamID) {
        guard outbound[lane].isDirect, let site = outbound.connections[id.key].direct?.site else { return }
        jobs[sites: lane].markForDispatch(site)
    }

    /// When `dispatchDirectJobs` has something to do, apart from limits.
    func directDeadline(_ lane: UpstreamID) -> Instant? {
        guard router.monitor.health[lane].isUsable else { return nil }
        return jobs[sites: lane].hasSitesToDispatch ? now.instant : connectionToPreempt(lane)?.deadline
    }

    /// The connection that has waited longest for its site, if another site or node needs its place.
    private func connectionToPreempt(_ lane: UpstreamID) -> (id: ConnectionID, deadline: Instant)? {
        let isNeeded =
            jobs[sites: lane].scheduler.isAwaited(.firstConnection)
            || outbound[lane].pool.openCount > router.limits.allowedConnections(upstream: lane, at: now.instant)
        return isNeeded ? jobs[sites: lane].oldestOpeningConnection : nil
    }

    private func connectionCapacity(_ lane: UpstreamID, allowed: Int) -> ConnectionCapacity {
        ConnectionCapacity(
            allowed: allowed, busy: outbound[lane].pool.busyCount, slowOpeningCount: jobs[sites: lane].slowOpeningCount)
    }

    // MARK: Starting jobs

    /// - Parameter allowed: How many connections this node may have; 0 while it may open none.
    mutating func dispatchDirectJobs(_ lane: UpstreamID, allowed: Int) {
        guard !jobs[sites: lane].isDispatching else { return }
        jobs[sites: lane].beginDispatching()
        // Make all limits due together. Otherwise the line whose wait happens to end first would get every token.
        if jobs.isLimitCheckDue(at: lane, now) { jobs.recheckLimits(of: lane, at: now.instant) }
        while !jobs.hasSpentWithdrawalBudget(at: lane) {
            let room = connectionCapacity(lane, allowed: allowed)
            if let site = jobs[sites: lane].popSiteToDispatch() {
                startSiteJobs(site, lane, allowed: allowed, hasTurn: false)
            } else if let site = jobs[sites: lane].scheduler.next(room: room, at: now.instant) {
                startSiteJobs(site, lane, allowed: allowed, hasTurn: true)
            } else if let (id, deadline) = connectionToPreempt(lane), deadline <= now.instant,
                let site = outbound.connections[id.key].direct?.site
            {
                jobs[sites: lane][health: site].markSlow()
                closeConnection(id)
            } else {
                break
            }
        }
        while let domain = jobs[sites: lane].lookups.startNextLookup() {
            turn.emit(.findHosts(upstream: outbound[lane].upstream.name, domain: domain))
        }
        jobs[sites: lane].endDispatching()
    }

    /// Starts a site's jobs until one must wait. With `hasTurn`, the first of them goes ahead of other sites.
    private mutating func startSiteJobs(_ site: SiteKey, _ lane: UpstreamID, allowed: Int, hasTurn: Bool) {
        var hasTurn = hasTurn
        var isWaiting = false
        for isAtNextHost in [true, false] {
            siteJobs: while let key = jobs.first(at: site, lane, isAtNextHost: isAtNextHost) {
                guard !jobs.hasSpentWithdrawalBudget(at: lane) else {
                    return jobs[sites: lane].markForDispatch(site)
                }
                switch tryStartJob(key, at: site, lane, allowed: allowed, hasTurn: hasTurn) {
                case .removed: jobs.countWithdrawn(at: lane)
                case .started:
                    if hasTurn { jobs[sites: lane].scheduler.recordTurnUsed(by: site) }
                    hasTurn = false
                case .blocked(let need, let until):
                    if let need {
                        let turn = SiteScheduler.WaitingSite(site, for: jobs.job(key))
                        jobs[sites: lane].scheduler.wait(turn, for: need, until: until)
                        isWaiting = true
                    }
                    break siteJobs
                }
            }
        }
        if !isWaiting { jobs[sites: lane].scheduler.endWait(of: site) }
        jobs.forgetIfIdle(site, at: lane, now)
    }

    /// Handles the first job of a site.
    private mutating func tryStartJob(_ key: JobKey, at site: SiteKey, _ lane: UpstreamID, allowed: Int, hasTurn: Bool)
        -> JobStartResult
    {
        guard let mail = jobs.job(key).direct else { return applyLookup(to: key, at: site, lane) }
        func dequeue() { jobs.dequeueFromSite(key, at: lane) }
        if let obstacle = findObstacle(to: key, at: lane) {
            dequeue()
            withdraw(key, because: obstacle)
            return .removed
        }
        if lacksQuota(key, at: lane) {
            dequeue()
            withdrawForLackOfQuota(key, from: lane)
            return .removed
        }
        if mail.hostsValidUntil < now.instant, mail.fallbackState == nil {
            dequeue()
            jobs.record(.hostsOutdated, for: key)
            jobs.requeueAtSite(key, at: lane, atHead: false, queue, &router, now)
            return .removed
        }
        let job = jobs.job(key)
        let candidates = candidateConnections(for: job, mail, at: site, lane)
        let sources = usableSourceAddresses(for: job, mail, at: site, lane, candidates)
        guard !sources.usable.isEmpty else {
            dequeue()
            postponeOrFailOver(key, lane, during: sources.pause)
            return .removed
        }
        let choice = SiteConnectionChooser(
            candidates: candidates, sourceAddresses: sources.usable, health: jobs[sites: lane][health: site],
            connectionLimit: max(1, siteLimits(for: mail.domain, lane).connections / (peers.alive.count + 1)),
            isAtNextHost: mail.usesNextMXHost, now: now.instant)
        let decision = choice.decide(room: connectionCapacity(lane, allowed: allowed)) {
            !hasTurn && jobs[sites: lane].scheduler.isAwaited($0)
        }
        if case .wait(let need) = decision { return .blocked(need) }
        let limit = SiteScheduler.AwaitedResource.sendingLimit(
            jobs.pacedQueueProvider(of: key, at: lane, router.limits))
        if !hasTurn, jobs[sites: lane].scheduler.isAwaited(limit) { return .blocked(limit) }
        if case .wait(let until) = jobs.reserve(key, at: lane, queue, &router, now) {
            return .blocked(limit, until: until)
        }
        dequeue()
        start(key, mail, at: site, lane, decision, allowed: allowed)
        return .started
    }

    private mutating func applyLookup(to key: JobKey, at site: SiteKey, _ lane: UpstreamID) -> JobStartResult {
        guard let result = jobs[sites: lane].lookup(of: site) else { return .blocked(nil) }
        jobs.dequeueFromSite(key, at: lane)
        switch result {
        case .success(let hosts): jobs.requeueAtSite(key, at: lane, atHead: false, hosts: hosts, queue, &router, now)
        case .failure(let failure):
            if let obstacle = findObstacle(to: key, at: lane) {
                withdraw(key, because: obstacle)
            } else {
                endWithoutSession(key, lane, failure.reply, remote: failure.remote, mayFailOver: false)
            }
        }
        return .removed
    }

    private mutating func start(
        _ key: JobKey, _ mail: DirectTry, at site: SiteKey, _ lane: UpstreamID,
        _ decision: SiteConnectionChooser.Decision,
        allowed: Int
    ) {
        switch decision {
        case .wait: preconditionFailure("a waiting job was started")
        case .use(let id):
            outbound[lane].pool.removeIdle(id)
            assignJob(to: id, reserved: key)
        case .open(let sources, let replaced):
            if let replaced { closeConnection(replaced) }
            while outbound[lane].pool.openCount >= allowed, let unused = outbound[lane].pool.idle.first {
                closeConnection(unused)
            }
            openSession(for: key, mail, at: site, lane, from: sources)
        }
    }

}
