internal import Cluster
internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Puts jobs into lanes, and takes them out again.
extension Outbound {
    mutating func enqueue(
        _ key: JobKey, _ lane: UpstreamID, _ queue: inout MessageQueue, _ router: inout Router, _ now: Now
    ) {
        stallReviewTimer.recordActivity(at: now.instant)
        lanes[lane].countRoutedJob(key, &queue.jobs[key])
        enterLane(key, lane, &queue, &router, now)
    }

    /// Queues a job in a lane. A job that has already had a transaction goes to the head.
    mutating func enterLane(
        _ key: JobKey, _ lane: UpstreamID, atHead: Bool = false, _ queue: inout MessageQueue, _ router: inout Router,
        _ now: Now
    ) {
        let isFirst = atHead || queue.jobs[key].hasHadTransaction
        if lanes[lane].isDirect { return enqueueAtSite(key, lane, atHead: isFirst, &queue, &router, now) }
        lanes[lane].enter(key, &queue.jobs[key], atHead: isFirst)
    }

    /// Updates the counts for a job that has left its lane, and returns its reservation to the limits.
    mutating func leaveLane(
        _ key: JobKey, _ lane: UpstreamID, _ queue: inout MessageQueue, _ router: inout Router, _ now: Now
    ) {
        lanes[lane].releaseJob(&queue.jobs[key], &router.limits, at: now.instant)
    }

    /// Removes a job from its lane. Returns false if it is running, or its outcome is being written.
    mutating func withdraw(_ key: JobKey, _ queue: inout MessageQueue, _ router: inout Router, _ now: Now) -> Bool {
        switch queue.jobs[key].phase {
        case .ready(let lane):
            lanes[lane].remove(key, at: queue.jobs[key].queuePosition)
            leaveLane(key, lane, &queue, &router, now)
        case .unassigned: break
        case .running, .awaitingContentRead: return false
        }
        return true
    }

    /// Removes a queued job from its lane and makes its recipients due again. Returns false if the job is already
    /// running.
    mutating func withdrawAndUndoTry(
        _ job: JobKey, of key: MessageKey, _ queue: inout MessageQueue, _ router: inout Router,
        _ waits: inout WaitingMail,
        _ now: Now
    ) -> Bool {
        guard withdraw(job, &queue, &router, now) else { return false }
        waits.requeueRecipients(of: job, to: key, &queue, now)
        return true
    }

    /// Withdraws the message's queued jobs and aborts its transactions. Those that have sent the final dot run to their
    /// outcome.
    mutating func stopJobs(
        of key: MessageKey, _ queue: inout MessageQueue, _ router: inout Router, _ waits: inout WaitingMail,
        _ turn: inout Turn
    ) {
        waits.unpark(key, in: &queue, turn.now)
        for recipient in queue[key].recipients.indices {
            guard case .busy(let job) = queue[key].recipients[recipient].state else { continue }
            if !withdrawAndUndoTry(job, of: key, &queue, &router, &waits, turn.now),
                case .running(let id) = queue.jobs[job].phase
            {
                interrupt(job, on: id, &turn)
            }
        }
    }

    mutating func endJobs(
        of key: MessageKey, _ epoch: UInt64, _ queue: inout MessageQueue, _ router: inout Router,
        _ waits: inout WaitingMail,
        _ turn: inout Turn
    ) {
        for recipient in queue[key].recipients.indices {
            guard case .busy(let job) = queue[key].recipients[recipient].state, queue.jobs.contains(job) else {
                continue
            }
            if !withdraw(job, &queue, &router, turn.now), case .running(let id) = queue.jobs[job].phase {
                orphanTransaction(job, of: queue[key].id, in: queue[key].journal, epoch: epoch, on: id)
                interrupt(job, on: id, &turn)
            }
            waits.removeJob(job, &queue, turn.now)
        }
    }

    /// Moves a first try to the retry queue if this upstream recently rejected its sender, so that other senders do not
    /// wait behind a series of rejections. Returns true if it did.
    mutating func moveToRetriesIfRefused(
        _ key: JobKey, _ lane: UpstreamID, _ queue: inout MessageQueue, _ router: inout Router, _ now: Now
    ) -> Bool {
        guard !queue.jobs[key].isRetry, !queue.jobs[key].hasHadTransaction,
            router.monitor.refusedSenders.contains(
                queue[queue.jobs[key].message].senderKey, at: .upstream(lane), now.instant)
        else { return false }
        queue.jobs[key].moveToRetries()
        enterLane(key, lane, &queue, &router, now)
        return true
    }

