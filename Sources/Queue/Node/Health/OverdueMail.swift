internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

/// The queued messages that should have left, as found by a count of the queue.
struct OverdueMail: Sendable {
    var overdueBySender = SenderFlows()
    /// Mail that waits for its turn at a working upstream. It suffers only while its sender's backlog grows.
    var backlog = SenderFlows()
    /// Mail that seems to wait because of its recipients, but after which nothing has left.
    var blamedOnRecipients = SenderFlows()
    /// A few independent cases of it. Several make a common cause more likely.
    var distinctRecipientCases: Set<UInt64> = []
    /// The old messages so far, by a hash of their sender.
    private var countsBySenderHash = [Int](repeating: 0, count: 64)

    private static let samplingThreshold = 1000
    private static let sampleStep = 20

    /// How many messages this sender's next one stands for. A large backlog is sampled, because judging costs more than counting.
    fileprivate mutating func nextSampleWeight(_ sender: UInt64) -> Int {
        let place = Int(sender >> 58)
        countsBySenderHash[place] += 1
        if countsBySenderHash[place] <= Self.samplingThreshold { return 1 }
        return countsBySenderHash[place] % Self.sampleStep == 0 ? Self.sampleStep : 0
    }
}

/// Decides for each message whether it is overdue, and why. It caches what is the same for all messages in one turn.
struct OverdueClassifier {
    private struct LaneState {
        let name: String
        let isDirect: Bool
        let isWorking: Bool
        let failure: String
    }

    private enum WaitCause {
        case expected
        case overdue(FlowCounts.Reason)
        case backlog(FlowCounts.Reason)
        /// Direct mail that a small domain has not taken, and mail that a relay host has deferred for its recipient.
        case unreachable(FlowCounts.Reason)
        case blamedOnRecipient(FlowCounts.Reason)
    }

    /// Greylisting that lasts longer than the first three retries is a refusal.
    private static let longestGreylisting = Duration.minutes(30)

    private let now: Now
    private let overdueThreshold: Duration
    private let notOverdueStartTimes: ClosedRange<WallTime>
    private let timeSinceLastDeparture: Duration?
    private let lanes: [LaneState]
    private let journals: Set<JournalID>
    private var providers: Providers

    init(of node: borrowing Node, listed: Set<JournalID>, at now: Now) {
        self.now = now
        overdueThreshold = node.router.overdueThreshold
        notOverdueStartTimes = (now.wall + (.zero - overdueThreshold))...(now.wall + overdueThreshold)
        timeSinceLastDeparture = node.flow.timeSinceDeparture(at: now)
        providers = node.router.providers
        var lanes: [LaneState] = []
        for lane in node.outbound.upstreamIDs {
            let health = node.router.monitor.health[lane]
            lanes.append(
                LaneState(
                    name: node.outbound[lane].upstream.name,
                    isDirect: node.outbound[lane].upstream.kind == .mx,
                    isWorking: node.outbound.isWorking(lane, at: now, node.router),
                    failure: health.isDisabledOrRemoved
                        ? "the upstream is disabled" : health.lastFailureReason ?? "no upstream is usable"))
        }
        self.lanes = lanes
        // Every replica lists a journal without an owner, so only the first live one counts it.
        let live = Set(node.cluster.liveNodes(at: now.instant))
        var journals: Set<JournalID> = []
        for id in listed where !node.journals.isPaused(id) {
            let first =
                node.journals.isOwned(id) ? nil : node.cluster.journals[id]?.replicas.first(where: live.contains)
            if first == nil || first == node.replica { journals.insert(id) }
        }
        self.journals = journals
    }

    mutating func count(_ message: borrowing Message, of node: borrowing Node, into overdue: inout OverdueMail) {
        // A start in the future means that the clock has stepped back, and the true age is unknown.
        guard !notOverdueStartTimes.contains(message.earliestSendTime), message.originalMessageID == nil
        else { return }
        if message.isScheduled, message.nextTry ?? now.instant > now.instant { return }
        let weight = overdue.nextSampleWeight(message.fairQueueUserHash)
        guard weight > 0, journals.contains(message.journal) else { return }
        let sender = message.flowSender
        for recipient in message.recipients where !recipient.isFinished && recipient.state != .held {
            let age = now.wall - recipient.dueSince(start: message.earliestSendTime)
            guard age > overdueThreshold || message.accepted > now.wall else { continue }
            let isStuck = timeSinceLastDeparture.map { $0 > max(age, overdueThreshold) } ?? true
            func add(_ reason: FlowCounts.Reason, to flows: inout SenderFlows, isStuck: Bool) {
                flows.update(sender.key, named: sender.name) {
                    $0.waiting += weight
                    if isStuck { $0.stuck += weight }
                    $0.reasons.add(.init(text: reason.text, upstream: reason.upstream, count: weight))
                }
            }
            let wait = waitCause(of: recipient, in: message, age: age, node)
            switch wait {
            case .expected: continue
            case .overdue(let reason): return add(reason, to: &overdue.overdueBySender, isStuck: isStuck)
            case .backlog(let reason): return add(reason, to: &overdue.backlog, isStuck: false)
            case .unreachable(let reason), .blamedOnRecipient(let reason):
                // What left before this process started is unknown.
                guard isStuck, age <= now.instant - node.began else { continue }
                let doubt =
                    if case .unreachable = wait { message.id.ulid.low } else { recipient.address.domainHash }
                if overdue.distinctRecipientCases.count < FlowCounts.minimumSampleSize {
                    overdue.distinctRecipientCases.insert(doubt)
                }
                return add(reason, to: &overdue.blamedOnRecipients, isStuck: true)
            }
        }
    }

