internal import Primitives
internal import Routing
internal import SMTP

/// Queues direct jobs at their sites, and finds the connections and source addresses that they may use.
extension Outbound {
    /// How long a waiting job may rely on the MX hosts that it was queued with.
    private static let mxLookupValidity = Duration.minutes(10)

    /// - Parameter hosts: The result of the lookup that the job has waited for.
    mutating func enqueueAtSite(
        _ key: JobKey, _ lane: UpstreamID, atHead: Bool, hosts: MailHosts? = nil, _ queue: inout MessageQueue,
        _ router: inout Router, _ now: Now
    ) {
        lanes[lane].returnReservation(of: &queue.jobs[key], to: &router.limits, at: now.instant)
        let domain = queue.domain(of: key)
        if queue.jobs[key].direct == nil,
            let hosts = hosts ?? lanes[lane].sites.lookups.hosts(of: domain, at: now.instant)
        {
            let isTLSOptional = queue[queue.jobs[key].message].options.tls == .optional
            queue.jobs[key].setDirectTry(
                DirectTry(
                    domain: domain, hosts: isTLSOptional ? hosts.withoutTLSPolicy : hosts,
                    hostsValidUntil: now.instant + Self.mxLookupValidity))
            // The lookup may have revealed the provider.
            lanes[lane].adjustDemand(-1, of: queue.jobs[key].provider)
            queue.jobs[key].learn(provider: router.providers.provider(of: domain))
            lanes[lane].adjustDemand(1, of: queue.jobs[key].provider)
        }
        let job = queue.jobs[key]
        let name = job.direct.map { MXSites.Name.hosts($0.hosts.site) } ?? .unresolved(domain: domain)
        queue.jobs[key].wait(at: .site(lanes[lane].sites.append(key, job, to: name, atHead: atHead)))
    }

    /// The connection that has waited longest for its site, if another site or node needs its place.
    func connectionToPreempt(_ lane: UpstreamID, _ router: Router, _ now: Now) -> (id: ConnectionID, deadline: Instant)?
    {
        let isNeeded =
            lanes[lane].sites.scheduler.isAwaited(.firstConnection)
            || lanes[lane].pool.openCount > router.limits.allowedConnections(upstream: lane, at: now.instant)
        return isNeeded ? lanes[lane].sites.oldestOpeningConnection : nil
    }

    /// When `dispatchDirectJobs` has something to do, apart from limits.
    func directDeadline(_ lane: UpstreamID, _ router: Router, _ now: Now) -> Instant? {
        guard router.monitor.health[lane].isUsable else { return nil }
        return lanes[lane].sites.hasSitesToDispatch ? now.instant : connectionToPreempt(lane, router, now)?.deadline
    }

    func siteLimits(for domain: String, _ lane: UpstreamID, _ router: Router) -> SiteLimits {
        SiteLimits(of: lanes[lane].upstream, at: router.providers.name(router.providers.peekProvider(domain)))
    }

    /// The source addresses that a job may use now, best first, and a pause that rules out others.
    func usableSourceAddresses(
        for key: JobKey, _ mail: DirectTry, at site: SiteKey, _ lane: UpstreamID,
        _ candidates: [SiteConnectionChooser.Candidate],
        _ queue: borrowing MessageQueue, _ router: Router, _ now: Now
    ) -> (usable: [String], pause: SiteHealth.BackOff?) {
        let health = lanes[lane].sites[health: site]
        if let kept = mail.fallbackState?.sourceForNextHost {
            return (health.mayTryNextMXHost(at: now.instant) ? [kept] : [], nil)
        }
        let (sender, queued) = (queue[queue.jobs[key].message].senderKey, queue.jobs[key].queued)
        return health.rankSourceAddresses(
            permittedSources(for: key, mail, lane, queue, router, now), for: sender, queued: queued, candidates, now)
    }

    private func permittedSources(
        for key: JobKey, _ mail: DirectTry, _ lane: UpstreamID, _ queue: borrowing MessageQueue, _ router: Router,
        _ now: Now
    ) -> [String] {
        let all = lanes[lane].upstream.sourceAddresses
        guard all.count > 1 else { return [all.first ?? ""] }
        let unblocked = router.monitor.sourceAddressMonitors[lane].unblockedAddresses(
            all, at: router.receiver(of: key, mail, queue), now.instant)
        let sources = (unblocked.isEmpty ? all : unblocked).filter { $0 != mail.fallbackState?.blockedSource }
        if let greylisted = lanes[lane].sourceAddress(at: queue.requiredSourceIndex(of: key, lane)),
            sources.contains(greylisted)
        {
            return [greylisted]
        }
        let turn = lanes[lane].sites.openedConnectionCount % max(1, sources.count)
        return Array(sources[turn...] + sources[..<turn])
    }

    func candidateConnections(
        for key: JobKey, _ mail: DirectTry, at site: SiteKey, _ lane: UpstreamID, _ queue: borrowing MessageQueue,
        _ router: Router, _ now: Now
    ) -> [SiteConnectionChooser.Candidate] {
        let share = router.limits.allowedConnections(upstream: lane, at: now.instant)
        return candidateConnections(for: key, mail, at: site, lane, share: share, queue, at: now.instant)
    }
}
