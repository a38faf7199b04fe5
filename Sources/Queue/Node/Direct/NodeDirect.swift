internal import Primitives
internal import Routing
internal import SMTP

/// Starts the jobs of upstreams that deliver directly (`ops/docs/direct.md`).
///
/// A job waits at its site (`Sites`) until a connection and the limits are both ready for it. So the backlog of a slow site holds
/// nothing that other sites need.
extension Node {
    private enum Step {
        case started, removed
        case blocked(SiteTurns.Need?, until: Instant? = nil)
    }

    /// How long a waiting job may rely on the MX hosts that it was queued with.
    private static let hostsValidity = Duration.minutes(10)

    // MARK: Queueing

    /// - Parameter hosts: The result of the lookup that the job has waited for.
    mutating func enterSite(_ key: JobKey, _ lane: Int, atHead: Bool, hosts: MailHosts? = nil) {
        outbound.lanes[lane].returnToken(of: &queue.jobs[key], to: &router.limits, at: now.instant)
        let domain = queue.domain(of: key)
        if queue.jobs[key].direct == nil,
            let hosts = hosts ?? outbound.lanes[lane].sites.lookups.hosts(of: domain, at: now.instant)
        {
            let isTLSOptional = queue[queue.jobs[key].message].options.tls == .optional
            queue.jobs[key].direct = DirectTry(
                domain: domain, hosts: isTLSOptional ? hosts.withoutTLSPolicy : hosts,
                validUntil: now.instant + Node.hostsValidity)
            // The lookup may have revealed the provider.
            outbound.lanes[lane].count(-1, of: queue.jobs[key].provider)
            queue.jobs[key].provider = router.providers.provider(of: domain)
            outbound.lanes[lane].count(1, of: queue.jobs[key].provider)
        }
        let job = queue.jobs[key]
        let name = job.direct.map { Sites.Name.hosts($0.hosts.site) } ?? .unresolved(domain: domain)
        queue.jobs[key].standing = .site(outbound.lanes[lane].sites.append(key, job, to: name, atHead: atHead))
    }

    mutating func hostsFound(_ upstream: String, _ domain: String, _ result: Result<MailHosts, DomainFailure>) {
        guard let lane = outbound.lanes.index(of: upstream) else { return }
        outbound.lanes[lane].sites.resolved(domain, result, at: now.instant)
        switch result {
        case .success(let hosts): router.providers.learn(domain: domain, mxHost: hosts.first)
        case .failure(let failure) where failure.isSilent:
            noteDenial(by: lane, failure.reply, domain: domain)
            noteSilence(of: domain, domain: domain, failure, since: now.instant, lane)
        case .failure: break
        }
        pump(lane)
    }

    // MARK: Starting jobs

    /// - Parameter allowed: How many connections this node may have; 0 while it may open none.
    mutating func pumpDirect(_ lane: Int, allowed: Int) {
        guard !outbound.lanes[lane].sites.isPumping else { return }
        outbound.lanes[lane].sites.isPumping = true
        // Make all limits due together. Otherwise the line whose wait happens to end first would get every token.
        if let next = outbound.lanes[lane].nextPaced(), next <= now.instant {
            outbound.lanes[lane].askLimits(at: now.instant)
        }
        while !outbound.lanes[lane].isPaused {
            let room = outbound.lanes[lane].room(allowed: allowed)
            if let site = outbound.lanes[lane].sites.nextChanged() {
                serve(site, lane, allowed: allowed, hasTurn: false)
            } else if let site = outbound.lanes[lane].sites.turns.next(room: room, at: now.instant) {
                serve(site, lane, allowed: allowed, hasTurn: true)
            } else if let (id, deadline) = connectionInTheWay(lane), deadline <= now.instant,
                let site = outbound.connections[id.key].direct?.site
            {
                outbound.lanes[lane].sites[health: site].isSlow = true
                close(id)
            } else {
                break
            }
        }
        while let domain = outbound.lanes[lane].sites.lookups.start() {
            turn.emit(.findHosts(upstream: outbound.lanes[lane].upstream.name, domain: domain))
        }
        outbound.lanes[lane].sites.isPumping = false
    }

