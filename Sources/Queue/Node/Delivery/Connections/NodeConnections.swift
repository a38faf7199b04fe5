internal import Primitives
internal import Routing
internal import SMTP

/// Handles connections that become ready or fail, and probes the upstreams that are down.
extension Node {
    mutating func connected(
        _ id: ConnectionID, _ capabilities: Capabilities, remote: String, tls: String, _ facts: ConnectionFacts
    ) {
        guard let connection = outbound.connection(id), !connection.isReady else { return }
        let lane = connection.lane
        outbound.markReady(id, capabilities, remote: remote, facts, now)
        if !connection.resultOrigin.isDirect { jobs.record(recipientLimit: capabilities.recipientLimit, at: lane) }
        if state != .serving { return closeConnection(id) }
        checks.connected(to: lane, at: now.instant)
        if connection.resultOrigin.isDirect { siteConnected(id, at: lane, facts) }
        let hasRecovered = outbound.recordSession(id, tls: tls, facts, &router, now)
        if let job = jobs.dequeue(at: lane, awaiting: id) {
            // If the job is routed again, no other may start on this connection meanwhile.
            jobs[sites: lane].beginDispatching()
            assignJob(to: id, reserved: job)
            jobs[sites: lane].endDispatching()
        } else if connection.probedDomain != nil {
            closeConnection(id)
        } else {
            outbound[lane].pool.addIdle(id)
        }
        if hasRecovered { upstreamRecovered(lane) }
        dispatchJobs(lane)
    }

    /// Logs that an upstream has recovered, and resumes the mail that was stalled on it.
    mutating func upstreamRecovered(_ lane: UpstreamID) {
        turn.log(.upstreamUp(outbound[lane].upstream.name))
        outbound.updateConnectionUsage(lane, &router, now)
        resumeMail(for: lane)
    }

    mutating func connectionFailed(_ id: ConnectionID, _ failure: ConnectionSetupFailure) {
        guard let connection = outbound.connection(id) else { return }
        let lane = connection.lane
        removeConnection(id)
        let meaning = outbound.judgeFailure(failure, of: connection, &router, now)
        if meaning != .reportedConnectionLimit, let job = connection.greylistedJob { recordSourceFailure(of: job) }
        switch meaning {
        case .reportedConnectionLimit: dispatchJobs(lane)
        case .inferredConnectionLimit: break
        case .outage(.unreachable) where failure.reply == nil && isOutdated(connection): dispatchJobs(lane)
        case .outage(let cause):
            markUpstreamDown(lane, failure.description, stage: failure.stage, cause)
            if failure.reply != nil, cause != .unreachable, cause != .connectionLimit {
                let interval = waits.stalled.retryInterval(for: lane, queue, now)
                router.monitor.awaitDemand(for: lane, retryInterval: interval, at: now.instant)
            }
        }
    }

    /// Whether the attempt has hung since an outage that is over, because the upstream has long since responded to another.
    private func isOutdated(_ attempt: LaneConnection) -> Bool {
        let health = router.monitor.health[attempt.lane]
        guard health.condition == .up, let contact = health.lastContact else { return false }
        return contact - attempt.lastProgress > max(now.instant - contact, .seconds(5))
    }

    /// Marks the upstream as down when packets go unacknowledged. If all permitted connections hang, no new connection is opened
    /// whose failure would reveal the outage. Does nothing if the upstream responds on other connections, or with direct delivery.
    mutating func connectionSilent(_ id: ConnectionID) {
        guard let connection = outbound.connection(id), !connection.resultOrigin.isDirect else { return }
        let lane = connection.lane
        guard router.monitor.health[lane].condition == .up, !outbound.hasRecentContact(lane, router, now) else {
            return
        }
        markUpstreamDown(
            lane, "\(connection.resultOrigin.remote): packets are not acknowledged", stage: .connect, .unreachable)
    }

    /// Marks an upstream as down and routes its queued jobs again.
    mutating func markUpstreamDown(_ lane: UpstreamID, _ reason: String, stage: Stage, _ cause: OutageCause) {
        outbound[lane].markDown(forConcurrency: cause == .connectionLimit)
        let wasUp = router.monitor.health[lane].condition == .up
        let observation: UpstreamObservation =
            switch cause {
            case .accessDenied: .loginRefused(reason, stage)
            case .loginDeferred: .loginDeferred(reason)
            case .unreachable, .connectionLimit, .throttled: .unreachable(reason, stage, spread: random.fraction())
            }
        router.monitor.record(observation, of: lane, at: now.instant)
        if wasUp {
            let wait = router.monitor.health[lane].timeUntilNextProbe(at: now.instant)
            turn.log(.upstreamDown(outbound[lane].upstream.name, reason: reason, next: wait))
        }
        outbound.updateConnectionUsage(lane, &router, now)
        // Idle connections would leave no room for the probe.
        closeIdleConnections(lane)
        for job in jobs.dequeueAll(at: lane) { reroute(job) }
        // This failure counts as a try for waiting messages, which may now expire or get a delay warning.
        waits.stalled.beginPass(failed: .only(lane))
        reviewStalledMessages()
    }

    /// Opens one connection to an upstream that is down, when its probe is due, even if other upstreams carry all its mail.
    mutating func probeIfDue(_ lane: UpstreamID) {
        guard let at = outbound.nextProbe(lane, router), at <= now.instant else { return }
        router.monitor.record(.probeBegan, of: lane, at: now.instant)
        if let domain = outbound[lane].outageDetector.nextProbeDomain() {
            probe(lane, at: domain)
        } else {
            openConnection(lane)
        }
    }

    mutating func connectionClosed(_ id: ConnectionID) {
        guard let connection = outbound.connection(id) else { return }
        let lane = connection.lane
        removeConnection(id)
        for assignment in connection.assignments {
            endUnsentTransaction(assignment, connection.resultOrigin, "the upstream closed the idle connection")
        }
        dispatchJobs(lane)
    }

}

extension ConnectionID {
    init(_ key: SlabKey) { self.init(key.number) }

    var key: SlabKey { SlabKey(number: number) }
}
