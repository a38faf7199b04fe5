internal import Cluster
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
extension Outbound {

    /// A site that says "too many connections" may still be counting one that was just closed.
    private static let concurrencyRetries = 3

    /// Opens a connection to a site, and reserves it for the job.
    mutating func openSession(
        for key: JobKey, _ mail: DirectTry, at site: SiteKey, _ lane: UpstreamID, from sources: [String],
        _ queue: inout MessageQueue, _ router: inout Router, _ turn: inout Turn
    ) {
        // A working host that refuses a further connection is no reason to use its backup.
        let hasBestHost = lanes[lane].sites.connections(to: site).contains {
            connections[$0.key].direct.map {
                $0.hosts.hostsByPreference == mail.hosts.hostsByPreference && mail.hosts.prefers($0.host)
            } == true
        }
        let target = DirectTarget(
            domain: mail.domain, hosts: hasBestHost ? mail.hosts.mostPreferred : mail.hosts,
            sourceAddresses: sources.filter { !$0.isEmpty })
        let id = open(lane, to: target, job: key, queue, &router, &turn)
        connections[id.key].direct = DirectSession(
            domain: mail.domain, hosts: mail.hosts, site: site, usesNextMXHost: mail.usesNextMXHost,
            since: turn.now.instant, source: sources[0])
        lanes[lane].sites.opened(id, to: site, at: turn.now.instant)
        queue.jobs[key].wait(at: lanes[lane].reserve(id, for: key))
    }

    mutating func siteConnected(
        _ id: ConnectionID, _ facts: ConnectionFacts, _ queue: inout MessageQueue, _ router: inout Router, _ now: Now
    ) {
        let lane = connections[id.key].lane
        lanes[lane].sites.outageDetector.recordResponse(at: now.instant)
        guard let session = connections[id.key].direct else { return }
        markReady(id, session, facts, messageLimit: siteLimits(for: session.domain, lane, router).messages, now)
        if let next = lanes[lane].sites.first(at: session.site, isAtNextHost: session.usesNextMXHost),
            !lanes[lane].hasRateLimitedJobs, let key = lanes[lane].takeReserved(id)
        {
            // More urgent mail may have arrived meanwhile.
            if queue.jobs[next].priority > queue.jobs[key].priority {
                enqueueAtSite(key, lane, atHead: true, &queue, &router, now)
            } else {
                queue.jobs[key].wait(at: lanes[lane].reserve(id, for: key))
            }
        }
    }

