internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

/// The queued messages that should have left, as found by a count of the queue.
struct OverdueMail: Sendable {
    var overdueBySender = SenderFlows()
    /// Mail that waits for its turn at a working upstream. It suffers only while its sender's backlog grows.
    var backlog = SenderFlows()
    /// Each sender's latest overdue messages, also those that seem to wait because of their recipients.
    var log = OutcomeLog()
    fileprivate var hasLoggedInheritedMail = false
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
        /// The node has just taken the message over, and has had no time to deliver any mail.
        case inherited(FlowCounts.Reason, isLate: Bool)
        /// The reply blames the recipient, or direct mail waits for a small domain.
        case doubtful(FlowCounts.Reason, MessageOutcome.Fate = .doubtful, place: UInt64)
    }

    /// Greylisting that lasts longer than the first three retries is a refusal.
    private static let longestGreylisting = Duration.minutes(30)

    /// How long a backlog counts as an outage's after a restart or a node's death, since no journal says why its mail has waited.
    /// It is too short for the alert `BatonDegraded`.
    private static let doubtAfterTakeover = Duration.minutes(3)

    /// Classifying takes time, and a turn must be short.
    private static let mostRepliesJudged = 200

    private let now: Now
    private let overdueThreshold: Duration
    private let notOverdueStartTimes: ClosedRange<WallTime>
    private let hasClockStepped: Bool
    private let clockSetback: Duration
    private let lanes: [LaneState]
    private let journals: Set<JournalID>
    private var providers: Providers
    private var causesByReply: [String: Recipient.DelayCause] = [:]

    init(of node: borrowing Node, listed: Set<JournalID>, at now: Now) {
        self.now = now
        overdueThreshold = node.router.overdueThreshold
        notOverdueStartTimes = (now.wall + (.zero - overdueThreshold))...(now.wall + overdueThreshold)
        hasClockStepped = node.flow.hasClockStepped(at: now)
        clockSetback = node.clock.setback(at: now)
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
        var start = message.earliestSendTime
        if message.predatesClockSetback, start == message.accepted { start = start + (.zero - clockSetback) }
        // A start in the future means that the clock was set back before this process began, and the true age is unknown.
        guard !notOverdueStartTimes.contains(start), !message.isOwnMail else { return }
        if message.isScheduled, message.nextTry ?? now.instant > now.instant { return }
        let weight = overdue.nextSampleWeight(message.fairQueueUserHash)
        guard weight > 0, journals.contains(message.journal) else { return }
        let sender = message.flowSender
        var doubt: (outcome: MessageOutcome, dueAt: Instant)?
        for recipient in message.recipients where !recipient.isFinished && recipient.state != .held {
            let dueSince = recipient.dueSince(start: start)
            let age = now.wall - dueSince
            guard age > overdueThreshold || message.accepted > now.wall else { continue }
            let dueByAge = now.instant + (.zero - (hasClockStepped ? .zero : max(age, overdueThreshold)))
            let dueAt = max(dueByAge, node.flow.instantAfterDeparture(before: dueSince) ?? dueByAge)
            func add(_ reason: FlowCounts.Reason, to flows: inout SenderFlows, isStuck: Bool) {
                flows.update(sender.key, named: sender.name) {
                    $0.waiting += weight
                    if isStuck { $0.stuck += weight }
                    $0.reasons.add(.init(text: reason.text, upstream: reason.upstream, count: weight))
                }
            }
            switch waitCause(of: recipient, in: message, age: age, node) {
            case .expected: continue
            case .backlog(let reason): return add(reason, to: &overdue.backlog, isStuck: false)
            case .overdue(let reason):
                // Mail of a backlog fails at its first try, which may follow the deliveries of younger mail. Doubtful mail keeps
                // its place, because a mailing's dead domains always time out last.
                let failedAt = max(dueAt, recipient.firstDeferredAt)
                add(
                    reason, to: &overdue.overdueBySender,
                    isStuck: node.flow.lastDepartureAt.map { $0 < failedAt } ?? true)
                return log(
                    MessageOutcome(.failed, of: message.id, reason: reason), of: sender, failedAt: failedAt, node,
                    &overdue)
            case .inherited(let reason, let isLate):
                if isLate { add(reason, to: &overdue.overdueBySender, isStuck: false) }
                // One failure keeps the cluster from being healthy if nothing leaves. Three would page after every restart.
                guard !overdue.hasLoggedInheritedMail else { return }
                overdue.hasLoggedInheritedMail = true
                return log(
                    MessageOutcome(.failed, of: message.id, reason: reason), of: sender, failedAt: dueAt, node,
                    &overdue)
            case .doubtful(let reason, let fate, let place):
                doubt = doubt ?? (MessageOutcome(fate, of: message.id, place: place, reason: reason), dueAt)
            }
        }
        if let doubt { log(doubt.outcome, of: sender, failedAt: doubt.dueAt, node, &overdue) }
    }

    private func log(
        _ outcome: MessageOutcome, of sender: FlowSender, failedAt: Instant, _ node: borrowing Node,
        _ overdue: inout OverdueMail
    ) {
        guard node.flow.log.lastDelivery(of: sender.key).map({ $0 < failedAt }) ?? true else { return }
        var outcome = outcome
        outcome.isOverdue = true
        overdue.log.add(outcome, of: sender.key, named: sender.name, at: failedAt)
    }

    private mutating func waitCause(
        of recipient: Recipient, in message: borrowing Message, age: Duration, _ node: borrowing Node
    ) -> WaitCause {
        let (reply, delay) = (recipient.lastReply, recipient.delayCause)
        switch recipient.state {
        case .stalled:
            let awaited = firstLane(of: message.stalledBy)
            return .overdue(.init(text: awaited?.failure ?? "no upstream is usable", upstream: awaited?.name))
        case .busy(let job) where node.jobs.contains(job):
            if delay == .unexpected || delay == .unjudged, recipient.tries <= 1 || reply.isEmpty,
                let wait = waitCause(of: node.jobs.job(job), in: message, to: recipient.address, age: age, node)
            {
                return wait
            }
        case .waiting, .busy, .held, .finished: break
        }
        guard !reply.isEmpty else { return .overdue(.init(text: "no node has tried it")) }
        let lane =
            lanes.first { $0.name == recipient.upstream } ?? firstLane(of: message.awaitedUpstreams)
            ?? lanes.first(where: \.isDirect)
        let reason = FlowCounts.Reason(text: reply, upstream: lane?.name)
        let isDirect = lane?.isDirect == true
        let place = isDirect ? recipient.address.domainHash : recipient.address.mailboxHash
        switch delay == .unjudged ? judge(reply, node) : delay {
        case .greylisting where age < Self.longestGreylisting: return .doubtful(reason, .greylisted, place: place)
        // While the sender's other mail leaves, it is the recipient's server that is slow to relent.
        case .greylisting where hasDelivered(for: message, within: age, node): return .expected
        case .lowPriority: return .expected
        case .rateLimit: return .backlog(reason)
        case .possibleGreylisting where age < Self.longestGreylisting, .recipient:
            return .doubtful(reason, place: place)
        case .unexpected, .unjudged, .greylisting, .possibleGreylisting:
            let isSmallDomain =
                isDirect && message.awaitedUpstreams == 0
                && providers.provider(of: recipient.address.domainKey) == .other
            return isSmallDomain ? .doubtful(reason, place: place) : .overdue(reason)
        }
    }

    /// The wait of a first try; nil if the job is at no upstream.
    private func waitCause(
        of job: Job, in message: borrowing Message, to address: Address, age: Duration, _ node: borrowing Node
    ) -> WaitCause? {
        let index: UpstreamID
        switch job.phase {
        case .ready(let lane), .dequeued(let lane): index = lane
        case .running(let id):
            guard let connection = node.outbound.connection(id) else { return nil }
            index = connection.lane
            if isHanging(id, node) {
                let reason = FlowCounts.Reason(text: "no reply", upstream: lanes[index].name)
                return lanes[index].isDirect ? .doubtful(reason, place: address.domainHash) : .overdue(reason)
            }
        case .awaitingContentRead, .unassigned: return nil
        }
        let lane = lanes[index]
        var reason = FlowCounts.Reason(text: "no connection is ready", upstream: lane.name)
        let lately = now.instant + (.zero - overdueThreshold)
        var isLimited = node.jobs.waitsForLimit(job, at: index)
        if isLimited {
            reason.text = "a sending limit is reached"
        } else if job.hasLimitReservation || job.phase != .ready(upstream: index) {
            isLimited = node.jobs.hasRateLimitedJobs(at: index)
        }
        // Behind a very low limit, the previous delivery is long ago.
        var isMoving = isLimited || node.router.monitor.hasMovedSteadily(index, since: lately)
        // Deliveries to other sites do not bring its turn any closer.
        if case .site(let position) = job.queuePosition, case .ready = job.phase {
            let connections = node.jobs[sites: index].connections(to: position.site)
            if !connections.isEmpty, connections.allSatisfy({ isHanging($0, node) }) { isMoving = false }
        }
        if lane.isDirect, let site = job.hostsHash, node.flow.hasHung(site, since: lately) { isMoving = false }
        // The handover of `baton drain` raises no doubt, because maintenance during a newsletter should cause no alert.
        let isInDoubt =
            wasTakenOver(message, within: min(age, Self.doubtAfterTakeover), node) && !isLimited
            && node.journals[message.journal]?.wasHandedOver == false
        guard lane.isWorking, isMoving else {
            if lane.isDirect { return .doubtful(reason, place: address.domainHash) }
            let isTooEarly =
                lane.isWorking && !job.isRetry && wasTakenOver(message, within: min(age, overdueThreshold), node)
            return isTooEarly ? .inherited(reason, isLate: isInDoubt && job.priority >= 0) : .overdue(reason)
        }
        if job.priority < 0 { return .expected }
        return job.isRetry || isInDoubt ? .overdue(reason) : .backlog(reason)
    }

    private func wasTakenOver(_ message: borrowing Message, within period: Duration, _ node: borrowing Node) -> Bool {
        node.journals[message.journal].map { now.instant - $0.ownedSince < period } ?? false
    }

    private func hasDelivered(for message: borrowing Message, within period: Duration, _ node: borrowing Node) -> Bool {
        node.flow.log.lastDelivery(of: message.flowSender.key).map { now.instant - $0 < period } ?? false
    }

    private func isHanging(_ id: ConnectionID, _ node: borrowing Node) -> Bool {
        node.outbound.connection(id)?.currentAssignment.map { now.instant - $0.began > overdueThreshold } ?? false
    }

    private mutating func judge(_ text: String, _ node: borrowing Node) -> Recipient.DelayCause {
        if let known = causesByReply[text] { return known }
        guard let reply = Reply(description: text) else { return .unexpected }
        guard causesByReply.count < Self.mostRepliesJudged else {
            return reply.hasRecipientStatus ? .recipient : .unexpected
        }
        let cause = node.router.classifier.classify(reply, at: nil, provider: nil).delayCause(reply)
        causesByReply[text] = cause
        return cause
    }

    private func firstLane(of upstreams: Router.UpstreamMask) -> LaneState? {
        upstreams.firstUpstream.flatMap { lanes.dropFirst($0.number).first }
    }
}
