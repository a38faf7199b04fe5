internal import Primitives
internal import Routing
internal import SMTP

/// Handles direct connections that become ready or fail, and the jobs that get none.
extension Node {
    /// A site that says "too many connections" may still be counting one that was just closed.
    private static let concurrencyRetries = 3

    mutating func siteConnected(_ id: ConnectionID, _ facts: ConnectionFacts) {
        let lane = outbound.connections[id.key].lane
        outbound.lanes[lane].sites.network.heard(at: now.instant)
        guard let session = outbound.connections[id.key].direct else { return }
        outbound.markReady(id, session, facts, messageLimit: siteLimits(for: session.domain, lane).messages, now)
        if let next = outbound.lanes[lane].sites.first(at: session.site, isAtNextHost: session.isAtNextHost),
            !outbound.lanes[lane].isPaced, let key = outbound.lanes[lane].takeReserved(id)
        {
            // More urgent mail may have arrived meanwhile.
            if queue.jobs[next].priority > queue.jobs[key].priority {
                enterSite(key, lane, atHead: true)
            } else {
                queue.jobs[key].standing = outbound.lanes[lane].reserve(id, for: key)
            }
        }
    }

    /// Handles the failure to get a session with any host.
    mutating func domainFailed(_ id: ConnectionID, _ failure: DomainFailure) {
        guard let connection = outbound.connection(id), let domain = connection.direct?.domain ?? connection.probed
        else { return }
        let lane = connection.lane
        let job = outbound.lanes[lane].takeReserved(id)
        outbound.connections[id.key].probed = nil
        remove(id)
        if var session = connection.direct, let job, let mail = queue.jobs[job].direct {
            session.source = failure.source ?? session.source
            sessionFailed(session, for: job, mail, failure, lane)
        } else if connection.direct == nil, failure.reply.isTransient {
            noteDenial(by: lane, failure.reply, domain: domain)
        }
        if failure.isSilent {
            let site = connection.direct?.hosts.site
            noteSilence(of: site, domain: domain, failure, since: connection.idleSince, lane)
        } else {
            outbound.lanes[lane].sites.network.heard(at: now.instant)
            if router.monitor.health[lane].condition != .up,
                router.monitor.record(.connected(connect: nil, greeting: nil), of: lane, at: now.instant) == .cameUp
            {
                upstreamRecovered(lane)
            }
        }
        pump(lane)
    }

    /// Learns from the failure, and queues the connection's job again or ends its try at this upstream.
    private mutating func sessionFailed(
        _ session: DirectSession, for key: JobKey, _ mail: DirectTry, _ failure: DomainFailure, _ lane: Int
    ) {
        let (site, source) = (session.site, session.source)
        func end(_ reply: Reply = failure.reply, remote: String = failure.remote, mayFailOver: Bool) {
            endWithoutSession(key, lane, reply, remote: remote, mayFailOver: mayFailOver)
        }
        if failure.isAboutTLS || failure.reply.isPermanent {
            if failure.isAboutTLS { noteDenial(by: lane, failure.reply, domain: mail.domain) }
            return end(mayFailOver: mail.isAtNextHost && !failure.isAboutTLS)
        }
        let job = queue.jobs[key]
        let meaning = failure.refusal.map { classify($0, at: .greeting, job.provider, job.message, job.recipients[0]) }
        let cause = SiteHealth.BackOff.Cause(failure.refusal, meaning)
        let isCrowded = meaning?.against == .concurrency
        let candidates = candidates(for: key, mail, at: site, lane)
        let others = candidates.filter { $0.session.source == source }
        let hasTwin = others.contains { $0.session.isAtNextHost == session.isAtNextHost }
        if cause != .block, cause != .greylisting, hasTwin || isCrowded && !others.isEmpty {
            outbound.lanes[lane].sites[health: site].limitConnections(of: source, to: others.count, at: now.instant)
            return enterSite(key, lane, atHead: true)
        }
        if session.isAtNextHost {
            outbound.lanes[lane].sites[health: site].failedAtNextHost(at: now.instant)
            return end(mayFailOver: true)
        }
        if now.instant - session.since >= Sites.patience { outbound.lanes[lane].sites[health: site].isSlow = true }
        let failures = outbound.lanes[lane].sites[health: site].backOff(
            source,
            SiteHealth.BackOff(
                cause: cause, reply: failure.reply, remote: failure.remote, since: session.since, last: now.instant))
        if isCrowded, failures <= Node.concurrencyRetries { return enterSite(key, lane, atHead: true) }
        if cause == .greylisting {
            let greylisting = Greylisting(lane: lane, source: outbound.lanes[lane].sourceIndex(of: source))
            for recipient in job.recipients { queue[job.message].recipients[Int(recipient)].greylisting = greylisting }
            return end(mayFailOver: false)
        }
        // Peers behind the same address may hold all connections, and can take the mail over.
        if isCrowded { noteDenial(by: lane, failure.reply, domain: mail.domain) }
        guard cause != .throttling else { return end(mayFailOver: true) }
        if job.greylisting != nil { queue.sourceFailed(for: key) }
        noteDenial(by: lane, failure.reply, domain: mail.domain)
        if !failure.remote.isEmpty, cause == .block || failure.isSilent || failures > 1 {
            let result: SourceWatch.Result =
                cause == .block ? .blocked(failure.refusal ?? failure.reply) : .unreachable(failure.reply)
            router.monitor.record(.source(source, receiver(of: key, mail), result), of: lane, at: now.instant)
        }
        // A firewall may drop or reject the packets of one address.
        guard cause == .block || failure.refusal == nil else { return end(mayFailOver: true) }
        let (usable, pause) = sources(for: key, mail, at: site, lane, candidates)
        guard usable.isEmpty || mail.detour != nil else { return enterSite(key, lane, atHead: true) }
        end(pause?.reply ?? failure.reply, remote: pause?.remote ?? failure.remote, mayFailOver: true)
    }

