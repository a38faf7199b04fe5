internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// The messages that wait for something other than their retry time, and the lifetimes that limit all waiting.
struct WaitingMail: Sendable {
    var stalled: StalledMessages
    var gates = Gates()
    var upstreams = UpstreamWaits()
    var review = QueueReview()
    private(set) var lifetimes: Lifetimes
    private(set) var unreadableSources: [StopSource] = []
    var ruleFreshness = RuleFreshness()
    private let layout = InPlaceAccessMarker()

    mutating func reconfigure(_ configuration: NodeConfiguration) {
        lifetimes = Lifetimes(configuration)
        setUnreadable(unreadableSources)
    }

    mutating func setUnreadable(_ sources: [StopSource]) {
        unreadableSources = sources
        lifetimes.isExpirySuspended = !sources.isEmpty
    }

    /// Ends the message's stall if any of these recipients is stalled.
    mutating func endStall(of positions: [Int], _ key: MessageKey, in queue: inout MessageQueue, _ now: Now) {
        guard positions.contains(where: { queue[key].recipients.state($0) == .stalled }) else { return }
        stalled.endStall(of: key, in: &queue, now)
    }

    mutating func makeDue(_ targets: [Int], of key: MessageKey, _ queue: inout MessageQueue, _ now: Now) {
        endStall(of: targets, key, in: &queue, now)
        for position in targets {
            guard case .waiting = queue[key].recipients[position].state else { continue }
            queue[key].wait(position, until: now.instant)
        }
    }

    /// Records that a deferred job could not fail over to the upstreams that are down or disabled.
    mutating func awaitUnusableUpstreams(for job: Job, _ queue: inout MessageQueue, _ router: inout Router, _ now: Now)
    {
        let key = job.message
        let allowed = router.upstreamMask(route: job.route, isNullSender: queue[key].reversePath == nil)
        let missed =
            allowed
            & ~(router.usableUpstreams(for: job, queue) | job.tried | job.incapableUpstreams)
        guard missed != 0 else { return }
        if !job.isRetry { router.monitor.recordDemand(for: missed, at: now.instant) }
        upstreams.recordMissedFailover(missed)
        upstreams.add(key, of: &queue, awaiting: missed)
    }

    /// Handles the end of a try in which no upstream accepted the failed recipients.
    mutating func recordUndelivered(
        _ found: TransactionFindings, _ settlement: Settlement, _ job: Job, _ queue: inout MessageQueue,
        _ router: inout Router, _ now: Now
    ) {
        guard settlement.continuingRecipients.isEmpty, settlement.verdicts.contains(where: { $0.verdict.isDeferred })
        else {
            return
        }
        // One small site's trouble is not the upstream's.
        let isOfSite =
            job.provider == .other && found.failoverCandidates.allSatisfy { $0.failure.cause == .unknown }
        let awaited = job.tried & ~(isOfSite ? router.monitor.directUpstreams : 0)
        upstreams.add(settlement.message, of: &queue, awaiting: awaited)
        if found.isAccessRefused { upstreams.scheduleProbes(of: awaited, among: router.upstreams.upstreamIDs, now) }
        if !found.failoverCandidates.isEmpty { awaitUnusableUpstreams(for: job, &queue, &router, now) }
        if found.blamesDestination {
            router.monitor.recordDeferral(by: job.fairKey.destination, among: job.tried, at: now.instant)
        }
        if found.senderRejection?.kind == .spam, found.evidence.refusal == nil { return }
        guard found.evidence.deliveredRecipientCount == 0, !found.evidence.isKnownDestinationFault,
            found.blamesRecipients != true
        else { return }
        for failure in job.failures ?? [] where router.upstreams[failure.upstream].kind != .mx {
            router.monitor.record(.undeliveredAfterFailure(failure.reply), of: failure.upstream, at: now.instant)
        }
    }

    /// Turns the deferrals of a message that is past its lifetime into expiries.
    func expireIfPastLifetime(
        _ settlement: inout Settlement, of job: Job, _ queue: inout MessageQueue, _ router: Router, _ clock: ClockState,
        _ configuration: NodeConfiguration, _ now: Now
    ) {
        guard
            lifetimes.isExpired(
                queue[settlement.message], route: router.lifetime(route: job.route),
                begun: job.tryStartedAt, clock, now)
        else { return }
        for position in settlement.verdicts.indices {
            switch settlement.verdicts[position].verdict {
            case .deferred(let reply), .deferredAfterRejection(let reply, _):
                settlement.verdicts[position].verdict = .expired(reply)
            case .unanswered(let reason) where configuration.uncertain == .resend:
                settlement.verdicts[position].verdict = .expired(Reply(451, 4, 4, 2, reason))
                queue[settlement.message].markUncertain()
            default: break
            }
        }
    }

    func isAffectedByNewRule(
        _ key: JobKey, _ jobs: borrowing JobTable, _ queue: borrowing MessageQueue
    ) -> Bool {
        let (generation, message) = jobs.read(key) { ($0.routingGeneration, $0.message) }
        guard generation != review.generation else { return false }
        return jobs.job(key).recipients.contains {
            review.hasRuleChanged(for: queue[message].recipients[Int($0)].address.domainKey, since: generation)

        }
    }

    func mayResend(
        _ position: Int, of key: MessageKey, _ queue: borrowing MessageQueue, _ router: inout Router,
        _ rules: MailRules, _ clock: ClockState, _ now: Now
    ) -> Bool {
        let route = router.route(of: queue[key].recipients[position], key, queue, rules, now)
        return router.hasOtherUpstream(for: position, of: key, queue, rules, now)
            && !lifetimes.isExpired(queue[key], route: router.lifetime(route: route), begun: now.wall, clock, now)
    }
}
