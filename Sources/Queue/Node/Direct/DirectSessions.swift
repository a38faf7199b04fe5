internal import Primitives
internal import Routing
internal import SMTP

/// Why a job got no session with its site.
struct SessionFailure {
    let reply: Reply
    let remote: String
    let mayFailOver: Bool
}

/// Opens direct connections, and learns from those that become ready or fail.
extension Node {

    /// A site that says "too many connections" may still be counting one that was just closed.
    private static let concurrencyRetries = 3

    /// Opens a connection to a site, and reserves it for the job.
    mutating func openSession(
        for key: JobKey, _ mail: DirectTry, at site: SiteKey, _ lane: UpstreamID, from sources: [String]
    ) {
        // A working host that refuses a further connection is no reason to use its backup.
        let hasBestHost = jobs[sites: lane].connections(to: site).contains {
            outbound.connections[$0.key].direct.map {
                $0.hosts.hostsByPreference == mail.hosts.hostsByPreference && mail.hosts.prefers($0.host)
            } == true
        }
        let target = DirectTarget(
            domain: mail.domain, hosts: hasBestHost ? mail.hosts.mostPreferred : mail.hosts,
            sourceAddresses: sources.filter { !$0.isEmpty })
        let id = openConnection(lane, to: target, for: key)
        let session = DirectSession(
            domain: mail.domain, hosts: mail.hosts, site: site, usesNextMXHost: mail.usesNextMXHost,
            since: now.instant, source: sources[0])
        outbound.update(id) { $0.direct = session }
        jobs[sites: lane].opened(id, to: site, at: now.instant)
        jobs.requeue(key, at: lane, awaiting: id)
    }

    mutating func siteConnected(_ id: ConnectionID, at lane: UpstreamID, _ facts: ConnectionFacts) {
        outbound[lane].outageDetector.recordResponse(at: now.instant)
        guard let opened = outbound.connections[id.key].direct else { return }
        let session = outbound.markReady(
            id, opened, facts, messageLimit: siteLimits(for: opened.domain, lane).messages, now)
        jobs[sites: lane].endOpening(id, to: session.site)
        jobs[sites: lane][health: session.site].connected(from: session.source)
        guard let next = jobs.first(at: session.site, lane, isAtNextHost: session.usesNextMXHost),
            !jobs.hasRateLimitedJobs(at: lane), let key = jobs.dequeue(at: lane, awaiting: id)
        else { return }
        // More urgent mail may have arrived meanwhile.
        if jobs.job(next).priority > jobs.job(key).priority {
            jobs.requeueAtSite(key, at: lane, atHead: true, queue, &router, now)
        } else {
            jobs.requeue(key, at: lane, awaiting: id)
        }
    }

