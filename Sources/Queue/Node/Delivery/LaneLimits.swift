internal import Primitives
internal import Routing

/// Reserves the router's sending limits for a lane's jobs, and keeps waiting those that get no reservation.
///
/// The queue and the router are `inout` even where they are only read, so that they are never copied.
extension Lane {
    /// Reserves capacity for the job's next transaction. Returns false if the job now waits for it.
    mutating func reserveOrPace(_ key: JobKey, _ queue: inout MessageQueue, _ router: inout Router, _ now: Now) -> Bool
    {
        if let until = limitWaitDeadline(key, &queue, &router, now) {
            pace(key, &queue, &router, until: until)
            return false
        }
        switch reserve(key, &queue, &router, now) {
        case .granted: return true
        case .wait(let until):
            pace(key, &queue, &router, until: until)
            return false
        }
    }

    /// Checks the limits again for a job from `popPaced`, and queues it accordingly.
    mutating func requeuePaced(
        _ key: JobKey, from source: ProviderID?, _ queue: inout MessageQueue, _ router: inout Router, _ now: Now
    ) {
        switch reserve(key, &queue, &router, now) {
        case .granted:
            rotatePacedQueue(source)
            queue.jobs[key].wait(
                at: enqueue(
                    key, for: queue.jobs[key].fairKey, priority: queue.jobs[key].priority,
                    isRetry: queue.jobs[key].isRetry))
        case .wait(let until) where pacedQueueProvider(key, &queue, &router) == source:
            queue.jobs[key].wait(
                at: paceAtHead(key, of: source, priority: queue.jobs[key].priority, until: until))
        case .wait(let until):
            // The job's provider has gained or lost a limit, so the job changes queues. A whole backlog may do the same, so
            // count each move against the lane's work limit per tick.
            pace(key, &queue, &router, until: until)
            countWithdrawn()
        }
    }

    /// If other jobs already wait for the limits that apply to this job, the end of their wait; otherwise nil.
    private mutating func limitWaitDeadline(
        _ key: JobKey, _ queue: inout MessageQueue, _ router: inout Router, _ now: Now
    )
        -> Instant?
    {
        guard hasRateLimitedJobs, let until = pacedUntil(pacedQueueProvider(key, &queue, &router)),
            until > now.instant, isThrottled(key, &queue, &router, now)
        else { return nil }
        return until
    }

    mutating func pacedQueueProvider(_ key: JobKey, _ queue: inout MessageQueue, _ router: inout Router) -> ProviderID?
    {
        let provider = queue.jobs[key].provider
        return router.limits.hasOwnLimits(upstream: index, provider: provider) ? provider : nil
    }

    mutating func reserve(_ key: JobKey, _ queue: inout MessageQueue, _ router: inout Router, _ now: Now)
        -> Limits.ReservationResult
    {
        let taken = router.limits.reserve(
            upstream: index, provider: queue.jobs[key].provider, recipients: nextRecipientCount(of: key, queue),
            isPaced: isThrottled(key, &queue, &router, now), at: now.instant)
        if taken == .granted { queue.jobs[key].holdReservation() }
        return taken
    }

    /// Whether a rate learned from throttling applies to the job. It applies only to senders that were throttled
    /// themselves.
    private mutating func isThrottled(_ key: JobKey, _ queue: inout MessageQueue, _ router: inout Router, _ now: Now)
        -> Bool
    {
        guard router.limits.hasThrottles else { return true }
        return router.monitor.refusedSenders.contains(
            queue[queue.jobs[key].message].senderKey, at: .upstream(index), now.instant)
    }

    private mutating func pace(_ key: JobKey, _ queue: inout MessageQueue, _ router: inout Router, until: Instant) {
        let provider = pacedQueueProvider(key, &queue, &router)
        queue.jobs[key].wait(
            at: pace(key, of: provider, for: queue.jobs[key].fairKey, priority: queue.jobs[key].priority, until: until))
    }

    func nextRecipientCount(of key: JobKey, _ queue: borrowing MessageQueue) -> Int {
        min(queue.jobs[key].recipients.count, maximumRecipients)
    }

    mutating func returnReservation(of job: inout Job, to limits: inout Limits, at now: Instant) {
        guard job.hasLimitReservation else { return }
        limits.giveBack(
            upstream: index, provider: job.provider, recipients: min(job.recipients.count, maximumRecipients), at: now)
        job.releaseReservation()
    }

    /// Updates the counts for a job that has left the queues, and returns its reservation.
    mutating func releaseJob(_ job: inout Job, _ limits: inout Limits, at now: Instant) {
        adjustDemand(-1, of: job.provider)
        returnReservation(of: &job, to: &limits, at: now)
        job.leaveLane()
    }

    /// Whether the upstream's rate-limited backlog exceeds a minute. Mail that failed over to it could wait longer than an outage.
    func hasLongBacklog(for provider: ProviderID, _ router: Router) -> Bool {
        guard hasRateLimitedJobs else { return false }
        let rate = upstream.rates.map(\.perSecond).min() ?? .infinity
        let ofProvider = jobCountsByProvider.first { $0.provider == provider }?.count ?? 0
        return max(Double(countWaiting()) / rate, Double(ofProvider) / router.lowestRatePerSecond(index, provider))
            > 60
    }
}
