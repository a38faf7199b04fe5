internal import Primitives
internal import Routing
internal import SMTP

/// Opens, probes and closes connections to upstreams, and handles their failures.
extension Node {
    mutating func connected(
        _ id: ConnectionID, _ capabilities: Capabilities, remote: String, tls: String, _ facts: ConnectionFacts
    ) {
        guard let connection = outbound.connection(id), !connection.isReady else { return }
        let lane = connection.lane
        outbound.markReady(id, capabilities, remote: remote, facts, now)
        if state != .serving { return close(id) }
        checks.connected(to: lane, at: now.instant)
        router.monitor.record(.tls(tls), of: lane, at: now.instant)
        if connection.source.isDirect {
            siteConnected(id, facts)
        } else if let expiry = facts.certificateExpiry {
            router.monitor.record(
                .certificate(expiry: expiry, notice: facts.certificateNotice), of: lane, at: now.instant)
        }
        let changes = router.monitor.record(
            .connected(connect: facts.connect, greeting: facts.greeting), of: lane, at: now.instant)
        if let job = outbound.lanes[lane].takeReserved(id) {
            // If the job is routed again, no other may start on this connection meanwhile.
            outbound.lanes[lane].sites.isPumping = true
            assignJob(to: id, reserved: job)
            outbound.lanes[lane].sites.isPumping = false
        } else if connection.probed != nil {
            close(id)
        } else {
            outbound.lanes[lane].pool.addIdle(id)
        }
        if changes.contains(.cameUp) { upstreamRecovered(lane) }
        pump(lane)
    }

    /// Logs that an upstream has recovered, and resumes the mail that was stalled on it.
    mutating func upstreamRecovered(_ lane: Int) {
        turn.log(.upstreamUp(outbound.lanes[lane].upstream.name))
        reportConnections(lane)
        resumeMail(for: lane)
    }

    mutating func connectionFailed(_ id: ConnectionID, _ failure: UpstreamFailure) {
        guard let connection = outbound.connection(id) else { return }
        let lane = connection.lane
        remove(id)
        let against = failure.reply.map { router.classifier.classify($0, at: failure.stage, provider: nil).against }
        // Connections that are still opening count too: a rejection is faster than TLS and a login.
        if against == .concurrency, outbound.lanes[lane].pool.open > 0, router.monitor.health[lane].condition == .up {
            router.monitor.record(.concurrencyLimit(others: outbound.lanes[lane].pool.open), of: lane, at: now.instant)
            return pump(lane)
        }
        if let job = connection.openedFor { queue.sourceFailed(for: job) }
        // If other connections are open, treat this failure as the upstream's connection limit, but only if the upstream replied or
        // was recently active. Otherwise those connections may be hanging, and further jobs should go elsewhere.
        let working = outbound.lanes[lane].pool.open - outbound.lanes[lane].pool.connecting
        let isAlive =
            failure.reply != nil || router.monitor.health[lane].lastAnswer.map { $0 >= connection.idleSince } ?? false
        if working > 0, isAlive, router.monitor.health[lane].condition == .up {
            router.monitor.record(.connectionRefused(working: working), of: lane, at: now.instant)
        } else {
            // A permanent rejection before MAIL, or a failed login, means that access is denied. Such an upstream is probed less
            // often.
            let isRefusal = failure.reply.map {
                $0.isPermanent && against != .concurrency || against?.deniesAccess == true
            }
            takeDown(
                lane, failure.description, stage: failure.stage,
                isAccess: isRefusal ?? failure.isAboutAccess, isConcurrency: against == .concurrency)
        }
    }

    /// Marks the upstream as down when packets go unacknowledged. If all permitted connections hang, no new connection is opened
    /// whose failure would reveal the outage. Does nothing if the upstream responds on other connections, or with direct delivery.
    mutating func connectionSilent(_ id: ConnectionID) {
        guard let connection = outbound.connection(id), !connection.source.isDirect else { return }
        let lane = connection.lane
        guard router.monitor.health[lane].condition == .up, !hasRecentContact(lane) else { return }
        takeDown(lane, "\(connection.source.remote): packets are not acknowledged", stage: .connect, isAccess: false)
    }

    /// Closes an idle connection now, and a busy one after the messages that it already has.
    mutating func retire(_ id: ConnectionID) {
        guard let connection = outbound.connection(id) else { return }
        guard connection.current != nil else { return close(id) }
        outbound.stopReusing(id)
    }

    private func hasRecentContact(_ lane: Int) -> Bool {
        guard let contact = router.monitor.health[lane].lastContact else { return false }
        return now.instant - contact < outbound.lanes[lane].upstream.timeouts.connect / 2
    }

