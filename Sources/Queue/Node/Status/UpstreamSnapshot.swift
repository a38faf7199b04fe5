internal import Primitives
internal import Routing

/// One upstream at one moment, from which its status and its problems are derived.
struct UpstreamSnapshot {
    /// What the upstream's lane holds.
    struct LaneLoad {
        var connections = 0
        var ready = 0
        var waiting = 0
        var hasRateLimitedJobs = false
        var isDownForConcurrency = false
        var lastQuotaExhaustion: (provider: ProviderID, at: Instant)?
        var recent = RecentCounts()
        var totals = ResultTotals()
    }

    let lane: UpstreamID
    let router: Router
    let checks: UpstreamChecks
    let load: LaneLoad
    /// The number of messages that have no other usable upstream.
    let stalledMessageCount: Int
    let now: Now

    var upstream: Upstream { router.upstreams[lane] }
    var name: String { upstream.name }
    var health: UpstreamHealth { router.monitor.health[lane] }
    var trouble: UpstreamStatus.Degradation? { .init(of: lane, router, isConnected: load.connections > 0, at: now) }

    /// - Parameter sentByAll: The recent deliveries through all upstreams.
    func status(sentByAll: Int, _ restraints: RestraintList, node: String, hostname: String) -> UpstreamStatus {
        let counts = load.recent
        let sent = counts.total(.sent, at: now.instant)
        let deferred = counts.total(.deferred, at: now.instant)
        let failed = counts.total(.bounced, at: now.instant)
        let all = sent + deferred + failed
        var status = UpstreamStatus(
            name: upstream.name, state: state,
            wantedShare: router.configuredShare(lane), connections: load.connections,
            maximumConnections: upstream.maximumConnections)
        status.share = sentByAll > 0 ? Double(sent) / Double(sentByAll) : nil
        status.sentPerSecond = counts.perSecond(.sent, at: now.instant)
        status.transientShare = all > 0 ? Double(deferred) / Double(all) : 0
        let rejected = failed + counts.total(.failedAfterAcceptance, at: now.instant)
        status.permanentShare = rejected > 0 ? Double(rejected) / Double(max(all, rejected)) : 0
        status.medianSeconds = router.monitor.congestion[lane].medianTransaction?.inSeconds
        status.ready = load.ready
        status.sent = load.totals.sent
        status.deferred = load.totals.deferred
        status.failed = load.totals.bounced
        status.failure = health.lastFailureReason ?? checks[lane]?.confirmedFailure?.failure.description
        status.testedSeconds = checks[lane]?.lastPassedAt.map { (now.instant - $0).inSeconds }
        let tests = [
            ("connection", status.testedSeconds != nil || status.failure != nil),
            ("delivery", status.sent > 0),
        ]
        status.untested = tests.filter { !$0.1 }.map(\.0)
        status.trouble = trouble
        status.restraints = restraints.restraints
        status.omittedRestraints = restraints.omittedCount
        status.bounceStorm = bounceStorm.map { $0.reply ?? "" }
        let moves = router.monitor.reroutedMail[lane].jobCountsByUpstream.map {
            (router.upstreams[$0.key].name, $0.value)
        }
        status.failovers = moves.isEmpty ? nil : Dictionary(moves, uniquingKeysWith: +)
        if status.state == .down { status.downAt = [node] }
        if case .down(let since, let probe) = health.condition {
            status.downSeconds = (now.instant - since).inSeconds
            status.nextProbeSeconds = max(.zero, probe - now.instant).inSeconds
        }
        status.connectSeconds = health.averages.connectDuration?.inSeconds
        status.greetingSeconds = health.averages.greetingDuration?.inSeconds
        status.failedConnections = health.averages.failureRate(at: now.instant)
        status.certificateExpiry = health.certificateExpiry?.rfc3339
        status.tls = health.tlsDescription.isEmpty ? nil : health.tlsDescription
        status.trust = router.monitor.reputation.trust(upstream: lane, at: now.instant)
        status.blind =
            !upstream.reportsDeliveryStatus
            && !router.monitor.reputation.hasFeedback(upstream: lane, at: now.instant)
        if let lowest = router.monitor.reputation.lowestTrust(upstream: lane, at: now.instant), lowest.trust < 100 {
            status.lowestAt = .init(provider: router.providers.name(lowest.provider), trust: lowest.trust)
        }
        let confirmations = router.monitor.confirmationWatches[lane].state
        status.confirmationSeconds = confirmations.usualReportDelay?.inSeconds
        if confirmations.isWhollySilent {
            status.silentSeconds = confirmations.silence.map { (now.wall - $0.start).inSeconds }
        }
        if upstream.kind == .mx, !upstream.sourceAddresses.isEmpty {
            status.sources = router.monitor.sourceAddressMonitors[lane].statuses(
                of: upstream, node: node, hostname: hostname,
                at: now.instant)
        }
        status.limits = router.limits.limitUses(upstream: lane, at: now.instant)
        if upstream.price != nil {
            let spent = router.cost.spent(upstream: lane)
            status.spentToday = spent.day
            status.spentThisMonth = spent.month
        }
        return status
    }

    private var state: UpstreamStatus.State {
        if health.isDisabled { return .disabled }
        if case .down = health.condition { return .down }
        if checks[lane]?.confirmedFailure != nil { return .down }
        if health.isRefusing { return .refusing }
        if trouble != nil || bounceStorm != nil {
            return .partial
        }
        if router.monitor.confirmationWatches[lane].state.isWhollySilent { return .partial }
        if health.isRamping { return .ramping }
        let isBlocked = router.monitor.reputation.degradedPairs(at: now.instant).contains {
            $0.upstream == lane && $0.trust.state != .open
        }
        return isBlocked ? .partial : .up
    }
}

extension UpstreamSnapshot.LaneLoad {
    init(of lane: UpstreamID, _ jobs: borrowing JobTable, _ upstream: borrowing UpstreamState) {
        self.init(
            connections: upstream.pool.openCount, ready: jobs.readyCount(at: lane),
            waiting: jobs.waitingCount(at: lane),
            hasRateLimitedJobs: jobs.hasRateLimitedJobs(at: lane), isDownForConcurrency: upstream.isDownForConcurrency,
            lastQuotaExhaustion: upstream.lastQuotaExhaustion, recent: upstream.recent, totals: upstream.totals)
    }
}
