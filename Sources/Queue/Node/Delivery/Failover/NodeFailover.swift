internal import Journal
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
    mutating func failOver(_ failed: [FailedRecipient], of key: JobKey, _ settlement: inout Settlement) -> Bool {
        let failure = (failed.first { $0.failure.cause == .spam } ?? failed[0]).failure
        let lane = failure.upstream
        let isChecked = jobs.job(key).tried != 0
        if failure.cause != .stall { jobs.record(.rejected(by: lane), for: key) }
        // If an operator's command is pending, `.failOver` just ends the job without counting the try (`continueOrEndJob`).
        let decision = queue[settlement.message].pendingCommand == nil ? decideFailover(after: failure, key) : .failOver
        jobs.record(.failed(failure, isPermanent: failed.allSatisfy(\.isPermanent)), for: key)
        if decision == .failOver { jobs.record(.hostsOutdated, for: key) }
        let job = jobs.job(key)
        let isFiltered =
            failure.cause == .spam
            && router.monitor.deliversOtherMail(lane, to: job.provider, at: now.instant)
        let isRepeated = queue[job.message].recipients[Int(failed[0].recipient)].hasUnbelievedRejection
        if decision == .bounce, !isChecked, !isFiltered, !isRepeated, !outbound[lane].isDirect,
            failed.contains(where: \.isPermanent)
        {
            router.monitor.record(
                .uncheckedRejection(domain: job.fairKey.destination), of: lane, at: now.instant)
        }
        for one in failed {
            let reply = one.failure.reply
            if decision == .failOver {
                settlement.verdicts.append((one.recipient, .notSent(reply, "")))
                settlement.continuingRecipients.append(one.recipient)
            } else if decision == .bounce, one.isPermanent {
                // Spam has had its second opinion, or may get none.
                let spam = job.failures?.first { $0.cause == .spam }
                let hasChoice = isChecked || router.hasOtherUpstream(for: job, than: lane, queue, now)
                let verdict = bounceOrDefer(
                    one, of: job, isChecked: isChecked, onlyUpstream: hasChoice ? spam?.upstream : nil)
                settlement.verdicts.append((one.recipient, verdict))
            } else {
                settlement.verdicts.append((one.recipient, .deferred(reply)))
            }
        }
        return decision == .failOver
    }

    private mutating func decideFailover(after failure: TransactionFailure, _ key: JobKey) -> FailoverPolicy.Decision {
        if FailoverPolicy.confirmsSpam(failure, after: jobs.job(key).failures ?? []) {
            // A report is retried, and would count each time.
            if !queue[jobs.message(of: key)].isOwnReport,
                let hold = clients.confirmSpam(failure, jobs.job(key), queue, router, records, now)
            {
                writeInternalRecords([hold.write])
            }
            return .bounce
        }
        let skipped = upstreamsOverRetryBudget(for: jobs.job(key), isTemporary: !failure.reply.isPermanent)
        if skipped != 0 { jobs.record(.skipped(skipped), for: key) }
        let job = jobs.job(key)
        let decision = FailoverPolicy.decide(
            after: failure, remaining: router.remainingUpstreams(for: job, queue, now),
            wereAllPermanent: job.isRefusedPermanently)
        return decision == .secondOpinion
            ? clients.decideSecondOpinion(for: job, after: failure.upstream, &queue, &router, now) : decision
    }

    /// The untried upstreams that should get no more failovers for now.
    private func upstreamsOverRetryBudget(for job: Job, isTemporary: Bool) -> Router.UpstreamMask {
        let sender = queue[job.message].senderKey
        let domain = queue[job.message].recipients[Int(job.recipients[0])].address.domainHash
        let untried =
            router.upstreamMask(route: job.route, isNullSender: queue[job.message].reversePath == nil) & ~job.tried
        return Router.UpstreamMask(outbound.upstreamIDs) { lane in
            guard untried.has(upstream: lane) else { return false }
            return jobs.hasLongBacklog(at: lane, for: job.provider, router)
                || isTemporary && !router.monitor.allowsFailover(to: lane, for: sender, domain: domain, at: now.instant)
        }
    }

    /// The verdict for a permanent rejection that does not clearly concern the recipient. Mail that has met a bounce storm is deferred
    /// until its lifetime ends, because a restart or a pause in the traffic makes the node forget the storm.
    ///
    /// - Parameter onlyUpstream: Where the mail must be retried, if its rejection may not fail over.
    mutating func bounceOrDefer(_ failed: FailedRecipient, of job: Job, isChecked: Bool, onlyUpstream: UpstreamID?)
        -> Verdict
    {
        let (reply, lane) = (failed.failure.reply, failed.failure.upstream)
        let recipient = queue[job.message].recipients[Int(failed.recipient)]
        var rejection = recipient.pendingRejection ?? PendingRejection()
        let storm = ((job.failures ?? []) + [failed.failure]).first {
            router.monitor.results[$0.upstream].isBounceStorm(at: now.instant)
        }
        if let storm {
            rejection.stormUpstream = outbound[storm.upstream].upstream.name
            recordBounceStorm(at: storm.upstream)
        }
        guard rejection.stormUpstream.isEmpty else {
            if let onlyUpstream {
                rejection.onlyUpstream = outbound[onlyUpstream].upstream.name
                rejection.isProvisional = false
            }
            return .deferredAfterRejection(reply, rejection)
        }
        guard failed.isUnknownUser else { return .failed(reply) }
        if !isChecked { router.monitor.record(.uncheckedUnknownUser(recipient.address), of: lane, at: now.instant) }
        return verdict(forUnknownUser: recipient.address, reply, at: failed.failure.stage, of: job, by: lane)
    }

    /// Also withdraws the suppressions that the storm's first rejections have caused.
    private mutating func recordBounceStorm(at lane: UpstreamID) {
        if router.monitor.results[lane].lastBounceStormDeferralAt.map({ now.instant - $0 > .hours(1) }) ?? true {
            let name = outbound[lane].upstream.name
            turn.log(.bounceStorm(name, results: router.monitor.results[lane].rejectionSummary))
        }
        let addresses = router.monitor.recordBounceStormDeferral(by: lane, at: now.instant)
        withdrawSuppressions(of: addresses)
    }

    /// Bounces and suppresses an unknown address, unless an outage of its provider explains the reply.
    mutating func verdict(
        forUnknownUser address: Address, _ reply: Reply, at stage: Stage, of job: Job, by lane: UpstreamID
    )
        -> Verdict
    {
        // One reply for several recipients does not say which of them is unknown.
        guard stage == .rcpt || job.recipients.count == 1 else {
            return isInProviderOutage(address, job.provider) ? .deferred(reply) : .failed(reply)
        }
        let isConfirmed = confirmUnknownUser(
            address, reply, job.provider, upstream: outbound[lane].upstream.name,
            user: queue[job.message].userName, sender: queue[job.message].reversePath)
        if isConfirmed { countBounce(to: address, of: job) }
        return isConfirmed ? .failed(reply) : .deferred(reply)
    }
}