    /// The connection that has waited longest for its site, if another site or node needs its place.
    private func connectionInTheWay(_ lane: Int) -> (id: ConnectionID, deadline: Instant)? {
        let isNeeded =
            outbound.lanes[lane].sites.turns.isAwaited(.firstConnection)
            || outbound.lanes[lane].pool.open > router.limits.connections(upstream: lane, at: now.instant)
        return isNeeded ? outbound.lanes[lane].sites.longestOpening : nil
    }

    /// When `pumpDirect` has something to do, apart from limits.
    func directDeadline(_ lane: Int) -> Instant? {
        guard router.monitor.health[lane].isUsable else { return nil }
        return outbound.lanes[lane].sites.hasChanged ? now.instant : connectionInTheWay(lane)?.deadline
    }

    /// Starts a site's jobs until one must wait. With `hasTurn`, the first of them goes ahead of other sites.
    private mutating func serve(_ site: SiteKey, _ lane: Int, allowed: Int, hasTurn: Bool) {
        var hasTurn = hasTurn
        var isWaiting = false
        for isAtNextHost in [true, false] {
            jobs: while let key = outbound.lanes[lane].sites.first(at: site, isAtNextHost: isAtNextHost) {
                guard !outbound.lanes[lane].isPaused else { return outbound.lanes[lane].sites.touch(site) }
                switch step(key, at: site, lane, allowed: allowed, hasTurn: hasTurn) {
                case .removed: outbound.lanes[lane].countTakenBack()
                case .started:
                    if hasTurn { outbound.lanes[lane].sites.turns.used(by: site) }
                    hasTurn = false
                case .blocked(let need, let until):
                    if let need {
                        let turn = SiteTurns.Turn(site, for: queue.jobs[key])
                        outbound.lanes[lane].sites.turns.wait(turn, for: need, until: until)
                        isWaiting = true
                    }
                    break jobs
                }
            }
        }
        if !isWaiting { outbound.lanes[lane].sites.turns.endWait(of: site) }
        outbound.lanes[lane].sites.forgetIfIdle(site, at: now.instant)
    }

    /// Handles the first job of a site.
    private mutating func step(_ key: JobKey, at site: SiteKey, _ lane: Int, allowed: Int, hasTurn: Bool) -> Step {
        guard let mail = queue.jobs[key].direct else { return applyLookup(to: key, at: site, lane) }
        func dequeue() { outbound.lanes[lane].sites.removeFirst(at: site, isAtNextHost: mail.isAtNextHost) }
        if takeBackUnsendable(key, lane) || takeBackForQuota(key, lane) {
            dequeue()
            return .removed
        }
        if mail.validUntil < now.instant, mail.detour == nil {
            dequeue()
            queue.jobs[key].direct = nil
            enterSite(key, lane, atHead: false)
            return .removed
        }
        let candidates = candidates(for: key, mail, at: site, lane)
        let sources = sources(for: key, mail, at: site, lane, candidates)
        guard !sources.usable.isEmpty else {
            dequeue()
            divert(key, lane, during: sources.pause)
            return .removed
        }
        let choice = ConnectionChoice(
            candidates: candidates, sources: sources.usable, health: outbound.lanes[lane].sites[health: site],
            limit: max(
                1,
                siteLimits(for: mail.domain, lane).connections / (peers.alive.count + 1)
            ),
            isAtNextHost: mail.isAtNextHost, now: now.instant)
        let decision = choice.decide(room: outbound.lanes[lane].room(allowed: allowed)) {
            !hasTurn && outbound.lanes[lane].sites.turns.isAwaited($0)
        }
        if case .wait(let need) = decision { return .blocked(need) }
        let limit = SiteTurns.Need.limit(outbound.lanes[lane].pacedQueue(key, &queue, &router))
        if !hasTurn, outbound.lanes[lane].sites.turns.isAwaited(limit) { return .blocked(limit) }
        if case .wait(let until) = outbound.lanes[lane].reserve(key, &queue, &router, now) {
            return .blocked(limit, until: until)
        }
        dequeue()
        start(key, mail, at: site, lane, decision, allowed: allowed)
        return .started
    }

    private mutating func applyLookup(to key: JobKey, at site: SiteKey, _ lane: Int) -> Step {
        guard let result = outbound.lanes[lane].sites.lookup(of: site) else { return .blocked(nil) }
        outbound.lanes[lane].sites.removeFirst(at: site, isAtNextHost: false)
        switch result {
        case .success(let hosts): enterSite(key, lane, atHead: false, hosts: hosts)
        case .failure where takeBackUnsendable(key, lane): break
        case .failure(let failure):
            endWithoutSession(key, lane, failure.reply, remote: failure.remote, mayFailOver: false)
        }
        return .removed
    }

