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

    var next: Instant { last + min(max(.milliseconds(500), (last - lastActivity) / 8), .seconds(10)) }
}

/// Keeps mail from waiting behind a slow upstream while another could take it (`ops/docs/failover.md`).
///
/// A connection has *stalled* if it has waited far longer for a reply than is usual at its upstream. A lane is *congested* if jobs
/// wait in it because its upstream has lost capacity. A backlog at a healthy upstream does not count as congestion.
extension Node {
    /// Jobs leave an impaired upstream after waiting for `congestionDelay`. New jobs then avoid it for `congestionPeriod`.
    private static let congestionDelay = Duration.seconds(3)
    private static let congestionPeriod = Duration.seconds(5)
    /// How long a throttling reply is assumed to be the reason why jobs wait for limits.
    private static let throttlingMemory = Duration.minutes(10)
    /// Time added to the stall limit. `timePerByte` applies after the final dot, when content may still be in a socket buffer.
    private static let timePerRecipient = Duration.milliseconds(20)
    private static let timePerByte = Duration.microseconds(10)

    /// When to wake up for `reviewStalls`. Nil if there are no jobs, or in a cluster, where heartbeats cause enough ticks.
    var stallDeadline: Instant? { queue.jobs.count > 0 && cluster.otherNodes.isEmpty ? outbound.stalls.next : nil }

    mutating func reviewStalls(_ now: Now, _ effects: inout [NodeEffect]) {
        guard now.instant >= outbound.stalls.next else { return }
        outbound.stalls.last = now.instant
        for lane in outbound.lanes.indices {
            let (waiting, hasReady) = (outbound.lanes[lane].countWaiting(), outbound.lanes[lane].hasReady())
            outbound.lanes[lane].backlog.sample(waiting: waiting, hasReady: hasReady, at: now.instant)
        }
        let usual = outbound.lanes.indices.filter { router.health[$0].isUsable }
            .map { outbound.lanes[$0].responseTimes.usual ?? .zero }
        let limits = outbound.lanes.indices.map { outbound.lanes[$0].responseTimes.stallLimit(among: usual) }
        var stalled: [(id: ConnectionID, lane: Int, wait: Duration)] = []
        outbound.connections.forEach { key, connection in
            if let wait = stalledTime(of: connection, stallLimit: limits[connection.lane], now) {
                stalled.append((ConnectionID(key), connection.lane, wait))
            }
        }
        var isAnyCongested = false
        for lane in outbound.lanes.indices {
            outbound.lanes[lane].outliers.expire(at: now.instant)
            let waits = stalled.filter { $0.lane == lane }.map(\.wait)
            outbound.lanes[lane].stalledFor = waits.count * 2 >= outbound.lanes[lane].open ? waits.max() : nil
            guard outbound.lanes[lane].domains == nil,
                isCongested(lane, hasStall: !waits.isEmpty, stallLimit: limits[lane], now)
            else { continue }
            outbound.lanes[lane].congestedUntil = now.instant + Node.congestionPeriod
            isAnyCongested = true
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

    /// How long a connection has been waiting for its relay host; nil unless the connection has stalled.
    private func stalledTime(of connection: LaneConnection, stallLimit: Duration, _ now: Now) -> Duration? {
        guard connection.domain == nil else { return nil }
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

    /// Aborts a stalled connection's transactions that have not sent the final dot, if another upstream can take their jobs.
    private mutating func abandon(_ id: ConnectionID, after wait: Duration, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let connection = outbound.connection(id), let present = connection.present else { return }
        let lane = connection.lane
        outbound.lanes[lane].pipelinable.removeAll { $0 == id }
        if let next = connection.next, leavesStalled(lane, next.job, now), present.isDotSent {
            abort(next.id, on: id, now, &effects)
        }
        guard present.stall == nil, leavesStalled(lane, present.job, now) else { return }
        let reply = Reply(
            451, 4, 4, 2, "Baton got no reply \(present.isDotSent ? "to the final dot " : "")within \(wait.short)")
        outbound.connections[id.key].present?.stall = reply
        if present.isDotSent {
            // The upstream may have accepted this message, so keep waiting. Count a failure, so later mail can go elsewhere.
            blame(Failure(lane: lane, reply: reply, stage: .finalDot), present.job, now, &effects)
        } else {
            effects.append(.interrupt(id, transaction: present.id))
        }
    }

    /// Marks the job to avoid this upstream and returns true, unless the job has no alternative or has stalled here before.
    private mutating func leavesStalled(_ lane: Int, _ job: JobKey, _ now: Now) -> Bool {
        guard queue.jobs.contains(job), !queue.jobs[job].stalledAt.has(upstream: lane),
            alternatives(for: job, to: avoidedUpstreams(for: job, now) | Router.Mask(upstream: lane), now) != 0
        else { return false }
        queue.jobs[job].stalledAt |= Router.Mask(upstream: lane)
        return true
    }

    // MARK: Congested lanes

    private mutating func isCongested(_ lane: Int, hasStall: Bool, stallLimit: Duration, _ now: Now) -> Bool {
        let isThrottled =
            !outbound.lanes[lane].paced.isEmpty && router.limits.hasPaces
            && outbound.lanes[lane].lastThrottled.map { now.instant - $0 < Node.throttlingMemory } == true
        let isWaiting = outbound.lanes[lane].hasReady() || isThrottled
        outbound.lanes[lane].waitingSince = isWaiting ? outbound.lanes[lane].waitingSince ?? now.instant : nil
        guard let since = outbound.lanes[lane].waitingSince else { return false }
        let lastAnswer = router.health[lane].lastAnswer ?? since
        // Move jobs before a stalled connection is replaced, or the new connection would take one and stall too.
        if hasStall, now.instant - lastAnswer >= Node.congestionDelay { return true }
        guard now.instant - since >= Node.congestionDelay else { return false }
        let silence = now.instant - max(since, lastAnswer)
        return isThrottled || isSlow(lane) || silence >= stallLimit || outbound.lanes[lane].stalledFor != nil
            || router.health[lane].isRamping
    }

    func isSlow(_ lane: Int) -> Bool {
        let peers = router.peers(of: lane).compactMap { outbound.lanes[$0].responseTimes.usual }
        return outbound.lanes[lane].responseTimes.isSlow(among: peers)
    }

    /// Checks the next batch of jobs, and reroutes those that wait in a congested lane and have an alternative upstream.
    mutating func moveCongestedJobs(_ now: Now, _ effects: inout [NodeEffect]) {
        guard !waits.review.congested.isEmpty else { return }
        let places = waits.review.congested.prefix(QueueReview.perTurn)
        waits.review.congested.removeFirst(places.count)
        var waiting: [(job: JobKey, lane: Int)] = []
        queue.jobs.forEach(in: places) { key, job in
            if case .ready(let lane) = job.place, now.instant < outbound.lanes[lane].congestedUntil {
                waiting.append((key, lane))
            }
        }
        for (job, lane) in waiting where queue.jobs.contains(job) && queue.jobs[job].place == .ready(upstream: lane) {
            guard alternatives(for: job, to: avoidedUpstreams(for: job, now), now) != 0, withdraw(job) else { continue }
            (queue.jobs[job].hasBegun, queue.jobs[job].needsFreshConnection) = (false, false)
            place(job, now, &effects)
        }
    }
}