    private mutating func waitCause(
        of recipient: Recipient, in message: borrowing Message, age: Duration, _ node: borrowing Node
    ) -> WaitCause {
        var (reply, delay) = (recipient.lastReply, recipient.delayCause)
        switch recipient.state {
        case .stalled:
            let awaited = firstLane(of: message.stalledBy)
            return .overdue(.init(text: awaited?.failure ?? "no upstream is usable", upstream: awaited?.name))
        case .busy(let job) where node.jobs.contains(job):
            if delay == .unexpected, recipient.tries <= 1 || reply.isEmpty,
                let wait = waitCause(of: node.jobs.job(job), in: message, node)
            {
                return wait
            }
        case .parked(let entry) where reply.isEmpty && node.waits.destinations.parked.contains(entry):
            let deferral = node.waits.destinations.all[node.waits.destinations.parked[entry].destination].lastReply
            reply = deferral.description
            if deferral.hasRecipientStatus { delay = .recipient }
        case .waiting, .busy, .parked, .held, .finished: break
        }
        // Mail that was rejected as spam is tied to its upstream like greylisted mail, but its wait is not the recipient's doing.
        let isGreylisted = recipient.greylisting != nil && reply.first != "5"
        if isGreylisted, age < OverdueClassifier.longestGreylisting { delay = .recipient }
        guard !reply.isEmpty else { return .overdue(.init(text: "no node has tried it")) }
        let lane =
            lanes.first { $0.name == recipient.upstream } ?? firstLane(of: message.awaitedUpstreams)
            ?? lanes.first(where: \.isDirect)
        let reason = FlowCounts.Reason(text: reply, upstream: lane?.name)
        switch delay {
        case .lowPriority: return .expected
        case .rateLimit: return .backlog(reason)
        case .recipient: return lane?.isDirect == true ? .expected : .blamedOnRecipient(reason)
        case .unexpected: break
        }
        guard lane?.isDirect == true, message.awaitedUpstreams == 0,
            providers.provider(of: recipient.address.domainKey) == .other
        else { return .overdue(reason) }
        return .unreachable(reason)
    }

    /// The wait of a first try; nil if the job is at no upstream.
    private func waitCause(of job: Job, in message: borrowing Message, _ node: borrowing Node) -> WaitCause? {
        let index: UpstreamID
        switch job.phase {
        case .ready(let lane), .dequeued(let lane): index = lane
        case .running(let id):
            guard let connection = node.outbound.connection(id) else { return nil }
            index = connection.lane
            if let began = connection.currentAssignment?.began, now.instant - began > overdueThreshold {
                let reason = FlowCounts.Reason(text: "no reply", upstream: lanes[index].name)
                return lanes[index].isDirect ? .unreachable(reason) : .overdue(reason)
            }
        case .awaitingContentRead, .unassigned: return nil
        }
        let lane = lanes[index]
        var reason = FlowCounts.Reason(text: "no connection is ready", upstream: lane.name)
        var isMoving = node.router.monitor.results[index].hasDelivered(since: now.instant + (.zero - overdueThreshold))
        if node.jobs.waitsForLimit(job, at: index) {
            let isThrottled = node.router.limits.isThrottled(message.senderKey, upstream: index, provider: nil)
            reason.text = isThrottled ? "throttled by the upstream" : "a sending limit is reached"
            isMoving = !isThrottled
        } else if job.hasLimitReservation || job.phase != .ready(upstream: index) {
            // Behind a very low limit, the previous delivery is long ago.
            isMoving = isMoving || node.jobs.hasRateLimitedJobs(at: index)
        }
        guard lane.isWorking, isMoving else { return lane.isDirect ? .unreachable(reason) : .overdue(reason) }
        if job.priority < 0 { return .expected }
        return job.isRetry ? .overdue(reason) : .backlog(reason)
    }

    private func firstLane(of upstreams: Router.UpstreamMask) -> LaneState? {
        upstreams.firstUpstream.flatMap { lanes.dropFirst($0.number).first }
    }
}
