internal import Primitives
internal import Routing
internal import SMTP

/// A failed transaction that might have succeeded at another upstream.
struct Failure: Sendable {
    /// What the reply's wording suggests.
    enum Cause {
        case unknown
        case spam
        /// The mailbox provider blocks the upstream.
        case block
        /// The upstream does not allow this sender, or this much mail.
        case permission
        /// Baton abandoned the transaction. The job may return to this upstream if no other accepts it.
        case stall
    }

    let lane: Int
    let reply: Reply
    let stage: Stage
    var cause = Cause.unknown
}

/// A recipient of a failed transaction, for which another upstream may be tried.
struct FailedRecipient {
    let recipient: UInt32
    let failure: Failure
    /// Whether the recipient bounces if no other upstream accepts it.
    var isPermanent = false
    /// Whether the wording suggests that the mailbox does not exist.
    var isUnknownUser = false
}

enum FailoverDecision { case failOver, retryLater, bounce }

/// Tries another upstream within the same try, unless a failure clearly concerns the recipient (`ops/docs/failover.md`).
extension Node {
    /// The retry budget: the minimum time between two failovers to an upstream that is refusing mail.
    private static let failoverInterval = Duration.seconds(1)

    /// Fails the recipients over to another upstream, or else gives them their verdicts. Returns true if they fail over.
    mutating func failOver(
        _ failed: [FailedRecipient], of job: JobKey, _ settlement: inout Settlement, _ now: Now,
        _ effects: inout [NodeEffect]
    ) -> Bool {
        let failure = (failed.first { $0.failure.cause == .spam } ?? failed[0]).failure
        let (key, lane) = (settlement.message, failure.lane)
        let isChecked = queue.jobs[job].tried != 0
        if failure.cause != .stall { queue.jobs[job].tried |= Router.Mask(upstream: lane) }
        // If an operator's command is pending, `.failOver` just ends the job without counting the try (`continueOrEndJob`).
        let decision = queue[key].pendingCommand == nil ? decide(after: failure, job, now, &effects) : .failOver
        queue.jobs[job].failures = (queue.jobs[job].failures ?? []) + [failure]
        if failure.cause != .stall, !failed.allSatisfy(\.isPermanent) { queue.jobs[job].isRefusedPermanently = false }
        // At the next upstream the job queues behind those already waiting.
        queue.jobs[job].hasBegun = false
        if decision == .bounce, !isChecked, outbound.lanes[lane].domains == nil, failed.contains(where: \.isPermanent) {
            outbound.lanes[lane].results.rejectedUnchecked(at: queue.jobs[job].fairKey.destination)
        }
        for one in failed {
            let reply = one.failure.reply
            if decision == .failOver {
                settlement.verdicts.append((one.recipient, .notSent(reply, "")))
                settlement.continuing.append(one.recipient)
            } else if decision == .bounce, one.isPermanent {
                let verdict = bounceOrHold(one, of: job, isChecked: isChecked, now, &effects)
                settlement.verdicts.append((one.recipient, verdict))
            } else {
                settlement.verdicts.append((one.recipient, .deferred(reply)))
            }
        }
        return decision == .failOver
    }

    private mutating func decide(
        after failure: Failure, _ job: JobKey, _ now: Now, _ effects: inout [NodeEffect]
    ) -> FailoverDecision {
        let earlier = queue.jobs[job].failures ?? []
        let mayBeAtFault = failure.cause == .spam || failure.cause == .unknown
        if failure.reply.isPermanent, mayBeAtFault, earlier.contains(where: { $0.cause == .spam }) {
            confirmSpam(failure, job, now, &effects)
            return .bounce
        }
        applyRetryBudget(to: job, isTemporary: !failure.reply.isPermanent, now)
        let isNullSender = queue[queue.jobs[job].message].reversePath == nil
        let excluded = queue.jobs[job].tried | queue.jobs[job].lacking
        if router.hasUsable(
            route: queue.jobs[job].route, provider: queue.jobs[job].provider, excluding: excluded,
            isNullSender: isNullSender, at: now.instant)
        {
            return failure.cause == .spam ? secondOpinion(for: job, after: failure.lane, now) : .failOver
        }
        var untried = router.mask(route: queue.jobs[job].route, isNullSender: isNullSender) & ~excluded
        // If the message itself may have caused the failure, do not wait for upstreams that an operator has disabled.
        for lane in outbound.lanes.indices where mayBeAtFault && router.health[lane].isOff {
            untried &= ~Router.Mask(upstream: lane)
        }
        return untried == 0 && queue.jobs[job].isRefusedPermanently ? .bounce : .retryLater
    }

