internal import Cluster
internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// What the failure to open a connection means.
enum ConnectionFailure: Equatable {
    /// The upstream said that it has too many connections.
    case reportedConnectionLimit
    /// It gave no such reason, but its other connections work.
    case inferredConnectionLimit
    case outage(isAccess: Bool, isConcurrency: Bool)
}

/// What connections and transactions show about an upstream, and the probes of one that is down.
extension Outbound {
    /// Records what a new session shows. Returns true if its upstream was down.
    mutating func recordSession(
        _ id: ConnectionID, tls: String, _ facts: ConnectionFacts, _ queue: inout MessageQueue, _ router: inout Router,
        _ now: Now
    ) -> Bool {
        let lane = connections[id.key].lane
        router.monitor.record(.tls(tls), of: lane, at: now.instant)
        if connections[id.key].resultOrigin.isDirect {
            siteConnected(id, facts, &queue, &router, now)
        } else if let expiry = facts.certificateExpiry {
            router.monitor.record(
                .certificate(expiry: expiry, notice: facts.certificateWarningPeriod), of: lane, at: now.instant)
        }
        let changes = router.monitor.record(
            .connected(connect: facts.connectDuration, greeting: facts.sessionSetupDuration), of: lane, at: now.instant)
        return changes.contains(.cameUp)
    }

    /// Decides whether a connection that could not be opened shows a limit, which is recorded, or an outage.
    func judgeFailure(
        _ failure: ConnectionSetupFailure, of connection: LaneConnection, _ queue: inout MessageQueue,
        _ router: inout Router,
        _ now: Now
    ) -> ConnectionFailure {
        let lane = connection.lane
        let against = failure.reply.map { router.classifier.classify($0, at: failure.stage, provider: nil).attribution }
        // Connections that are still opening count too: a rejection is faster than TLS and a login.
        if against == .concurrency, lanes[lane].pool.openCount > 0, router.monitor.health[lane].condition == .up {
            router.monitor.record(.concurrencyLimit(others: lanes[lane].pool.openCount), of: lane, at: now.instant)
            return .reportedConnectionLimit
        }
        if let job = connection.greylistedJob { queue.sourceFailed(for: job) }
        // If other connections are open, treat this failure as the upstream's connection limit, but only if the upstream replied or
        // was recently active. Otherwise those connections may be hanging, and further jobs should go elsewhere.
        let working = lanes[lane].pool.openCount - lanes[lane].pool.connectingCount
        let isAlive =
            failure.reply != nil
            || router.monitor.health[lane].lastTransactionReplyAt.map { $0 >= connection.idleSince } ?? false
        if working > 0, isAlive, router.monitor.health[lane].condition == .up {
            router.monitor.record(.connectionRefused(working: working), of: lane, at: now.instant)
            return .inferredConnectionLimit
        }
        // A permanent rejection before MAIL, or a failed login, means that access is denied. Such an upstream is probed less
        // often.
        let isRefusal = failure.reply.map {
            $0.isPermanent && against != .concurrency || against?.deniesAccess == true
        }
        return .outage(isAccess: isRefusal ?? failure.isLoginNegotiationFailure, isConcurrency: against == .concurrency)
    }

    mutating func markDown(
        _ lane: UpstreamID, _ reason: String, stage: Stage, isAccess: Bool, isConcurrency: Bool,
        _ queue: inout MessageQueue,
        _ router: inout Router, _ random: inout SeededRandom, _ turn: inout Turn
    ) {
        lanes[lane].isDownForConcurrency = isConcurrency
        let wasUp = router.monitor.health[lane].condition == .up
        router.monitor.record(
            isAccess ? .loginRefused(reason, stage) : .unreachable(reason, stage, spread: random.fraction()), of: lane,
            at: turn.now.instant)
        if wasUp {
            let wait = router.monitor.health[lane].timeUntilNextProbe(at: turn.now.instant)
            turn.log(.upstreamDown(lanes[lane].upstream.name, reason: reason, next: wait))
        }
        updateConnectionUsage(lane, &router, turn.now)
        // Idle connections would leave no room for the probe.
        for key in lanes[lane].pool.idle { close(key, &queue, &router, &turn) }
    }

