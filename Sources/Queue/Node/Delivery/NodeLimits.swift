internal import Primitives
internal import Routing

/// Applies the router's sending limits to the jobs in a lane.
extension Node {
    /// The most jobs per connection that may hold a reservation while they wait for a connection.
    private static let grantedAhead = 2

    /// Reserves capacity for the job's next transaction. Returns false if the job must wait, or left the lane for lack of quota.
    mutating func isGranted(_ key: JobKey, _ lane: Int, _ now: Now) -> Bool {
        if queue.jobs[key].hasToken { return true }
        if takeBackForQuota(key, lane, now) { return false }
        if let until = waitForLimits(key, lane, now) {
            pace(key, lane, until: until)
            return false
        }
        switch reserve(key, lane, now) {
        case .granted: return true
        case .wait(let until):
            pace(key, lane, until: until)
            return false
        }
    }

    /// If other jobs already wait for the limits that apply to this job, the end of their wait; otherwise nil.
    private mutating func waitForLimits(_ key: JobKey, _ lane: Int, _ now: Now) -> Instant? {
        guard outbound.lanes[lane].isPaced, let until = outbound.lanes[lane].pacedUntil(pacedQueue(key, lane)),
            until > now.instant, isPaced(key, lane, now)
        else { return nil }
        return until
    }

    func pacedQueue(_ key: JobKey, _ lane: Int) -> ProviderID? {
        let provider = queue.jobs[key].provider
        return router.limits.hasOwnLimits(upstream: lane, provider: provider) ? provider : nil
    }

    mutating func reserve(_ key: JobKey, _ lane: Int, _ now: Now) -> Limits.Taken {
        let taken = router.limits.reserve(
            upstream: lane, provider: queue.jobs[key].provider, recipients: nextRecipients(of: key, lane),
            isPaced: isPaced(key, lane, now), at: now.instant)
        if taken == .granted { queue.jobs[key].hasToken = true }
        return taken
    }

    /// Whether a rate learned from throttling applies to the job. It applies only to senders that were throttled
    /// themselves.
    private mutating func isPaced(_ key: JobKey, _ lane: Int, _ now: Now) -> Bool {
        guard router.limits.hasPaces else { return true }
        return router.monitor.refusedSenders.contains(
            queue[queue.jobs[key].message].senderKey, at: .upstream(lane), now.instant)
    }

    func nextRecipients(of key: JobKey, _ lane: Int) -> Int {
        min(queue.jobs[key].recipients.count, outbound.lanes[lane].maximumRecipients)
    }

    private mutating func pace(_ key: JobKey, _ lane: Int, until: Instant) {
        let provider = pacedQueue(key, lane)
        queue.jobs[key].standing = outbound.lanes[lane].pace(
            key, of: provider, for: queue.jobs[key].fairKey, priority: queue.jobs[key].priority, until: until)
    }

    /// Moves jobs whose limits have capacity again to the ready queues, but only as many as connections can take soon.
    mutating func releasePaced(_ lane: Int, _ now: Now) {
        guard let next = outbound.lanes[lane].nextPaced(), next <= now.instant else { return }
        // Make all queues due together. Otherwise the one whose wait happens to end first would get every token.
        outbound.lanes[lane].askLimits(at: now.instant)
        let enough = max(4, Node.grantedAhead * router.monitor.health[lane].allowedConnections)
        while outbound.lanes[lane].readyCount < enough, !outbound.lanes[lane].isPaused,
            let (key, source) = outbound.lanes[lane].popPaced(at: now.instant)
        {
            if takeBackForQuota(key, lane, now) { continue }
            switch reserve(key, lane, now) {
            case .granted:
                outbound.lanes[lane].servedPaced(source)
                queue.jobs[key].standing = outbound.lanes[lane].enqueue(
                    key, for: queue.jobs[key].fairKey, priority: queue.jobs[key].priority,
                    isRetry: queue.jobs[key].isRetry)
            case .wait(let until) where pacedQueue(key, lane) == source:
                queue.jobs[key].standing = outbound.lanes[lane].paceFirst(
                    key, of: source, priority: queue.jobs[key].priority, until: until)
            case .wait(let until):
                // The job's provider has gained or lost a limit, so the job changes queues. A whole backlog may do the same, so
                // count each move against the lane's work limit per tick.
                pace(key, lane, until: until)
                outbound.lanes[lane].takenBack += 1
            }
        }
    }

    /// Updates the counts for a job that has left its lane, and returns its reservation to the limits.
    mutating func leaveLane(_ key: JobKey, _ lane: Int) {
        outbound.lanes[lane].count(-1, of: queue.jobs[key].provider)
        returnToken(of: key, lane)
        queue.jobs[key].place = .unplaced
        queue.jobs[key].standing = .none
    }

    mutating func returnToken(of key: JobKey, _ lane: Int) {
        guard queue.jobs[key].hasToken else { return }
        router.limits.giveBack(
            upstream: lane, provider: queue.jobs[key].provider, recipients: nextRecipients(of: key, lane),
            at: present.instant)
        queue.jobs[key].hasToken = false
    }
}
