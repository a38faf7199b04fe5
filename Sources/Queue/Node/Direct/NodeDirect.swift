internal import Primitives
internal import Routing
internal import SMTP

/// Starts the jobs of upstreams that deliver directly (`ops/docs/reference/direct.md`).
///
/// A job waits at its site (`MXSites`) until a connection and the limits are both ready for it. So the backlog of a slow site holds
/// nothing that other sites need.
extension Node {
    private enum JobStartResult {
        case started, removed
        case blocked(SiteScheduler.AwaitedResource?, until: Instant? = nil)
    }

    // MARK: Queueing

    mutating func hostsFound(_ upstream: String, _ domain: String, _ result: Result<MailHosts, DomainFailure>) {
        guard let lane = outbound.lanes.index(of: upstream) else { return }
        outbound.lanes[lane].sites.resolved(domain, result, at: now.instant)
        switch result {
        case .success(let hosts): router.providers.learn(domain: domain, mxHost: hosts.first)
        case .failure(let failure) where failure.gotNoResponse:
            egress.recordDenial(by: lane, failure.reply, domain: domain, router, now)
            recordSilence(of: domain, domain: domain, failure, since: now.instant, lane)
        case .failure: break
        }
        dispatchJobs(lane)
    }

    // MARK: Starting jobs

    /// - Parameter allowed: How many connections this node may have; 0 while it may open none.
    mutating func dispatchDirectJobs(_ lane: UpstreamID, allowed: Int) {
        guard !outbound.lanes[lane].sites.isDispatching else { return }
        outbound.lanes[lane].sites.beginDispatching()
        // Make all limits due together. Otherwise the line whose wait happens to end first would get every token.
        if let next = outbound.lanes[lane].nextLimitCheck(), next <= now.instant {
            outbound.lanes[lane].recheckLimits(at: now.instant)
        }
        while !outbound.lanes[lane].hasSpentWithdrawalBudget {
            let room = outbound.lanes[lane].connectionCapacity(allowed: allowed)
            if let site = outbound.lanes[lane].sites.popSiteToDispatch() {
                startSiteJobs(site, lane, allowed: allowed, hasTurn: false)
            } else if let site = outbound.lanes[lane].sites.scheduler.next(room: room, at: now.instant) {
                startSiteJobs(site, lane, allowed: allowed, hasTurn: true)
            } else if let (id, deadline) = outbound.connectionToPreempt(lane, router, now), deadline <= now.instant,
                let site = outbound.connections[id.key].direct?.site
            {
                outbound.lanes[lane].sites[health: site].markSlow()
                outbound.close(id, &queue, &router, &turn)
            } else {
                break
            }
        }
        while let domain = outbound.lanes[lane].sites.lookups.startNextLookup() {
            turn.emit(.findHosts(upstream: outbound.lanes[lane].upstream.name, domain: domain))
        }
        outbound.lanes[lane].sites.endDispatching()
    }

    /// Starts a site's jobs until one must wait. With `hasTurn`, the first of them goes ahead of other sites.
    private mutating func startSiteJobs(_ site: SiteKey, _ lane: UpstreamID, allowed: Int, hasTurn: Bool) {
        var hasTurn = hasTurn
        var isWaiting = false
        for isAtNextHost in [true, false] {
            jobs: while let key = outbound.lanes[lane].sites.first(at: site, isAtNextHost: isAtNextHost) {
                guard !outbound.lanes[lane].hasSpentWithdrawalBudget else {
                    return outbound.lanes[lane].sites.markForDispatch(site)
                }
                switch tryStartJob(key, at: site, lane, allowed: allowed, hasTurn: hasTurn) {
                case .removed: outbound.lanes[lane].countWithdrawn()
                case .started:
                    if hasTurn { outbound.lanes[lane].sites.scheduler.recordTurnUsed(by: site) }
                    hasTurn = false
                case .blocked(let need, let until):
                    if let need {
                        let turn = SiteScheduler.WaitingSite(site, for: queue.jobs[key])
                        outbound.lanes[lane].sites.scheduler.wait(turn, for: need, until: until)
                        isWaiting = true
                    }
                    break jobs
                }
            }
        }
        if !isWaiting { outbound.lanes[lane].sites.scheduler.endWait(of: site) }
        outbound.lanes[lane].sites.forgetIfIdle(site, at: now.instant)
    }

