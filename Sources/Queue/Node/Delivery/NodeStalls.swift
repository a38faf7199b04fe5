internal import Primitives
internal import Routing
internal import SMTP

/// Keeps mail from waiting behind a slow upstream while another could take it (`ops/docs/reference/failover.md`).
extension Node {
    /// When to wake up for `reviewStalls`. Nil if there are no jobs, or in a cluster, where heartbeats cause enough ticks.
    var nextStallReview: Instant? {
        queue.jobs.count > 0 && cluster.otherNodes.isEmpty ? outbound.stallReviewTimer.nextReview : nil
    }

    mutating func reviewStalls() {
        guard outbound.stallReviewTimer.beginReview(at: now.instant) else { return }
        let (stalled, isAnyCongested) = outbound.detectStallsAndCongestion(queue, &router, now)
        for (id, _, wait) in stalled { abortStalledTransactions(id, after: wait) }
        if isAnyCongested, outbound.lanes.count > 1, !waits.review.isReroutingCongestedJobs,
            outbound.stallReviewTimer.beginCongestionPass(over: queue.jobs.slotCount, at: now.instant)
        {
            waits.review.beginReroutingCongestedJobs(queue)
        }
    }

    // MARK: Stalled connections

    /// Aborts a stalled connection's transactions that have not sent the final dot, if their mail suffers and another upstream
    /// can take it.
    private mutating func abortStalledTransactions(_ id: ConnectionID, after wait: Duration) {
        guard let connection = outbound.connection(id), let current = connection.currentAssignment else { return }
        let lane = connection.lane
        outbound.lanes[lane].pool.removePipelinable(id)
        guard !router.monitor.authoritativeUpstreams.has(upstream: lane) else { return }
        if let next = connection.pipelinedAssignment,
            outbound.avoidStalledUpstream(lane, next.job, &queue, &router, &random, now),
            current.isDotSent
        {
            abort(next.id, on: id)
        }
        guard current.stallReply == nil, outbound.isStallTooLong(current, on: connection, queue, router, now),
            outbound.avoidStalledUpstream(lane, current.job, &queue, &router, &random, now)
        else { return }
        let reply = Reply(
            451, 4, 4, 2,
            "Baton got no reply \(current.isDotSent ? "to the final dot " : "")within \(wait.shortDescription)")
        outbound.connections[id.key].recordStall(reply)
        if current.isDotSent {
            // The upstream may have accepted this message, so keep waiting. Later mail can go elsewhere.
            router.blame(
                TransactionFailure(upstream: lane, reply: reply, stage: .finalDot, cause: .overdue), current.job,
                &queue, &waits,
                &turn)
        } else {
            turn.emit(.interrupt(id, transaction: current.id))
        }
    }

    // MARK: Congested lanes

    /// Checks the next batch of jobs, and reroutes those that wait in a congested lane and have an alternative upstream.
    mutating func moveCongestedJobs() {
        guard waits.review.isReroutingCongestedJobs else { return }
        let places = waits.review.takeCongestedSlots()
        var waiting: [(job: JobKey, lane: UpstreamID)] = []
        queue.jobs.forEach(in: places) { key, job in
            if case .ready(let lane) = job.phase, router.monitor.isCongested(lane, at: now.instant) {
                waiting.append((key, lane))
            }
        }
        for (job, lane) in waiting where queue.jobs.contains(job) && queue.jobs[job].phase == .ready(upstream: lane) {
            guard outbound.hasUncongestedAlternative(for: job, &queue, &router, &random, now),
                outbound.withdraw(job, &queue, &router, now)
            else { continue }
            queue.jobs[job].resetQueuePrecedence()
            routeJob(job)
        }
    }

}