    /// Whether a message that the upstream cannot carry may use no other: a large message must not bypass a scanner. The operator's
    /// own `maximumMessageSize` does send mail elsewhere.
    func isMissingCapabilityFinal(
        for key: JobKey, at lane: UpstreamID, _ queue: borrowing MessageQueue, _ router: Router
    )
        -> Bool
    {
        let limit = lanes[lane].upstream.maximumMessageSize?.bytes ?? .max
        return router.monitor.authoritativeUpstreams.has(upstream: lane)
            && queue[queue.jobs[key].message].contentByteCount <= limit
    }

    /// Describes a job for the router, and tells the router how long the queues are.
    func prepareRoutingRequest(
        for key: JobKey, withoutQuota: Router.UpstreamMask, isNullSender: Bool, _ queue: inout MessageQueue,
        _ router: inout Router
    ) -> RoutingRequest {
        for lane in lanes.upstreamIDs { router.record(ready: lanes[lane].countWaiting(), at: lane) }
        var request = RoutingRequest(
            route: queue.jobs[key].route, mail: queue.mailKey(of: key), isNullSender: isNullSender)
        request.triedUpstreams = queue.jobs[key].tried
        request.incapableUpstreams = queue.jobs[key].incapableUpstreams | withoutQuota
        request.stalledUpstreams = queue.jobs[key].stalledUpstreams
        request.preferredUpstream = queue.jobs[key].greylisting?.lane
        if !router.monitor.placementRestrictions.isEmpty {
            request.senderDomain = queue[queue.jobs[key].message].reversePath?.withASCIIDomain.domainKey
        }
        return request
    }

    /// Whether an upstream that is not congested, and not in `stalled`, could start the job soon.
    func hasUncongestedAlternative(
        for key: JobKey, stalled: Router.UpstreamMask = 0, _ queue: inout MessageQueue, _ router: inout Router,
        _ random: inout SeededRandom, _ now: Now
    ) -> Bool {
        let isNullSender = queue[queue.jobs[key].message].reversePath == nil
        let withoutQuota = upstreamsWithoutQuota(for: key, isNullSender: isNullSender, queue, router)
        var request = prepareRoutingRequest(
            for: key, withoutQuota: withoutQuota, isNullSender: isNullSender, &queue, &router)
        request.stalledUpstreams |= stalled
        return router.hasAlternative(for: request, random: &random, at: now.instant)
    }

    /// Marks the job to avoid this upstream and returns true, unless the job has no alternative or has stalled here before.
    func avoidStalledUpstream(
        _ lane: UpstreamID, _ job: JobKey, _ queue: inout MessageQueue, _ router: inout Router,
        _ random: inout SeededRandom,
        _ now: Now
    ) -> Bool {
        guard queue.jobs.contains(job), !queue.jobs[job].stalledUpstreams.has(upstream: lane),
            hasUncongestedAlternative(for: job, stalled: Router.UpstreamMask.only(lane), &queue, &router, &random, now)
        else { return false }
        queue.jobs[job].avoid(stalled: lane)
        return true
    }

    /// Skips the upstreams that should get no more failovers for now. The job then cannot bounce in this try.
    func applyRetryBudget(to job: JobKey, isTemporary: Bool, _ queue: inout MessageQueue, _ router: Router, _ now: Now)
    {
        let (key, route) = (queue.jobs[job].message, queue.jobs[job].route)
        let untried =
            router.upstreamMask(route: route, isNullSender: queue[key].reversePath == nil) & ~queue.jobs[job].tried
        for lane in lanes.upstreamIDs where untried.has(upstream: lane) {
            guard
                lanes[lane].hasLongBacklog(for: queue.jobs[job].provider, router)
                    || isTemporary
                        && !router.monitor.allowsFailover(to: lane, for: queue[key].senderKey, at: now.instant)
            else { continue }
            queue.jobs[job].skipUpstream(lane)
        }
    }
}