    /// Handles the first job of a site.
    private mutating func tryStartJob(_ key: JobKey, at site: SiteKey, _ lane: UpstreamID, allowed: Int, hasTurn: Bool)
        -> JobStartResult
    {
        guard let mail = queue.jobs[key].direct else { return applyLookup(to: key, at: site, lane) }
        func dequeue() { outbound.lanes[lane].sites.removeFirst(at: site, isAtNextHost: mail.usesNextMXHost) }
        if withdrawIfUnsendable(key, lane) || outbound.withdrawIfQuotaExhausted(key, lane, &queue, &router, &waits, now)
        {
            dequeue()
            return .removed
        }
        if mail.hostsValidUntil < now.instant, mail.fallbackState == nil {
            dequeue()
            queue.jobs[key].forgetHosts()
            outbound.enqueueAtSite(key, lane, atHead: false, &queue, &router, now)
            return .removed
        }
        let candidates = outbound.candidateConnections(for: key, mail, at: site, lane, queue, router, now)
        let sources = outbound.usableSourceAddresses(for: key, mail, at: site, lane, candidates, queue, router, now)
        guard !sources.usable.isEmpty else {
            dequeue()
            postponeOrFailOver(key, lane, during: sources.pause)
            return .removed
        }
        let choice = SiteConnectionChooser(
            candidates: candidates, sourceAddresses: sources.usable, health: outbound.lanes[lane].sites[health: site],
            connectionLimit: max(
                1,
                outbound.siteLimits(for: mail.domain, lane, router).connections / (peers.alive.count + 1)
            ),
            isAtNextHost: mail.usesNextMXHost, now: now.instant)
        let decision = choice.decide(room: outbound.lanes[lane].connectionCapacity(allowed: allowed)) {
            !hasTurn && outbound.lanes[lane].sites.scheduler.isAwaited($0)
        }
        if case .wait(let need) = decision { return .blocked(need) }
        let limit = SiteScheduler.AwaitedResource.sendingLimit(
            outbound.lanes[lane].pacedQueueProvider(key, &queue, &router))
        if !hasTurn, outbound.lanes[lane].sites.scheduler.isAwaited(limit) { return .blocked(limit) }
        if case .wait(let until) = outbound.lanes[lane].reserve(key, &queue, &router, now) {
            return .blocked(limit, until: until)
        }
        dequeue()
        start(key, mail, at: site, lane, decision, allowed: allowed)
        return .started
    }

    private mutating func applyLookup(to key: JobKey, at site: SiteKey, _ lane: UpstreamID) -> JobStartResult {
        guard let result = outbound.lanes[lane].sites.lookup(of: site) else { return .blocked(nil) }
        outbound.lanes[lane].sites.removeFirst(at: site, isAtNextHost: false)
        switch result {
        case .success(let hosts): outbound.enqueueAtSite(key, lane, atHead: false, hosts: hosts, &queue, &router, now)
        case .failure where withdrawIfUnsendable(key, lane): break
        case .failure(let failure):
            endWithoutSession(key, lane, failure.reply, remote: failure.remote, mayFailOver: false)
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
            outbound.lanes[lane].pool.removeIdle(id)
            assignJob(to: id, reserved: key)
        case .open(let sources, let replaced):
            if let replaced { outbound.close(replaced, &queue, &router, &turn) }
            while outbound.lanes[lane].pool.openCount >= allowed, let unused = outbound.lanes[lane].pool.idle.first {
                outbound.close(unused, &queue, &router, &turn)
            }
            outbound.openSession(for: key, mail, at: site, lane, from: sources, &queue, &router, &turn)
        }
    }

}