    func hasRecentContact(_ lane: UpstreamID, _ router: Router, _ now: Now) -> Bool {
        guard let contact = router.monitor.health[lane].lastContact else { return false }
        return now.instant - contact < lanes[lane].upstream.timeouts.connect / 2
    }

    /// Opens one connection to an upstream that is down, when its probe is due, even if other upstreams carry all its
    /// mail.
    mutating func probe(
        _ lane: UpstreamID, _ queue: borrowing MessageQueue, _ router: inout Router, _ state: NodeStatus.State,
        _ random: inout SeededRandom, _ turn: inout Turn
    ) {
        guard let at = nextProbe(lane, router), at <= turn.now.instant else { return }
        router.monitor.record(.probeBegan, of: lane, at: turn.now.instant)
        if let domain = lanes[lane].sites.outageDetector.nextProbeDomain() {
            probe(lane, at: domain, queue, &router, state, &random, &turn)
        } else {
            open(lane, queue, &router, &turn)
        }
    }

    /// When to probe an upstream that is down; nil if it is up or no connection may be opened.
    func nextProbe(_ lane: UpstreamID, _ router: Router) -> Instant? {
        guard case .down(_, let at) = router.monitor.health[lane].condition, lanes[lane].mayProbe,
            !router.monitor.health[lane].isDisabledOrRemoved
        else { return nil }
        return at
    }

    func unreachableReply(_ lane: UpstreamID, _ router: Router) -> Reply {
        let reason = router.monitor.health[lane].lastFailureReason ?? "unreachable"
        return Reply(451, 4, 4, 1, "No upstream could be reached: \(lanes[lane].upstream.name): \(reason)")
    }

    /// Finds the stalled connections, and shows each lane's queue to the monitor.
    func detectStallsAndCongestion(_ queue: borrowing MessageQueue, _ router: inout Router, _ now: Now) -> (
        stalled: [StalledConnection], isAnyCongested: Bool
    ) {
        let limits = lanes.upstreamIDs.map { router.monitor.stallThreshold(of: $0) }
        var stalled: [StalledConnection] = []
        connections.forEach { key, connection in
            if let wait = stalledTime(of: connection, stallLimit: limits[connection.lane], queue, now) {
                stalled.append((ConnectionID(key), connection.lane, wait))
            }
        }
        var isAnyCongested = false
        for lane in lanes.upstreamIDs {
            var sample = QueueSample()
            sample.readyJobCount = lanes[lane].readyCount
            sample.waitingJobCount = lanes[lane].countWaiting()
            sample.isThrottled = lanes[lane].hasRateLimitedJobs && router.limits.hasThrottles
            sample.connections = lanes[lane].pool.openCount
            sample.stallDurations = stalled.filter { $0.lane == lane }.map(\.wait)
            let peers = sample.waitingJobCount > 0 ? router.primaryTierSiblings(of: lane) : []
            if router.monitor.updateCongestion(sample, of: lane, peers: peers, at: now.instant) {
                isAnyCongested = true
            }
        }
        return (stalled, isAnyCongested)
    }

    /// Whether a stalled transaction has missed `targetDelay` or, before its final dot, is about to or keeps other mail waiting.
    func isStallTooLong(
        _ assignment: LaneConnection.AssignedTransaction, on connection: LaneConnection,
        _ queue: borrowing MessageQueue,
        _ router: Router, _ now: Now
    ) -> Bool {
        guard queue.jobs.contains(assignment.job) else { return false }
        if assignment.isDotSent {
            return stalledTime(of: connection, stallLimit: router.settings.targetDelay, queue, now) != nil
        }
        let age = max(now.instant - assignment.queued, now.wall - queue.jobs[assignment.job].tryStartedAt)
        return age >= router.monitor.maximumAgeBeforeFailover
            || router.monitor.isCongested(connection.lane, at: now.instant)
    }

