internal import Primitives
internal import Routing
internal import SMTP

/// Counts failures against an upstream once another upstream has accepted the same mail, and steers mail away from upstreams
/// that are ejected (`OutlierDetector`) or congested (`NodeStalls.swift`).
extension Node {
    func scope(of job: JobKey) -> OutlierDetector.Scope {
        let key = queue.jobs[job].message
        let place = place(of: key, queue.jobs[job].recipients[0], queue.jobs[job].provider)
        return OutlierDetector.Scope(sender: queue[key].senderKey, destination: place.number)
    }

    /// Counts the job's earlier failures against their upstreams, now that the upstream `witness` has accepted the same job.
    mutating func blameEarlierFailures(of job: JobKey, witness: Int, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let failures = queue.jobs[job].failures else { return }
        queue.jobs[job].failures = nil
        let provider = queue.jobs[job].provider
        for failure in failures where failure.lane != witness {
            outbound.lanes[failure.lane].moved(to: witness, at: now.instant)
            let isUnexplained = failure.cause == .spam || failure.cause == .unknown
            if failure.reply.isPermanent, isUnexplained, provider != .other {
                router.reputation.record(
                    .refused, upstream: failure.lane, provider: provider, reply: failure.reply.description,
                    fromFeedback: false, at: now.instant)
            }
            blame(failure, job, now, &effects)
        }
    }

    /// Counts a failure against its upstream. Ejects the upstream if it fails much more often than another one on the route.
    mutating func blame(_ failure: Failure, _ job: JobKey, _ now: Now, _ effects: inout [NodeEffect]) {
        let lane = failure.lane
        outbound.lanes[lane].results.failed(failure.reply, at: now.instant)
        // A block by a known mailbox provider is left to `Reputation`, which probes the block more carefully.
        guard failure.cause != .block || queue.jobs[job].provider == .other else { return }
        let mail = scope(of: job)
        // A failure at MAIL cannot depend on the destination, as no recipient was sent yet. With direct delivery, or if a known
        // provider may have rejected the content, the failure counts only for mail to the same destination.
        let isVerdict = failure.cause == .spam || failure.cause == .unknown && failure.reply.isPermanent
        let isLocal =
            outbound.lanes[lane].domains != nil
            || isVerdict && failure.stage != .mail && queue.jobs[job].provider != .other
        let scopes = mail.enclosing.filter { $0.destination == 0 ? !isLocal : isLocal || failure.stage != .mail }
        guard let scope = outbound.lanes[lane].outliers.failed(in: scopes, at: now.instant) else { return }
        let others = usableUpstreams(for: job) & ~Router.Mask(upstream: lane)
        let share = outbound.lanes[lane].outliers.failureShare(in: scope)
        let hasBetter = outbound.lanes.indices.contains {
            others.has(upstream: $0) && outbound.lanes[$0].outliers.share(of: mail, at: now.instant) > 0
                && outbound.lanes[$0].outliers.failureShare(in: scope) * 2 <= share
        }
        guard hasBetter else { return }
        let label = label(of: scope, job)
        let period = outbound.lanes[lane].outliers.eject(scope, label: label, at: now.instant)
        let name = outbound.lanes[lane].upstream.name
        effects.append(.note(.upstreamEjected(name, mail: label, period: period, reply: failure.reply.description)))
        // Retry the mail that was deferred at the ejected upstream without a failover.
        waits.upstreams.endWaits(for: lane, now)
    }

    private func label(of scope: OutlierDetector.Scope, _ job: JobKey) -> String {
        guard scope != .all else { return "all mail" }
        let key = queue.jobs[job].message
        let sender = scope.sender == 0 ? "" : " from \(queue[key].reversePath?.description ?? "<>")"
        let place = placeName(of: key, queue.jobs[job].recipients[0], queue.jobs[job].provider)
        return "mail" + sender + (scope.destination == 0 ? "" : " to \(place)")
    }

    // MARK: Choosing

    /// The upstreams that should get this job only if no other has capacity. An upstream that is recovering from an ejection is
    /// included at random, with a probability that decreases over time.
    mutating func avoidedUpstreams(for job: JobKey, _ now: Now) -> Router.Mask {
        var avoided = queue.jobs[job].stalledAt
        if outbound.silent != 0 { avoided |= silentUpstreams(now) }
        for lane in outbound.lanes.indices {
            if now.instant < outbound.lanes[lane].congestedUntil {
                avoided |= Router.Mask(upstream: lane)
            } else if !outbound.lanes[lane].outliers.ejections.isEmpty {
                let share = outbound.lanes[lane].outliers.share(of: scope(of: job), at: now.instant)
                if share < 1, random.fraction() >= share { avoided |= Router.Mask(upstream: lane) }
            }
        }
        return avoided
    }

    /// Chooses among the upstreams not in `avoided`. Nil if none has capacity; the job may then use an avoided upstream after all.
    mutating func chooseAlternative(for job: JobKey, to avoided: Router.Mask, idle: Router.Mask, _ now: Now) -> Int? {
        let free = alternatives(for: job, to: avoided, now)
        let choice = router.choose(
            route: queue.jobs[job].route, provider: queue.jobs[job].provider, excluding: ~free,
            isNullSender: queue[queue.jobs[job].message].reversePath == nil, idle: idle, random: &random,
            at: now.instant)
        guard case .upstream(let chosen) = choice else { return nil }
        for lane in outbound.lanes.indices
        where now.instant < outbound.lanes[lane].congestedUntil && usableUpstreams(for: job).has(upstream: lane) {
            outbound.lanes[lane].moved(to: chosen, at: now.instant)
        }
        return chosen
    }

    /// The upstreams, apart from `avoided` and those already tried, that could start the job soon.
    mutating func alternatives(for job: JobKey, to avoided: Router.Mask, _ now: Now) -> Router.Mask {
        var free = usableUpstreams(for: job) & ~(avoided | queue.jobs[job].tried)
        guard free != 0 else { return 0 }
        free &= ~upstreamsWithoutQuota(for: job, isNullSender: queue[queue.jobs[job].message].reversePath == nil)
        for lane in outbound.lanes.indices where free.has(upstream: lane) {
            router.ready[lane] = outbound.lanes[lane].countWaiting()
            if !router.hasCapacity(lane, for: queue.jobs[job].provider, at: now.instant) {
                free &= ~Router.Mask(upstream: lane)
            }
        }
        return free
    }

    func usableUpstreams(for job: JobKey) -> Router.Mask {
        let isNullSender = queue[queue.jobs[job].message].reversePath == nil
        let allowed = router.mask(route: queue.jobs[job].route, isNullSender: isNullSender) & ~queue.jobs[job].lacking
        return outbound.lanes.indices.reduce(0) { router.health[$1].isUsable ? $0 | Router.Mask(upstream: $1) : $0 }
            & allowed
    }

    /// Forgets an upstream's failures, because their cause may have been removed.
    mutating func forgetFailures(of lane: Int) {
        outbound.lanes[lane].results.forget()
        outbound.lanes[lane].outliers.reset()
        outbound.lanes[lane].lastMove = nil
        router.health[lane].isRefusing = false
    }
}