    private mutating func start(
        _ key: JobKey, _ mail: DirectTry, at site: SiteKey, _ lane: Int, _ decision: ConnectionChoice.Decision,
        allowed: Int
    ) {
        switch decision {
        case .wait: preconditionFailure("a waiting job was started")
        case .use(let id):
            outbound.lanes[lane].pool.removeIdle(id)
            assignJob(to: id, reserved: key)
        case .open(let sources, let replaced):
            if let replaced { close(replaced) }
            while outbound.lanes[lane].pool.open >= allowed, let unused = outbound.lanes[lane].pool.idle.first {
                close(unused)
            }
            // A working host that refuses a further connection is no reason to use its backup.
            let hasBestHost = outbound.lanes[lane].sites.connections(to: site).contains {
                outbound.connections[$0.key].direct.map {
                    $0.hosts.tiers == mail.hosts.tiers && mail.hosts.prefers($0.host)
                } == true
            }
            let target = DirectTarget(
                domain: mail.domain, hosts: hasBestHost ? mail.hosts.best : mail.hosts,
                sources: sources.filter { !$0.isEmpty })
            let id = open(lane, to: target, job: key)
            outbound.connections[id.key].direct = DirectSession(
                domain: mail.domain, hosts: mail.hosts, site: site, isAtNextHost: mail.isAtNextHost,
                since: now.instant, source: sources[0])
            outbound.lanes[lane].sites.opened(id, to: site, at: now.instant)
            queue.jobs[key].standing = outbound.lanes[lane].reserve(id, for: key)
        }
    }

    func siteLimits(for domain: String, _ lane: Int) -> SiteLimits {
        SiteLimits(of: outbound.lanes[lane].upstream, at: router.providers.name(router.providers.known(domain)))
    }

    // MARK: Connections and source addresses

    /// The source addresses that a job may use now, best first, and a pause that rules out others.
    func sources(
        for key: JobKey, _ mail: DirectTry, at site: SiteKey, _ lane: Int, _ candidates: [ConnectionChoice.Candidate]
    ) -> (usable: [String], pause: SiteHealth.BackOff?) {
        let health = outbound.lanes[lane].sites[health: site]
        if let kept = mail.detour?.keptSource { return (health.hasNextHost(at: now.instant) ? [kept] : [], nil) }
        let (sender, queued) = (queue[queue.jobs[key].message].senderKey, queue.jobs[key].queued)
        return health.rank(permittedSources(for: key, mail, lane), for: sender, queued: queued, candidates, now)
    }

    private func permittedSources(for key: JobKey, _ mail: DirectTry, _ lane: Int) -> [String] {
        let all = outbound.lanes[lane].upstream.sourceAddresses
        guard all.count > 1 else { return [all.first ?? ""] }
        let unblocked = router.monitor.sources[lane].unblocked(all, at: receiver(of: key, mail), now.instant)
        let sources = (unblocked.isEmpty ? all : unblocked).filter { $0 != mail.detour?.blockedSource }
        if let greylisted = outbound.lanes[lane].sourceAddress(at: queue.requiredSource(of: key, lane)),
            sources.contains(greylisted)
        {
            return [greylisted]
        }
        let turn = outbound.lanes[lane].sites.opened % max(1, sources.count)
        return Array(sources[turn...] + sources[..<turn])
    }

    /// Whose blocks apply to a job: its mailbox provider, or else its site, named by one host.
    func receiver(of key: JobKey, _ mail: DirectTry) -> SourceWatch.Receiver {
        let provider = queue.jobs[key].provider
        return provider == .other
            ? .site(String(mail.hosts.site.prefix { $0 != " " })) : .provider(router.providers.name(provider))
    }

    func candidates(for key: JobKey, _ mail: DirectTry, at site: SiteKey, _ lane: Int) -> [ConnectionChoice.Candidate] {
        let share = router.limits.connections(upstream: lane, at: now.instant)
        return outbound.candidates(for: key, mail, at: site, lane, share: share, queue, at: now.instant)
    }
}
