internal import Primitives
internal import Routing
internal import SMTP

/// The timing of `reviewStalls`.
struct StallReview: Sendable {
    private var last = Instant(nanoseconds: 0)
    /// When a job was last queued or started. Reviews become rarer while nothing happens.
    private var lastActivity = Instant(nanoseconds: 0)
    /// When the next pass over the waiting jobs may begin.
    private var nextPass = Instant(nanoseconds: 0)

    var next: Instant { last + min(max(.milliseconds(500), (last - lastActivity) / 32), .seconds(10)) }

    mutating func recordActivity(at now: Instant) { lastActivity = now }

    /// Returns false if no review is due.
    mutating func beginReview(at now: Instant) -> Bool {
        guard now >= next else { return false }
        last = now
        return true
    }

    /// Returns false if it is too soon: a large backlog that cannot move must not keep the loop busy.
    mutating func beginPass(over slots: Int, at now: Instant) -> Bool {
        guard now >= nextPass else { return false }
        nextPass = now + .microseconds(10) * slots
        return true
    }
}

/// Keeps mail from waiting behind a slow upstream while another could take it (`ops/docs/failover.md`).
extension Node {
    /// When to wake up for `reviewStalls`. Nil if there are no jobs, or in a cluster, where heartbeats cause enough ticks.
    var stallDeadline: Instant? { queue.jobs.count > 0 && cluster.otherNodes.isEmpty ? outbound.stalls.next : nil }

    mutating func reviewStalls() {
        guard outbound.stalls.beginReview(at: now.instant) else { return }
        let limits = outbound.lanes.indices.map { router.monitor.stallLimit(of: $0) }
        var stalled: [(id: ConnectionID, lane: Int, wait: Duration)] = []
        outbound.connections.forEach { key, connection in
            if let wait = outbound.stalledTime(of: connection, stallLimit: limits[connection.lane], queue, now) {
                stalled.append((ConnectionID(key), connection.lane, wait))
            }
        }
        var isAnyCongested = false
        for lane in outbound.lanes.indices {
            var sample = QueueSample()
            sample.ready = outbound.lanes[lane].readyCount
            sample.waiting = outbound.lanes[lane].countWaiting()
            sample.isPaced = outbound.lanes[lane].isPaced && router.limits.hasPaces
            sample.connections = outbound.lanes[lane].pool.open
            sample.stalls = stalled.filter { $0.lane == lane }.map(\.wait)
            let peers = sample.waiting > 0 ? router.peers(of: lane) : []
            if router.monitor.review(sample, of: lane, peers: peers, at: now.instant) { isAnyCongested = true }
        }
        for (id, _, wait) in stalled { abandon(id, after: wait) }
        if isAnyCongested, outbound.lanes.count > 1, !waits.review.isMovingCongested,
            outbound.stalls.beginPass(over: queue.jobs.places, at: now.instant)
        {
            waits.review.beginMovingCongested(queue)
        }
    }

    // MARK: Stalled connections

    /// Aborts a stalled connection's transactions that have not sent the final dot, if their mail suffers and another upstream
    /// can take it.
    private mutating func abandon(_ id: ConnectionID, after wait: Duration) {
        guard let connection = outbound.connection(id), let current = connection.current else { return }
        let lane = connection.lane
        outbound.lanes[lane].pool.removePipelinable(id)
        guard !router.monitor.authoritative.has(upstream: lane) else { return }
        if let next = connection.next, leavesStalled(lane, next.job), current.isDotSent {
            abort(next.id, on: id)
        }
        guard current.stall == nil, isTooLate(current, on: connection), leavesStalled(lane, current.job)
        else { return }
        let reply = Reply(
            451, 4, 4, 2, "Baton got no reply \(current.isDotSent ? "to the final dot " : "")within \(wait.short)")
        outbound.connections[id.key].current?.stall = reply
        if current.isDotSent {
            // The upstream may have accepted this message, so keep waiting. Later mail can go elsewhere.
            blame(Failure(upstream: lane, reply: reply, stage: .finalDot, cause: .overdue), current.job)
        } else {
            turn.emit(.interrupt(id, transaction: current.id))
        }
    }

    /// Whether a stalled transaction has missed `targetDelay` or, before its final dot, is about to or keeps other mail waiting.
    private func isTooLate(_ handed: LaneConnection.Handed, on connection: LaneConnection) -> Bool {
        guard queue.jobs.contains(handed.job) else { return false }
        if handed.isDotSent {
            return outbound.stalledTime(of: connection, stallLimit: router.settings.targetDelay, queue, now) != nil
        }
        let age = max(now.instant - handed.queued, now.wall - queue.jobs[handed.job].begun)
        return age >= router.monitor.latestMove || router.monitor.isCongested(connection.lane, at: now.instant)
    }

    /// Marks the job to avoid this upstream and returns true, unless the job has no alternative or has stalled here before.
    private mutating func leavesStalled(_ lane: Int, _ job: JobKey) -> Bool {
        guard queue.jobs.contains(job), !queue.jobs[job].stalledAt.has(upstream: lane),
            hasAlternative(for: job, stalled: Router.Mask.only(lane))
        else { return false }
        queue.jobs[job].stalledAt |= Router.Mask.only(lane)
        return true
    }

    // MARK: Congested lanes

    /// Checks the next batch of jobs, and reroutes those that wait in a congested lane and have an alternative upstream.
    mutating func moveCongestedJobs() {
        guard waits.review.isMovingCongested else { return }
        let places = waits.review.takeCongestedSlots()
        var waiting: [(job: JobKey, lane: Int)] = []
        queue.jobs.forEach(in: places) { key, job in
            if case .ready(let lane) = job.place, router.monitor.isCongested(lane, at: now.instant) {
                waiting.append((key, lane))
            }
        }
        for (job, lane) in waiting where queue.jobs.contains(job) && queue.jobs[job].place == .ready(upstream: lane) {
            guard hasAlternative(for: job), withdraw(job) else { continue }
            (queue.jobs[job].hasBegun, queue.jobs[job].needsFreshConnection) = (false, false)
            place(job)
        }
    }
}
