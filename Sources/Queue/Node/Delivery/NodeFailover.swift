internal import Primitives
internal import Routing
internal import SMTP

/// A recipient of a failed transaction, for which another upstream may be tried.
struct FailedRecipient {
    let recipient: UInt32
    let failure: TransactionFailure
    /// Whether the recipient bounces if no other upstream accepts it.
    var isPermanent = false
    /// Whether the wording suggests that the mailbox does not exist.
    var isUnknownUser = false
}

/// Tries another upstream within the same try, unless a failure clearly concerns the recipient (`ops/docs/reference/failover.md`).
extension Node {
    /// Fails the recipients over to another upstream, or else gives them their verdicts. Returns true if they fail over.
    mutating func failOver(_ failed: [FailedRecipient], of job: JobKey, _ settlement: inout Settlement) -> Bool {
        let failure = (failed.first { $0.failure.cause == .spam } ?? failed[0]).failure
        let (key, lane) = (settlement.message, failure.upstream)
        let isChecked = queue.jobs[job].tried != 0
        if failure.cause != .stall { queue.jobs[job].markTried(lane) }
        // If an operator's command is pending, `.failOver` just ends the job without counting the try (`continueOrEndJob`).
        let decision = queue[key].pendingCommand == nil ? decideFailover(after: failure, job) : .failOver
        queue.jobs[job].record(failure, isPermanent: failed.allSatisfy(\.isPermanent))
        if decision == .failOver { queue.jobs[job].forgetHosts() }
        let isFiltered =
            failure.cause == .spam
            && router.monitor.deliversOtherMail(lane, to: queue.jobs[job].provider, at: now.instant)
        if decision == .bounce, !isChecked, !isFiltered, !outbound.lanes[lane].isDirect,
            failed.contains(where: \.isPermanent)
        {
            router.monitor.record(
                .uncheckedRejection(domain: queue.jobs[job].fairKey.destination), of: lane, at: now.instant)
        }
        for one in failed {
            let reply = one.failure.reply
            if decision == .failOver {
                settlement.verdicts.append((one.recipient, .notSent(reply, "")))
                settlement.continuingRecipients.append(one.recipient)
            } else if decision == .bounce, one.isPermanent {
                let verdict = bounceOrHold(one, of: job, isChecked: isChecked)
                settlement.verdicts.append((one.recipient, verdict))
            } else {
                settlement.verdicts.append((one.recipient, .deferred(reply)))
            }
        }
        return decision == .failOver
    }

    private mutating func decideFailover(after failure: TransactionFailure, _ job: JobKey) -> FailoverPolicy.Decision {
        if FailoverPolicy.confirmsSpam(failure, after: queue.jobs[job].failures ?? []) {
            if let hold = clients.confirmSpam(failure, job, queue, router, records, now) {
                writeInternalRecords([hold.write])
            }
            return .bounce
        }
        outbound.applyRetryBudget(to: job, isTemporary: !failure.reply.isPermanent, &queue, router, now)
        let decision = FailoverPolicy.decide(
            after: failure, remaining: router.remainingUpstreams(for: job, queue, now),
            wereAllPermanent: queue.jobs[job].isRefusedPermanently)
        return decision == .secondOpinion
            ? clients.decideSecondOpinion(for: job, after: failure.upstream, &queue, &router, now) : decision
    }

    /// The verdict for a permanent rejection that does not clearly concern the recipient. During a bounce storm the mail is held
    /// instead of bounced, and the suppressions caused by the storm's first rejections are withdrawn.
    mutating func bounceOrHold(_ failed: FailedRecipient, of job: JobKey, isChecked: Bool) -> Verdict {
        let reply = failed.failure.reply
        let storm = ((queue.jobs[job].failures ?? []) + [failed.failure]).first {
            router.monitor.results[$0.upstream].isBounceStorm(at: now.instant)
        }
        let lane = (storm ?? failed.failure).upstream
        guard storm != nil else {
            guard failed.isUnknownUser else { return .failed(reply) }
            let address = queue[queue.jobs[job].message].recipients[Int(failed.recipient)].address
            if !isChecked { router.monitor.record(.uncheckedUnknownUser(address), of: lane, at: now.instant) }
            return verdict(forUnknownUser: address, reply, of: job, at: lane)
        }
        if router.monitor.results[lane].lastBounceStormHoldAt.map({ now.instant - $0 > .hours(1) }) ?? true {
            let name = outbound.lanes[lane].upstream.name
            turn.log(.bounceStorm(name, results: router.monitor.results[lane].rejectionSummary))
        }
        let addresses = router.monitor.recordBounceStormHold(by: lane, at: now.instant)
        withdrawSuppressions(of: addresses)
        return .heldAfterRejection(reply)
    }

    /// Bounces and suppresses an unknown address, unless an outage of its provider explains the reply.
    mutating func verdict(forUnknownUser address: Address, _ reply: Reply, of job: JobKey, at lane: UpstreamID)
        -> Verdict
    {
        let isConfirmed = confirmUnknownUser(
            address, reply, queue.jobs[job].provider, upstream: outbound.lanes[lane].upstream.name,
            user: queue[queue.jobs[job].message].userName)
        if isConfirmed { countBounce(to: address, of: job) }
        return isConfirmed ? .failed(reply) : .deferred(reply)
    }
}