    /// Learns from the failure, and queues the connection's job again, or else returns how its try here ends.
    mutating func sessionFailed(
        _ session: DirectSession, for key: JobKey, _ mail: DirectTry, _ failure: DomainFailure, _ lane: UpstreamID
    ) -> SessionFailure? {
        let (site, source) = (session.site, session.source)
        func end(_ reply: Reply = failure.reply, remote: String = failure.remote, mayFailOver: Bool) -> SessionFailure {
            SessionFailure(reply: reply, remote: remote, mayFailOver: mayFailOver)
        }
        if failure.isAboutTLS || failure.reply.isPermanent {
            if failure.isAboutTLS { egress.recordDenial(by: lane, failure.reply, domain: mail.domain, router, now) }
            return end(mayFailOver: mail.usesNextMXHost && !failure.isAboutTLS)
        }
        let job = jobs.job(key)
        let meaning = failure.refusal.map {
            router.classify($0, at: .greeting, job.provider, job.message, job.recipients[0], queue, configuration)
        }
        let cause = SiteHealth.BackOff.Cause(failure.refusal, meaning)
        let isCrowded = meaning?.attribution == .concurrency
        let candidates = candidateConnections(for: job, mail, at: site, lane)
        let others = candidates.filter { $0.session.source == source }
        let hasTwin = others.contains { $0.session.usesNextMXHost == session.usesNextMXHost }
        if cause != .block, cause != .greylisting, hasTwin || isCrowded && !others.isEmpty {
            jobs[sites: lane][health: site].limitConnections(
                of: source, to: others.count, after: failure.reply, at: now.instant)
            jobs.requeueAtSite(key, at: lane, atHead: true, queue, &router, now)
            return nil
        }
        if session.usesNextMXHost {
            jobs[sites: lane][health: site].failedAtNextHost(at: now.instant)
            return end(mayFailOver: true)
        }
        if now.instant - session.since >= MXSites.slowConnectThreshold { jobs[sites: lane][health: site].markSlow() }
        let failures = jobs[sites: lane][health: site].backOff(
            source,
            SiteHealth.BackOff(
                cause: cause, reply: failure.reply, remote: failure.remote, since: session.since,
                lastFailedAt: now.instant))
        if isCrowded, failures <= Self.concurrencyRetries {
            jobs.requeueAtSite(key, at: lane, atHead: true, queue, &router, now)
            return nil
        }
        if cause == .greylisting {
            let greylisting = GreylistedSource(lane: lane, source: outbound[lane].sourceIndex(of: source))
            queue.setGreylisting(greylisting, of: job)
            return end(mayFailOver: false)
        }
        // Peers behind the same address may hold all connections, and can take the mail over.
        if isCrowded { egress.recordDenial(by: lane, failure.reply, domain: mail.domain, router, now) }
        guard cause != .throttling else { return end(mayFailOver: true) }
        if job.greylisting != nil { recordSourceFailure(of: key) }
        egress.recordDenial(by: lane, failure.reply, domain: mail.domain, router, now)
        if !failure.remote.isEmpty, cause == .block || failure.gotNoResponse || failures > 1 {
            let result: SourceAddressMonitor.Result =
                cause == .block ? .blocked(failure.refusal ?? failure.reply) : .unreachable(failure.reply)
            router.monitor.record(
                .sourceAddressResult(source, router.receiver(of: job, mail), result), of: lane, at: now.instant)
        }
        // A firewall may drop or reject the packets of one address.
        guard cause == .block || failure.refusal == nil else { return end(mayFailOver: true) }
        let (usable, pause) = usableSourceAddresses(for: jobs.job(key), mail, at: site, lane, candidates)
        guard usable.isEmpty || mail.fallbackState != nil else {
            jobs.requeueAtSite(key, at: lane, atHead: true, queue, &router, now)
            return nil
        }
        return end(pause?.reply ?? failure.reply, remote: pause?.remote ?? failure.remote, mayFailOver: true)
    }

    /// Lets new mail test the direct upstreams of its route that are down, since the silent domains may just be dead ones.
    mutating func probeDirectUpstreams(for job: Job) {
        let down =
            router.upstreamMask(route: job.route, isNullSender: false) & router.monitor.directUpstreams
            & ~(router.monitor.usableUpstreams | router.monitor.disabledUpstreams)
        for lane in outbound.upstreamIDs where down.has(upstream: lane) {
            let domain = queue.domain(of: job)
            if outbound[lane].outageDetector.requestProbe(domain) { probe(lane, at: domain) }
        }
    }

    /// Opens a connection that carries no mail, if there is room for it.
    mutating func probe(_ lane: UpstreamID, at domain: String) {
        let share = max(1, router.limits.allowedConnections(upstream: lane, at: now.instant))
        guard state == .serving, outbound[lane].pool.openCount < share else {
            return outbound[lane].outageDetector.abandonProbe(of: domain)
        }
        let sources = outbound[lane].upstream.sourceAddresses.shuffled(using: &random)
        let id = openConnection(lane, to: DirectTarget(domain: domain, hosts: nil, sourceAddresses: sources))
        outbound.update(id) { $0.probedDomain = domain }
    }
}

extension SiteHealth.BackOff.Cause {
    /// The cause of a failure before MAIL.
    fileprivate init(_ refusal: Reply?, _ meaning: Classification?) {
        switch (refusal, meaning) {
        case (_, let meaning?) where meaning.replyClass == .greylisted: self = .greylisting
        case (_, let meaning?) where meaning.attribution.isThrottling: self = .throttling
        case (let reply?, let meaning?) where meaning.blocksSourceIPAddress(reply, at: .greeting): self = .block
        default: self = .noSession
        }
    }
}
