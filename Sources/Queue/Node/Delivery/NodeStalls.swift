internal import Primitives
internal import Routing
internal import SMTP

/// The timing of `reviewStalls`.
struct StallReview: Sendable {
    var last = Instant(nanoseconds: 0)
    /// When a job was last queued or started. Reviews become rarer while nothing happens.
    var lastActivity = Instant(nanoseconds: 0)
    /// When the next pass over the waiting jobs may begin.
    var nextPass = Instant(nanoseconds: 0)

    var next: Instant { last + min(max(.milliseconds(500), (last - lastActivity) / 32), .seconds(10)) }
}

/// Keeps mail from waiting behind a slow upstream while another could take it (`ops/docs/failover.md`).
extension Node {
    /// Time added to the stall limit. `timePerByte` applies after the final dot, when content may still be in a socket buffer.
    private static let timePerRecipient = Duration.milliseconds(20)
    private static let timePerByte = Duration.microseconds(10)

    /// When to wake up for `reviewStalls`. Nil if there are no jobs, or in a cluster, where heartbeats cause enough ticks.
    var stallDeadline: Instant? { queue.jobs.count > 0 && cluster.otherNodes.isEmpty ? outbound.stalls.next : nil }

    mutating func reviewStalls(_ now: Now, _ effects: inout [NodeEffect]) {
        guard now.instant >= outbound.stalls.next else { return }
        outbound.stalls.last = now.instant
        let limits = outbound.lanes.indices.map { router.monitor.stallLimit(of: $0) }
        var stalled: [(id: ConnectionID, lane: Int, wait: Duration)] = []
        outbound.connections.forEach { key, connection in
            if let wait = stalledTime(of: connection, stallLimit: limits[connection.lane], now) {
                stalled.append((ConnectionID(key), connection.lane, wait))
            }
        }
        var isAnyCongested = false
        for lane in outbound.lanes.indices {
            var sample = QueueSample()
            sample.ready = outbound.lanes[lane].readyCount
            sample.waiting = outbound.lanes[lane].countWaiting()
            sample.isPaced = outbound.lanes[lane].isPaced && router.limits.hasPaces
            sample.connections = outbound.lanes[lane].open
            sample.stalls = stalled.filter { $0.lane == lane }.map(\.wait)
            let peers = sample.waiting > 0 ? router.peers(of: lane) : []
            if router.monitor.review(sample, of: lane, peers: peers, at: now.instant) { isAnyCongested = true }
        }
        for (id, _, wait) in stalled { abandon(id, after: wait, now, &effects) }
        if isAnyCongested, outbound.lanes.count > 1, waits.review.congested.isEmpty,
            now.instant >= outbound.stalls.nextPass
        {
            waits.review.congested = 0..<queue.jobs.places
            // A large backlog that cannot move must not keep the loop busy.
            outbound.stalls.nextPass = now.instant + .microseconds(10) * queue.jobs.places
        }
    }

    // MARK: Stalled connections

    /// When the connection's current transaction began to wait for the upstream. Nil while it waits for this node's commit.
    func waitingSince(_ handed: LaneConnection.Handed, lastProgress: Instant) -> Instant? {
        outbound.transactions[SlabKey(number: handed.id)].committed.map { max($0, handed.began, lastProgress) }
    }

    /// How long a connection has been waiting for its relay host; nil unless that exceeds `stallLimit`.
    private func stalledTime(of connection: LaneConnection, stallLimit: Duration, _ now: Now) -> Duration? {
        guard !connection.source.isDirect else { return nil }
        var limit = stallLimit
        var since = connection.isReady ? nil : connection.idleSince
        if let handed = connection.present {
            since = waitingSince(handed, lastProgress: connection.lastProgress)
            limit += Node.timePerRecipient * handed.recipients.count
            if handed.isDotSent, queue.jobs.contains(handed.job) {
                limit += Node.timePerByte * min(Int(queue[queue.jobs[handed.job].message].contentCount), 4 << 20)
            }
        }
        return since.flatMap { now.instant - $0 >= limit ? now.instant - $0 : nil }
    }

    /// Aborts a stalled connection's transactions that have not sent the final dot, if their mail suffers and another upstream
    /// can take it.
    private mutating func abandon(_ id: ConnectionID, after wait: Duration, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let connection = outbound.connection(id), let present = connection.present else { return }
        let lane = connection.lane
        outbound.lanes[lane].pipelinable.removeAll { $0 == id }
        guard !router.monitor.authoritative.has(upstream: lane) else { return }
        if let next = connection.next, leavesStalled(lane, next.job, now), present.isDotSent {
            abort(next.id, on: id, now, &effects)
        }
        guard present.stall == nil, isTooLate(present, on: connection, now), leavesStalled(lane, present.job, now)
        else { return }
        let reply = Reply(
            451, 4, 4, 2, "Baton got no reply \(present.isDotSent ? "to the final dot " : "")within \(wait.short)")
        outbound.connections[id.key].present?.stall = reply
        if present.isDotSent {
            // The upstream may have accepted this message, so keep waiting. Later mail can go elsewhere.
            blame(Failure(upstream: lane, reply: reply, stage: .finalDot, cause: .overdue), present.job, now, &effects)
        } else {
            effects.append(.interrupt(id, transaction: present.id))
        }
    }

    /// Whether a stalled transaction has missed `targetDelay` or, before its final dot, is about to or keeps other mail waiting.
    private func isTooLate(_ handed: LaneConnection.Handed, on connection: LaneConnection, _ now: Now) -> Bool {
        guard queue.jobs.contains(handed.job) else { return false }
        if handed.isDotSent { return stalledTime(of: connection, stallLimit: router.settings.targetDelay, now) != nil }
        let age = max(now.instant - handed.queued, now.wall - queue.jobs[handed.job].begun)
        return age >= router.monitor.latestMove || router.monitor.isCongested(connection.lane, at: now.instant)
    }

    /// Marks the job to avoid this upstream and returns true, unless the job has no alternative or has stalled here before.
    private mutating func leavesStalled(_ lane: Int, _ job: JobKey, _ now: Now) -> Bool {
        guard queue.jobs.contains(job), !queue.jobs[job].stalledAt.has(upstream: lane),
            hasAlternative(for: job, stalled: Router.Mask.only(lane), now)
        else { return false }
        queue.jobs[job].stalledAt |= Router.Mask.only(lane)
        return true
    }

    // MARK: Congested lanes

    /// Checks the next batch of jobs, and reroutes those that wait in a congested lane and have an alternative upstream.
    mutating func moveCongestedJobs(_ now: Now, _ effects: inout [NodeEffect]) {
        guard !waits.review.congested.isEmpty else { return }
        let places = waits.review.congested.prefix(QueueReview.perTurn)
        waits.review.congested.removeFirst(places.count)
        var waiting: [(job: JobKey, lane: Int)] = []
        queue.jobs.forEach(in: places) { key, job in
            if case .ready(let lane) = job.place, router.monitor.isCongested(lane, at: now.instant) {
                waiting.append((key, lane))
            }
        }
        for (job, lane) in waiting where queue.jobs.contains(job) && queue.jobs[job].place == .ready(upstream: lane) {
            guard hasAlternative(for: job, now), withdraw(job) else { continue }
            (queue.jobs[job].hasBegun, queue.jobs[job].needsFreshConnection) = (false, false)
            place(job, now, &effects)
        }
    }
}