    /// Tells the monitor and the limits what a transaction has shown.
    mutating func recordEvidence(
        _ found: inout TransactionFindings, _ assignment: LaneConnection.AssignedTransaction, _ lane: UpstreamID,
        _ queue: inout MessageQueue,
        _ router: inout Router, _ waits: WaitingMail, _ now: Now
    ) -> ConditionChanges {
        found.evidence.began = assignment.began
        found.evidence.failedRecipientCount = found.failoverCandidates.count
        found.evidence.isOverdue = assignment.stallReply != nil
        let key = queue.jobs[assignment.job].message
        if !found.failoverCandidates.isEmpty {
            let first = queue[key].recipients[Int(assignment.recipients[0])]
            found.evidence.isFirstTry = first.tries <= 1
            found.evidence.isMessageRejected = found.failoverCandidates.contains(
                where: \.failure.isUnexplainedRejection)
            found.evidence.isKnownDestinationFault =
                found.blamesDestination && waits.destinations.trackedDestination(first.address) != nil
                && !router.monitor.results[lane].defersEverything
        }
        if let (kind, reply) = found.senderRejection {
            let user = queue[key].userName
            let name = (queue[key].reversePath?.description ?? "<>") + (user.isEmpty ? "" : " (user \(user))")
            router.monitor.record(
                .senderRejected(kind, reply, sender: queue[key].senderKey, name: name), of: lane, at: now.instant)
        }
        if found.evidence.deliveredRecipientCount > 0 {
            countSent(found.evidence.deliveredRecipientCount, to: assignment.provider, lane, &router, now)
        }
        if let stage = found.evidence.throttledStage {
            // Throttling at MAIL applies to the whole upstream, not to one provider.
            router.limits.recordRateLimitReply(
                upstream: lane, provider: stage == .mail ? nil : assignment.provider, at: now.instant)
        }
        return router.monitor.record(found.evidence, of: lane, for: queue.mailKey(of: assignment.job), at: now)
    }

    private mutating func countSent(
        _ recipients: Int, to provider: ProviderID, _ lane: UpstreamID, _ router: inout Router, _ now: Now
    ) {
        lanes[lane].resetRetryPauses()
        router.cost.recordSent(upstream: lane, recipients: recipients, at: now)
        let wasPaced = router.limits.hasThrottles
        router.limits.recordSuccess(upstream: lane, provider: provider, at: now.instant)
        // The throttling has ended, so release the jobs that waited for it. They would delay later mail.
        if wasPaced, !router.limits.hasThrottles {
            lanes.upstreamIDs.forEach { lanes[$0].recheckLimits(at: now.instant) }
        }
    }

    mutating func recordReportedFailure(
        _ event: FeedbackEvent, _ found: Classification?, _ mail: SenderDestinationKey, at upstream: UpstreamID,
        _ router: inout Router,
        _ now: Now
    ) {
        let cause = FailoverPolicy.cause(ofReport: event.smtpReply, typed: event.cause, found)
        if event.kind == .bounced, let cause {
            lanes[upstream].countLateFailure(at: now.instant)
            router.monitor.record(
                .reportedFailure(event.smtpReply, cause, mail.provider), of: upstream, at: now.instant)
        }
        // Throttling counts against the upstream too: although the upstream retries by itself, the mail is delayed.
        guard found?.attribution.isThrottling == true || cause == .block || cause == .permission else { return }
        let recipient = event.recipient.senderKey(user: "")
        router.monitor.record(
            .reportedBlock(mail, reply: event.reply, recipient: recipient), of: upstream, at: now.instant)
    }

    /// Whether mail that queues for this upstream waits only for its turn.
    func isWorking(_ lane: UpstreamID, at now: Now, _ router: Router) -> Bool {
        guard router.monitor.health[lane].isUsable, !router.monitor.health[lane].isRefusing else { return false }
        let trouble = UpstreamStatus.Degradation(of: lane, router, isConnected: lanes[lane].pool.openCount > 0, at: now)
        return trouble.map { $0.reply == nil && $0.delaySeconds == nil } ?? true
    }

    /// An upstream that is down gets probes instead. A check must not exceed the cluster's limit on connections either.
    func mayRunIdleCheck(_ lane: UpstreamID, _ now: Now, _ router: Router) -> Bool {
        router.monitor.health[lane].isUsable && lanes[lane].pool.openCount == 0
            && !router.limits.areAllConnectionsInUse(upstream: lane, at: now.instant)
    }

    /// The lanes of the configured upstreams, and of removed ones that still have open connections.
    func lanesInStatus(_ router: Router) -> [UpstreamID] {
        lanes.upstreamIDs.filter { !router.monitor.health[$0].isRemoved || lanes[$0].pool.openCount > 0 }
    }
}