    /// Learns from the failure, and queues the connection's job again, or else returns how its try here ends.
    mutating func sessionFailed(
        _ session: DirectSession, for key: JobKey, _ mail: DirectTry, _ failure: DomainFailure, _ lane: UpstreamID,
        _ queue: inout MessageQueue, _ router: inout Router, _ egress: inout EgressFailover,
        _ configuration: NodeConfiguration,
        _ now: Now
    ) -> SessionFailure? {
        let (site, source) = (session.site, session.source)
        func end(_ reply: Reply = failure.reply, remote: String = failure.remote, mayFailOver: Bool) -> SessionFailure {
            SessionFailure(reply: reply, remote: remote, mayFailOver: mayFailOver)
        }
        if failure.isAboutTLS || failure.reply.isPermanent {
            if failure.isAboutTLS { egress.recordDenial(by: lane, failure.reply, domain: mail.domain, router, now) }
            return end(mayFailOver: mail.usesNextMXHost && !failure.isAboutTLS)
        }
        let job = queue.jobs[key]
        let meaning = failure.refusal.map {
            router.classify($0, at: .greeting, job.provider, job.message, job.recipients[0], queue, configuration)
        }
        let cause = SiteHealth.BackOff.Cause(failure.refusal, meaning)
        let isCrowded = meaning?.attribution == .concurrency
        let candidates = candidateConnections(for: key, mail, at: site, lane, queue, router, now)
        let others = candidates.filter { $0.session.source == source }
        let hasTwin = others.contains { $0.session.usesNextMXHost == session.usesNextMXHost }
        if cause != .block, cause != .greylisting, hasTwin || isCrowded && !others.isEmpty {
            lanes[lane].sites[health: site].limitConnections(of: source, to: others.count, at: now.instant)
            enqueueAtSite(key, lane, atHead: true, &queue, &router, now)
            return nil
        }
        if session.usesNextMXHost {
            lanes[lane].sites[health: site].failedAtNextHost(at: now.instant)
            return end(mayFailOver: true)
        }
        if now.instant - session.since >= MXSites.slowConnectThreshold { lanes[lane].sites[health: site].markSlow() }
        let failures = lanes[lane].sites[health: site].backOff(
            source,
            SiteHealth.BackOff(
                cause: cause, reply: failure.reply, remote: failure.remote, since: session.since,
                lastFailedAt: now.instant))
        if isCrowded, failures <= Self.concurrencyRetries {
            enqueueAtSite(key, lane, atHead: true, &queue, &router, now)
            return nil
        }
        if cause == .greylisting {
            let greylisting = GreylistedSource(lane: lane, source: lanes[lane].sourceIndex(of: source))
            for recipient in job.recipients { queue[job.message].setGreylisting(greylisting, of: Int(recipient)) }
            return end(mayFailOver: false)
        }
        // Peers behind the same address may hold all connections, and can take the mail over.
        if isCrowded { egress.recordDenial(by: lane, failure.reply, domain: mail.domain, router, now) }
        guard cause != .throttling else { return end(mayFailOver: true) }
        if job.greylisting != nil { queue.sourceFailed(for: key) }
        egress.recordDenial(by: lane, failure.reply, domain: mail.domain, router, now)
        if !failure.remote.isEmpty, cause == .block || failure.gotNoResponse || failures > 1 {
            let result: SourceAddressMonitor.Result =
                cause == .block ? .blocked(failure.refusal ?? failure.reply) : .unreachable(failure.reply)
            router.monitor.record(
                .sourceAddressResult(source, router.receiver(of: key, mail, queue), result), of: lane, at: now.instant)
        }
        // A firewall may drop or reject the packets of one address.
        guard cause == .block || failure.refusal == nil else { return end(mayFailOver: true) }
        let (usable, pause) = usableSourceAddresses(for: key, mail, at: site, lane, candidates, queue, router, now)
        guard usable.isEmpty || mail.fallbackState != nil else {
            enqueueAtSite(key, lane, atHead: true, &queue, &router, now)
            return nil
        }
        return end(pause?.reply ?? failure.reply, remote: pause?.remote ?? failure.remote, mayFailOver: true)
    }

    /// Lets new mail test the direct upstreams of its route that are down, since the silent domains may just be dead ones.
    mutating func probeDirect(
        for key: JobKey, _ queue: borrowing MessageQueue, _ router: inout Router, _ state: NodeStatus.State,
        _ random: inout SeededRandom, _ turn: inout Turn
    ) {
        let down =
            router.upstreamMask(route: queue.jobs[key].route, isNullSender: false) & router.monitor.directUpstreams
            & ~(router.monitor.usableUpstreams | router.monitor.disabledUpstreams)
        for lane in lanes.upstreamIDs where down.has(upstream: lane) {
            let domain = queue.domain(of: key)
            if lanes[lane].sites.outageDetector.requestProbe(domain) {
                probe(lane, at: domain, queue, &router, state, &random, &turn)
            }
        }
    }

    /// Opens a connection that carries no mail, if there is room for it.
    mutating func probe(
        _ lane: UpstreamID, at domain: String, _ queue: borrowing MessageQueue, _ router: inout Router,
        _ state: NodeStatus.State, _ random: inout SeededRandom, _ turn: inout Turn
    ) {
        let share = max(1, router.limits.allowedConnections(upstream: lane, at: turn.now.instant))
        guard state == .serving, lanes[lane].pool.openCount < share else {
            return lanes[lane].sites.outageDetector.abandonProbe(of: domain)
        }
        let sources = lanes[lane].upstream.sourceAddresses.shuffled(using: &random)
        let id = open(
            lane, to: DirectTarget(domain: domain, hosts: nil, sourceAddresses: sources), queue, &router, &turn)
        connections[id.key].probedDomain = domain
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
