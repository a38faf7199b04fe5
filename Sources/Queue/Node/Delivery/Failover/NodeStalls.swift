internal import Primitives
internal import Routing
internal import SMTP

/// Keeps mail from waiting behind a slow upstream while another could take it (`ops/docs/reference/failover.md`).
extension Node {
    /// Each MX host has its own usual speed, and some take many seconds for every message.
    private static let directStallThreshold = Duration.seconds(30)

    /// When to wake up for `reviewStalls`. Nil if there are no jobs, or in a cluster, where heartbeats cause enough ticks.
    var nextStallReview: Instant? {
        jobs.count > 0 && cluster.otherNodes.isEmpty ? outbound.stallReviewTimer.nextReview : nil
    }

    mutating func reviewStalls() {
        guard outbound.stallReviewTimer.beginReview(at: now.instant) else { return }
        let stalled = findStalledConnections()
        let isAnyCongested = updateCongestion(stalled.filter { !outbound[$0.lane].isDirect })
        for (id, _, wait) in stalled { abortStalledTransactions(id, after: wait) }
        if isAnyCongested, outbound.upstreamIDs.count > 1, !waits.review.isReroutingCongestedJobs,
            outbound.stallReviewTimer.beginCongestionPass(over: jobs.slotCount, at: now.instant)
        {
            waits.review.beginReroutingCongestedJobs(jobs)
        }
    }

    // MARK: Stalled connections

    private func findStalledConnections() -> [StalledConnection] {
        let limits = outbound.upstreamIDs.map {
            outbound[$0].isDirect ? Self.directStallThreshold : router.monitor.stallThreshold(of: $0)
        }
        var stalled: [StalledConnection] = []
        outbound.connections.forEach { key, connection in
            if let wait = outbound.stalledTime(of: connection, stallLimit: limits[connection.lane], jobs, queue, now) {
                stalled.append((ConnectionID(key), connection.lane, wait))
            }
        }
        return stalled
    }

    /// Aborts a stalled connection's transactions that have not sent the final dot, if their mail suffers and another upstream
    /// can take it. A pipelined one returns to its lane in any case, where it gets the first free connection.
    private mutating func abortStalledTransactions(_ id: ConnectionID, after wait: Duration) {
        guard let connection = outbound.connection(id), let current = connection.currentAssignment else { return }
        let lane = connection.lane
        outbound[lane].pool.removePipelinable(id)
        let mayLeave = !outbound[lane].isDirect && !router.monitor.authoritativeUpstreams.has(upstream: lane)
        if let next = connection.pipelinedAssignment {
            if mayLeave { _ = avoidStalledUpstream(lane, next.job) }
            if current.isDotSent { abort(next.id, on: id) }
        }
        guard mayLeave, current.stallReply == nil, isStallTooLong(current, on: connection),
            avoidStalledUpstream(lane, current.job)
        else { return }
        let reply = Reply(
            451, 4, 4, 2,
            "Baton got no reply \(current.isDotSent ? "to the final dot " : "")within \(wait.shortDescription)")
        outbound.connections[id.key].recordStall(reply)
        if current.isDotSent {
            // The upstream may have accepted this message, so keep waiting. Later mail can go elsewhere.
            blame(TransactionFailure(upstream: lane, reply: reply, stage: .finalDot, cause: .overdue), current.job)
        } else {
            turn.emit(.interrupt(id, transaction: current.id))
        }
    }

    /// Whether a stalled transaction has missed `targetDelay` or, before its final dot, is about to or keeps other mail waiting.
    private func isStallTooLong(_ assignment: LaneConnection.AssignedTransaction, on connection: LaneConnection) -> Bool
    {
        guard jobs.contains(assignment.job) else { return false }
        if assignment.isDotSent {
            return outbound.stalledTime(of: connection, stallLimit: router.settings.targetDelay, jobs, queue, now)
                != nil
        }
        let age = max(now.instant - assignment.queued, now.wall - jobs.job(assignment.job).tryStartedAt)
        return age >= router.monitor.maximumAgeBeforeFailover
            || router.monitor.isCongested(connection.lane, at: now.instant)
    }

    /// Marks the job to avoid this upstream and returns true, unless the job has no alternative or has stalled here before.
    private mutating func avoidStalledUpstream(_ lane: UpstreamID, _ key: JobKey) -> Bool {
        guard jobs.contains(key), !jobs.job(key).stalledUpstreams.has(upstream: lane),
            hasUncongestedAlternative(for: key, stalled: .only(lane))
        else { return false }
        jobs.record(.stalled(at: lane), for: key)
        return true
    }

    // MARK: Congested lanes

    /// Shows each lane's queue to the monitor. Returns true if any is congested.
    private mutating func updateCongestion(_ stalled: [StalledConnection]) -> Bool {
        var isAnyCongested = false
        for lane in outbound.upstreamIDs {
            var sample = QueueSample()
            sample.readyJobCount = jobs.readyCount(at: lane)
            sample.waitingJobCount = jobs.waitingCount(at: lane)
            sample.connections = outbound[lane].pool.openCount
            sample.stallDurations = stalled.filter { $0.lane == lane }.map(\.wait)
            let peers = sample.waitingJobCount > 0 ? router.primaryTierSiblings(of: lane) : []
            if router.monitor.updateCongestion(sample, of: lane, peers: peers, at: now.instant) {
                isAnyCongested = true
            }
        }
        return isAnyCongested
    }

    /// Whether an upstream that is not congested, and not in `stalled`, could start the job soon.
    private mutating func hasUncongestedAlternative(for key: JobKey, stalled: Router.UpstreamMask = 0) -> Bool {
        var request = prepareRoutingRequest(for: key).request
        request.stalledUpstreams |= stalled
        return router.hasAlternative(for: request, random: &random, at: now.instant)
    }

    /// Checks the next batch of jobs, and reroutes those that wait in a congested lane and have an alternative upstream.
    mutating func moveCongestedJobs() {
        guard waits.review.isReroutingCongestedJobs else { return }
        let places = waits.review.takeCongestedSlots()
        var waiting: [(job: JobKey, lane: UpstreamID)] = []
        jobs.forEach(in: places) { key, job in
            if case .ready(let lane) = job.phase, router.monitor.isCongested(lane, at: now.instant) {
                waiting.append((key, lane))
            }
        }
        for (job, lane) in waiting where jobs.contains(job) && jobs.job(job).phase == .ready(upstream: lane) {
            guard hasUncongestedAlternative(for: job) else { continue }
            jobs.record(.congested, for: job)
            reroute(job)
        }
    }

}
