internal import Primitives
internal import Routing
internal import SMTP

/// What the failure to open a connection means.
enum ConnectionFailure: Equatable {
    /// The upstream said that it has too many connections.
    case reportedConnectionLimit
    /// It gave no such reason, but its other connections work.
    case inferredConnectionLimit
    case outage(OutageCause)
}

enum OutageCause {
    case unreachable
    /// The upstream rejects the login, or this client.
    case accessDenied
    /// It answers the login with 4xx.
    case loginDeferred
    /// It has too many connections, none of them from this node.
    case connectionLimit
    /// It says that this client connects too often, or is blocked for now.
    case throttled
}

/// What connections and transactions show about an upstream, and when one that is down is probed.
extension Outbound {
    /// Records what a new session shows. Returns true if its upstream was down.
    func recordSession(
        _ id: ConnectionID, tls: String, _ facts: ConnectionFacts, _ router: inout Router,
        _ now: Now
    ) -> Bool {
        let lane = connections[id.key].lane
        router.monitor.record(.tls(tls), of: lane, at: now.instant)
        if !connections[id.key].resultOrigin.isDirect, let expiry = facts.certificateExpiry {
            router.monitor.record(
                .certificate(expiry: expiry, notice: facts.certificateWarningPeriod), of: lane, at: now.instant)
        }
        let changes = router.monitor.record(
            .connected(connect: facts.connectDuration, greeting: facts.sessionSetupDuration), of: lane, at: now.instant)
        return changes.contains(.cameUp)
    }

    /// Decides whether a connection that could not be opened shows a limit, which is recorded, or an outage.
    func judgeFailure(
        _ failure: ConnectionSetupFailure, of connection: LaneConnection, _ router: inout Router, _ now: Now
    ) -> ConnectionFailure {
        let lane = connection.lane
        let against = failure.reply.map { router.classifier.classify($0, at: failure.stage, provider: nil).attribution }
        // Connections that are still opening count too: a rejection is faster than TLS and a login.
        if against == .concurrency, self[lane].pool.openCount > 0, router.monitor.health[lane].condition == .up {
            router.monitor.record(
                .concurrencyLimit(failure.description, others: self[lane].pool.openCount), of: lane, at: now.instant)
            return .reportedConnectionLimit
        }
        // If other connections are open, treat this failure as the upstream's connection limit, but only if the upstream replied or
        // was recently active. Otherwise those connections may be hanging, and further jobs should go elsewhere.
        let isLogin = failure.isFailedLogin && against != .concurrency
        let working = self[lane].pool.openCount - self[lane].pool.connectingCount
        let isAlive =
            failure.reply != nil
            || router.monitor.health[lane].lastTransactionReplyAt.map { $0 >= connection.idleSince } ?? false
        if working > 0, isAlive, router.monitor.health[lane].condition == .up {
            router.monitor.record(
                .connectionRefused(failure.description, working: working, isLogin: isLogin), of: lane, at: now.instant)
            return .inferredConnectionLimit
        }
        // A permanent rejection before MAIL, or a failed login, means that access is denied. Such an upstream is probed less
        // often.
        let isRefusal = failure.reply.map {
            $0.isPermanent && against != .concurrency || against?.deniesAccess == true
        }
        if isRefusal ?? failure.isLoginNegotiationFailure { return .outage(.accessDenied) }
        if against == .concurrency { return .outage(.connectionLimit) }
        return .outage(isLogin ? .loginDeferred : against == .pace || against == .upstream ? .throttled : .unreachable)
    }

    func hasRecentContact(_ lane: UpstreamID, _ router: Router, _ now: Now) -> Bool {
        guard let contact = router.monitor.health[lane].lastContact else { return false }
        return now.instant - contact < self[lane].upstream.timeouts.connect / 2
    }

    /// When to probe an upstream that is down; nil if it is up or no connection may be opened.
    func nextProbe(_ lane: UpstreamID, _ router: Router) -> Instant? {
        guard case .down(_, let at) = router.monitor.health[lane].condition,
            !router.monitor.health[lane].isDisabledOrRemoved
        else { return nil }
        return self[lane].probeTime(notBefore: at)
    }

    func unreachableReply(_ lane: UpstreamID, _ router: Router) -> Reply {
        let reason = router.monitor.health[lane].lastFailureReason ?? "unreachable"
        return Reply(451, 4, 4, 1, "No upstream could be reached: \(self[lane].upstream.name): \(reason)")
    }

    mutating func recordReportedFailure(
        _ event: FeedbackEvent, _ found: Classification?, _ mail: SenderDestinationKey, at upstream: UpstreamID,
        _ router: inout Router,
        _ now: Now
    ) {
        let cause = FailoverPolicy.cause(ofReport: event.smtpReply, typed: event.cause, found)
        if event.kind == .bounced, let cause {
            self[upstream].countLateFailure(at: now.instant)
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
        let trouble = UpstreamStatus.Degradation(of: lane, router, isConnected: self[lane].pool.openCount > 0, at: now)
        return trouble.map { $0.reply == nil && $0.delaySeconds == nil } ?? true
    }

    /// An upstream that is down gets probes instead. A check must not exceed the cluster's limit on connections either.
    func mayRunIdleCheck(_ lane: UpstreamID, _ now: Now, _ router: Router) -> Bool {
        router.monitor.health[lane].isUsable && self[lane].pool.openCount == 0
            && !router.limits.areAllConnectionsInUse(upstream: lane, at: now.instant)
    }

    /// The lanes of the configured upstreams, and of removed ones that still have open connections.
    func lanesInStatus(_ router: Router) -> [UpstreamID] {
        upstreamIDs.filter { !router.monitor.health[$0].isRemoved || self[$0].pool.openCount > 0 }
    }
}