    /// Counts this node's connections against the cluster's limit. Connections that hang because packets are dropped do not count:
    /// they would use up the limit and block the nodes that can reach the upstream.
    mutating func reportConnections(_ lane: Int) {
        let areHanging = router.monitor.health[lane].failingStage == .connect && !hasRecentContact(lane)
        router.limits.connectionsChanged(
            upstream: lane, open: areHanging ? 0 : outbound.lanes[lane].pool.open, at: now.instant)
    }

    /// Marks an upstream as down and routes its queued jobs again.
    ///
    /// - Parameters:
    ///   - isAccess: Whether the upstream denied access, for example by rejecting the login.
    ///   - isConcurrency: Whether it replied that it has too many connections.
    mutating func takeDown(_ lane: Int, _ reason: String, stage: Stage, isAccess: Bool, isConcurrency: Bool = false) {
        outbound.lanes[lane].isDownForConcurrency = isConcurrency
        let wasUp = router.monitor.health[lane].condition == .up
        router.monitor.record(
            isAccess ? .loginRefused(reason, stage) : .unreachable(reason, stage, spread: random.fraction()), of: lane,
            at: now.instant)
        if wasUp {
            let wait = router.monitor.health[lane].wait(at: now.instant)
            turn.log(.upstreamDown(outbound.lanes[lane].upstream.name, reason: reason, next: wait))
        }
        reportConnections(lane)
        // Idle connections would leave no room for the probe.
        for key in outbound.lanes[lane].pool.idle { close(key) }
        for key in outbound.lanes[lane].drain() {
            leaveLane(key, lane)
            place(key)
        }
        // This failure counts as a try for waiting messages, which may now expire or get a delay warning.
        if waits.destinations.parkedCount > 0 {
            waits.destinations.recordUpstreamFailure(unreachableReply(lane), at: now.wall)
        }
        waits.stalled.beginPass(failed: 1 << Router.Mask(lane))
        attendStalled()
    }

    /// Opens one connection to an upstream that is down, when its probe is due, even if other upstreams carry all its
    /// mail.
    mutating func probe(_ lane: Int) {
        guard let at = nextProbe(lane), at <= now.instant else { return }
        router.monitor.record(.probeBegan, of: lane, at: now.instant)
        if let domain = outbound.lanes[lane].sites.network.nextProbeDomain() {
            probe(lane, at: domain)
        } else {
            open(lane)
        }
    }

    /// When to probe an upstream that is down; nil if it is up or no connection may be opened.
    func nextProbe(_ lane: Int) -> Instant? {
        guard case .down(_, let at) = router.monitor.health[lane].condition, outbound.lanes[lane].mayProbe,
            !router.monitor.health[lane].isOff
        else { return nil }
        return at
    }

    mutating func closeIdle(_ lane: Int) {
        while let (id, timeout) = outbound.nextIdleTimeout(lane), timeout <= now.instant { close(id) }
    }

    mutating func close(_ id: ConnectionID) {
        remove(id)
        turn.emit(.close(id))
    }

    mutating func remove(_ id: ConnectionID) {
        guard let connection = outbound.connection(id) else { return }
        let lane = connection.lane
        outbound.lanes[lane].pool.remove(id, wasReady: connection.isReady)
        reportConnections(lane)
        outbound.connections.remove(id.key)
        if let job = outbound.lanes[lane].takeReserved(id) { enterLane(job, lane, atHead: true) }
        if let site = connection.direct?.site { outbound.lanes[lane].sites.closed(id, to: site) }
        if let domain = connection.probed { outbound.lanes[lane].sites.network.abandonProbe(of: domain) }
    }

    mutating func connectionClosed(_ id: ConnectionID) {
        guard let connection = outbound.connection(id) else { return }
        let lane = connection.lane
        remove(id)
        for handed in connection.assignments {
            endStale(handed, connection.source, "the upstream closed the idle connection")
        }
        pump(lane)
    }

    /// Ends a transaction that the upstream never saw, so that another connection takes its job.
    mutating func endStale(_ handed: LaneConnection.Handed, _ source: LaneConnection.Source, _ reason: String) {
        let result = SMTP.RecipientResult(.notSent(.connectionLost(reason), nil), at: .mail)
        settle(handed, source, results: Array(repeating: result, count: handed.recipients.count), isStale: true)
    }

    mutating func dotSent(_ id: ConnectionID) {
        guard let lane = outbound.recordDot(on: id, now) else { return }
        pump(lane)
    }

    func unreachableReply(_ lane: Int) -> Reply {
        let reason = router.monitor.health[lane].lastFailure ?? "unreachable"
        return Reply(451, 4, 4, 1, "No upstream could be reached: \(outbound.lanes[lane].upstream.name): \(reason)")
    }
}

extension ConnectionID {
    init(_ key: SlabKey) { self.init(key.number) }

    var key: SlabKey { SlabKey(number: number) }
}
