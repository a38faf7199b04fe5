internal import Cluster
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Mail does not wait at an upstream whose daily quota is exhausted: it takes another upstream, or is postponed.
extension Outbound {

    /// The most jobs per connection that may hold a reservation while they wait for a connection.
    private static let reservationsPerConnection = 2

    /// The upstreams of the job's route that it cannot use only because their daily quota is exhausted.
    func upstreamsWithoutQuota(for key: JobKey, isNullSender: Bool, _ queue: borrowing MessageQueue, _ router: Router)
        -> Router.UpstreamMask
    {
        var exhausted: Router.UpstreamMask = 0
        for lane in lanes.upstreamIDs where lacksQuota(key, lane, queue, router) {
            exhausted |= .only(lane)
        }
        guard exhausted != 0 else { return 0 }
        let excluded = queue.jobs[key].tried | queue.jobs[key].incapableUpstreams
        return exhausted & router.upstreamMask(route: queue.jobs[key].route, isNullSender: isNullSender) & ~excluded
    }

    /// Ends a job that was just taken from its lane, if it lacks quota there. Its message is routed again in the next turn.
    mutating func withdrawIfQuotaExhausted(
        _ key: JobKey, _ lane: UpstreamID, _ queue: inout MessageQueue, _ router: inout Router,
        _ waits: inout WaitingMail,
        _ now: Now
    ) -> Bool {
        guard !queue.jobs[key].hasLimitReservation, lacksQuota(key, lane, queue, router),
            queue[queue.jobs[key].message].pendingCommand == nil
        else { return false }
        let message = queue.jobs[key].message
        leaveLane(key, lane, &queue, &router, now)
        waits.requeueRecipients(of: key, to: message, &queue, now)
        queue.scheduleAfterJob(message, at: now.instant)
        lanes[lane].countWithdrawn()
        return true
    }

    /// Records the wait for `quotaProblem`, except for low-priority mail, which is denied the reserved quota on purpose.
    mutating func recordWaitForQuota(
        _ key: JobKey, at upstreams: Router.UpstreamMask, _ queue: borrowing MessageQueue, _ now: Now
    ) {
        guard queue.jobs[key].priority >= 0 else { return }
        for lane in lanes.upstreamIDs where upstreams.has(upstream: lane) {
            lanes[lane].recordLackOfQuota(for: queue.jobs[key].provider, at: now.instant)
        }
    }

    private func lacksQuota(_ key: JobKey, _ lane: UpstreamID, _ queue: borrowing MessageQueue, _ router: Router)
        -> Bool
    {
        router.isQuotaExhausted(
            upstream: lane, provider: queue.jobs[key].provider,
            recipients: lanes[lane].nextRecipientCount(of: key, queue),
            priority: queue.jobs[key].priority)
    }

    /// Reserves capacity for the job's next transaction. Returns false if the job must wait, or left the lane for lack of quota.
    mutating func reserveCapacity(
        _ key: JobKey, _ lane: UpstreamID, _ queue: inout MessageQueue, _ router: inout Router,
        _ waits: inout WaitingMail,
        _ now: Now
    ) -> Bool {
        if queue.jobs[key].hasLimitReservation { return true }
        if withdrawIfQuotaExhausted(key, lane, &queue, &router, &waits, now) { return false }
        return lanes[lane].reserveOrPace(key, &queue, &router, now)
    }

    /// Moves jobs whose limits have capacity again to the ready queues, but only as many as connections can take soon.
    mutating func releasePaced(
        _ lane: UpstreamID, _ queue: inout MessageQueue, _ router: inout Router, _ waits: inout WaitingMail, _ now: Now
    ) {
        guard let next = lanes[lane].nextLimitCheck(), next <= now.instant else { return }
        // Make all queues due together. Otherwise the one whose wait happens to end first would get every token.
        lanes[lane].recheckLimits(at: now.instant)
        let enough = max(4, Self.reservationsPerConnection * router.monitor.health[lane].allowedConnections)
        while lanes[lane].readyCount < enough, !lanes[lane].hasSpentWithdrawalBudget,
            let (key, source) = lanes[lane].popPaced(at: now.instant)
        {
            if withdrawIfQuotaExhausted(key, lane, &queue, &router, &waits, now) { continue }
            lanes[lane].requeuePaced(key, from: source, &queue, &router, now)
        }
    }

    /// Why a job is postponed whose upstreams have all reached a limit. Only a configured rate lets a backlog drain.
    func limitDelayCause(of job: JobKey, _ queue: borrowing MessageQueue, _ router: Router, _ now: Now)
        -> Recipient.DelayCause
    {
        if queue.jobs[job].priority < 0 { return .lowPriority }
        let route = router.upstreamMask(route: queue.jobs[job].route, isNullSender: false)
        let open =
            route & router.monitor.usableUpstreams & ~upstreamsWithoutQuota(
                for: job, isNullSender: false, queue, router)
        let drains = lanes.upstreamIDs.contains {
            open.has(upstream: $0) && router.cost.exhaustedBudget(upstream: $0) == nil
                && !router.isThrottled(queue[queue.jobs[job].message].senderKey, at: $0, now.instant)
        }
        return drains ? .rateLimit : .unexpected
    }

    /// Tells the limits how many jobs wait per upstream and provider. The nodes' shares follow this demand.
    func publishDemand(_ router: inout Router) {
        for lane in lanes.upstreamIDs {
            for (provider, count) in lanes[lane].jobCountsByProvider {
                router.limits.recordDemand(upstream: lane, provider: provider, due: count)
            }
        }
    }
}