    /// Skips the upstreams that should get no more failovers for now. The job then cannot bounce in this try.
    private mutating func applyRetryBudget(to job: JobKey, isTemporary: Bool, _ now: Now) {
        let (key, route) = (queue.jobs[job].message, queue.jobs[job].route)
        let untried = router.mask(route: route, isNullSender: queue[key].reversePath == nil) & ~queue.jobs[job].tried
        for lane in outbound.lanes.indices where untried.has(upstream: lane) {
            guard
                hasLongBacklog(lane, for: queue.jobs[job].provider)
                    || isTemporary && !takeFailover(to: lane, for: key, now)
            else { continue }
            queue.jobs[job].tried |= Router.Mask(upstream: lane)
            queue.jobs[job].isRefusedPermanently = false
        }
    }

    /// Whether the upstream's rate-limited backlog exceeds a minute. Mail that failed over to it could wait longer than an outage.
    private func hasLongBacklog(_ lane: Int, for provider: ProviderID) -> Bool {
        guard !outbound.lanes[lane].paced.isEmpty else { return false }
        let rate = outbound.lanes[lane].upstream.rates.map(\.perSecond).min() ?? .infinity
        let ofProvider = outbound.lanes[lane].demand.first { $0.provider == provider }?.count ?? 0
        return max(Double(outbound.lanes[lane].countWaiting()) / rate, Double(ofProvider) / router.pace(lane, provider))
            > 60
    }

    /// Allows one failover per second to an upstream that is refusing mail and has refused this sender, so that a general outage
    /// does not multiply the traffic. Returns false if that limit is reached.
    private mutating func takeFailover(to lane: Int, for key: MessageKey, _ now: Now) -> Bool {
        guard outbound.lanes[lane].results.isRefusing,
            outbound.refusedSenders.contains(queue[key].senderKey, at: .upstream(lane), now.instant)
        else { return true }
        guard now.instant >= outbound.lanes[lane].nextFailover else { return false }
        outbound.lanes[lane].nextFailover = now.instant + Node.failoverInterval
        return true
    }

    /// The verdict for a permanent rejection that does not clearly concern the recipient. During a bounce storm the mail is held
    /// instead of bounced, and the suppressions caused by the storm's first rejections are withdrawn.
    private mutating func bounceOrHold(
        _ failed: FailedRecipient, of job: JobKey, isChecked: Bool, _ now: Now, _ effects: inout [NodeEffect]
    ) -> Verdict {
        let reply = failed.failure.reply
        let storm = queue.jobs[job].failures?.first { outbound.lanes[$0.lane].results.isBounceStorm(at: now.instant) }
        let lane = (storm ?? failed.failure).lane
        guard storm != nil else {
            guard failed.isUnknownUser else { return .failed(reply) }
            let address = queue[queue.jobs[job].message].recipients[Int(failed.recipient)].address
            if !isChecked { outbound.lanes[lane].results.calledUnknown(address) }
            return verdict(forUnknownUser: address, reply, of: job, at: lane, now, &effects)
        }
        if outbound.lanes[lane].results.lastHold.map({ now.instant - $0 > .hours(1) }) ?? true {
            let name = outbound.lanes[lane].upstream.name
            effects.append(.note(.bounceStorm(name, results: outbound.lanes[lane].results.words)))
        }
        outbound.lanes[lane].results.lastHold = now.instant
        let addresses = outbound.lanes[lane].results.run.unknownUsers
        outbound.lanes[lane].results.run.unknownUsers = []
        withdrawSuppressions(of: addresses, now, &effects)
        return .withheld(reply)
    }

    /// Bounces and suppresses an unknown address, unless an outage of its provider explains the reply.
    mutating func verdict(
        forUnknownUser address: Address, _ reply: Reply, of job: JobKey, at lane: Int, _ now: Now,
        _ effects: inout [NodeEffect]
    ) -> Verdict {
        let isConfirmed = confirmUnknownUser(
            address, reply, queue.jobs[job].provider, upstream: outbound.lanes[lane].upstream.name,
            user: queue[queue.jobs[job].message].userName, now, &effects)
        if isConfirmed { countBounce(to: address, of: job, now, &effects) }
        return isConfirmed ? .failed(reply) : .deferred(reply)
    }
}