    // MARK: Jobs without a connection

    /// Handles a job that can use no source address now. It waits out the pause, unless that lasts and another upstream is usable.
    mutating func divert(_ key: JobKey, _ lane: Int, during pause: SiteHealth.BackOff?) {
        guard let pause else {
            let reply = Reply(451, 4, 4, 1, "No other MX host or source address is usable")
            return endWithoutSession(key, lane, reply, remote: "", mayFailOver: true)
        }
        let lasts = pause.cause == .block || pause.last - pause.since >= router.settings.targetDelay / 5
        let mayFailOver = pause.cause != .greylisting
        let hasHistory = queue.jobs[key].tried != 0 || queue.jobs[key].direct?.detour != nil
        if hasHistory || lasts && mayFailOver && hasOtherUpstream(for: key, than: lane) {
            return endWithoutSession(key, lane, pause.reply, remote: pause.remote, mayFailOver: mayFailOver)
        }
        leaveLane(key, lane)
        postpone(key, until: pause.until, spread: pause.length, pause.reply)
    }

    /// Ends a job's try at this upstream. After an earlier session in the same try, that session's replies count.
    mutating func endWithoutSession(_ key: JobKey, _ lane: Int, _ reply: Reply, remote: String, mayFailOver: Bool) {
        leaveLane(key, lane)
        let job = queue.jobs[key]
        let detour = job.direct?.detour
        let isFinal = reply.isPermanent && detour == nil && !configuration.softBounce
        let hasWayOut = mayFailOver && hasOtherUpstream(for: key, than: lane)
        var settlement = Settlement(
            message: job.message, job: key, upstream: outbound.lanes[lane].upstream.name,
            remote: detour?.remote ?? remote, verdicts: [])
        var failed: [FailedRecipient] = []
        for recipient in job.recipients {
            let reply = detour?.replies[recipient] ?? reply
            if hasWayOut, detour?.staying.contains(recipient) != true {
                let failure = Failure(upstream: lane, reply: reply, stage: .connect, cause: .permission)
                failed.append(FailedRecipient(recipient: recipient, failure: failure))
            } else {
                settlement.verdicts.append((recipient, isFinal ? .failed(reply) : .deferred(reply)))
            }
        }
        let failsOver = !failed.isEmpty && failOver(failed, of: key, &settlement)
        if failsOver, let mail = job.direct {
            router.monitor.record(.diverted(receiver(of: key, mail)), of: lane, at: now.instant)
        } else if detour?.staying.isEmpty != false {
            let address = queue[job.message].recipients[Int(job.recipients[0])].address
            let deferral = detour?.replies[job.recipients[0]] ?? (reply.isTransient ? reply : nil)
            recordDomainResult(address, deferral: deferral, key)
        }
        finish(&settlement)
    }

    // MARK: The network

    /// - Parameter site: Nil for a probe.
    mutating func noteSilence(of site: String?, domain: String, _ failure: DomainFailure, since: Instant, _ lane: Int) {
        let finding = outbound.lanes[lane].sites.network.wasSilent(site, domain: domain, since: since)
        if case .suspicion(let witness) = finding { probe(lane, at: witness) }
        guard finding == .outage || site == nil && router.monitor.health[lane].condition != .up else { return }
        takeDown(
            lane, "several domains in a row did not respond, most recently \(domain): \(failure.reply)",
            stage: .connect, isAccess: false)
    }

    /// Lets new mail test the direct upstreams of its route that are down, since the silent domains may just be dead ones.
    mutating func probeDirect(for key: JobKey) {
        let down =
            router.mask(route: queue.jobs[key].route, isNullSender: false) & router.monitor.direct
            & ~(router.monitor.usable | router.monitor.off)
        for lane in outbound.lanes.indices where down.has(upstream: lane) {
            let domain = queue.domain(of: key)
            if outbound.lanes[lane].sites.network.want(domain) { probe(lane, at: domain) }
        }
    }

    /// Opens a connection that carries no mail, if there is room for it.
    mutating func probe(_ lane: Int, at domain: String) {
        let share = max(1, router.limits.connections(upstream: lane, at: now.instant))
        guard state == .serving, outbound.lanes[lane].pool.open < share else {
            return outbound.lanes[lane].sites.network.abandonProbe(of: domain)
        }
        let sources = outbound.lanes[lane].upstream.sourceAddresses.shuffled(using: &random)
        let id = open(lane, to: DirectTarget(domain: domain, hosts: nil, sources: sources))
        outbound.connections[id.key].probed = domain
    }
}

extension SiteHealth.BackOff.Cause {
    /// The cause of a failure before MAIL.
    fileprivate init(_ refusal: Reply?, _ meaning: Classification?) {
        switch (refusal, meaning) {
        case (_, let meaning?) where meaning.replyClass == .greylisted: self = .greylisting
        case (_, let meaning?) where meaning.against.isThrottling: self = .throttling
        case (let reply?, let meaning?) where meaning.blocksAddress(reply, at: .greeting): self = .block
        default: self = .noSession
        }
    }
}
