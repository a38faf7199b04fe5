internal import Primitives
internal import Routing
internal import SMTP

/// Updates an upstream's health and reputation with what a transaction has shown.
extension Node {
    mutating func updateUpstreamHealth(
        _ found: inout TransactionFindings, _ assignment: LaneConnection.AssignedTransaction, _ lane: UpstreamID
    ) {
        let changes = recordEvidence(&found, assignment, lane)
        guard changes.rawValue != 0 || found.hasAccessAgain else { return }
        let name = outbound[lane].upstream.name
        if changes.contains(.cameUp) { upstreamRecovered(lane) }
        if changes.contains(.beganRefusing), let reply = found.evidence.refusal {
            turn.log(.upstreamRefusing(name, reply: reply.description))
        }
        if changes.contains(.stoppedRefusing) { turn.log(.upstreamUp(name)) }
        guard !changes.contains(.isWithinRateLimit) || found.hasAccessAgain else { return }
        if changes.contains(.stoppedDeferring), waits.upstreams.retryRefusedMail(by: lane, now) {
            waits.destinations.probeAll(onlyRelayed: true)
        } else if changes.contains(.stoppedRefusing) || found.hasAccessAgain && !outbound[lane].isDirect {
            waits.upstreams.retryRefusedMail(by: lane, now)
        }
    }

    private mutating func recordEvidence(
        _ found: inout TransactionFindings, _ assignment: LaneConnection.AssignedTransaction, _ lane: UpstreamID
    ) -> ConditionChanges {
        found.evidence.began = assignment.began
        found.evidence.failedRecipientCount = found.failoverCandidates.count
        found.evidence.isOverdue = assignment.stallReply != nil
        let key = jobs.message(of: assignment.job)
        if !found.failoverCandidates.isEmpty {
            let first = queue[key].recipients[Int(assignment.recipients[0])]
            found.evidence.isFirstTry = first.tries <= 1
            found.evidence.isMessageRejected = found.failoverCandidates.contains(
                where: \.failure.isUnexplainedRejection)
            found.evidence.isKnownDestinationFault =
                found.blamesDestination && waits.destinations.trackedDestination(first.address) != nil
                && !router.monitor.results[lane].defersEverything
                || found.isGreylisted || found.blamesRecipients == true && !found.evidence.isFirstTry
                || queue[key].isOwnReport && found.failoverCandidates[0].failure.reply.isPermanent
                || isRefusedAlikeElsewhere(found.failoverCandidates[0].failure, jobs.job(assignment.job))
        }
        if let (kind, reply) = found.senderRejection {
            let user = queue[key].userName
            let name = (queue[key].reversePath?.description ?? "<>") + (user.isEmpty ? "" : " (user \(user))")
            router.monitor.record(
                .senderRejected(kind, reply, sender: queue[key].senderKey, name: name), of: lane, at: now.instant)
        }
        if found.evidence.deliveredRecipientCount > 0 {
            countSent(found.evidence.deliveredRecipientCount, of: key, to: assignment.provider, lane)
        }
        if let throttled = found.evidence.throttledMail {
            router.limits.recordRateLimitReply(
                found.evidence.refusal?.description ?? "", namesRate: found.evidence.refusal?.namesAccountRate == true,
                to: queue[key].senderKey, upstream: lane,
                provider: throttled == .account ? nil : assignment.provider, at: now.instant)
        }
        let mail = jobs.mailKey(of: assignment.job, &queue)
        return router.monitor.record(found.evidence, of: lane, for: mail, at: now)
    }

    /// Whether an upstream that takes other mail has just refused the same recipient with the same code.
    private func isRefusedAlikeElsewhere(_ failure: TransactionFailure, _ job: Job) -> Bool {
        failure.stage == .rcpt
            && (job.failures ?? []).contains {
                $0.upstream != failure.upstream && $0.stage == .rcpt && $0.reply.code == failure.reply.code
                    && router.monitor.results[$0.upstream].unrepairedFailure == nil
            }
    }

    /// Notes a relay host's reply that mail comes too fast, and returns which mail it means.
    mutating func recordThrottling(_ reply: Reply, at stage: Stage, of address: Address, _ job: Job, _ lane: UpstreamID)
        -> FailoverPolicy.ThrottledMail
    {
        guard stage != .mail, !reply.namesAccountRate else { return .account }
        if reply.hasRecipientStatus, stage == .rcpt || job.recipients.count == 1 {
            outbound[lane].throttling.add(mailbox: address)
            if outbound[lane].throttling.isOnly(address) { return .mailbox }
        }
        // Retries prove nothing: the mail for unrelated troubled domains becomes due together.
        if !queue[job.message].recipients[Int(job.recipients[0])].hasEarlierTry {
            outbound[lane].throttling.add(destination: .init(address, job.provider), at: now.instant)
        }
        return outbound[lane].throttling.isAccount ? .account : .destination
    }

    private mutating func countSent(_ recipients: Int, of key: MessageKey, to provider: ProviderID, _ lane: UpstreamID)
    {
        jobs.resetRetryPauses(at: lane)
        outbound[lane].throttling.recordDelivery(
            isAccountThrottled: router.limits.hasThrottles && router.limits.hasAccountThrottle(upstream: lane),
            at: now.instant)
        router.cost.recordSent(upstream: lane, recipients: recipients, at: now)
        guard router.limits.hasThrottles || !waits.throttled.isEmpty else { return }
        let sender = queue[key].senderKey
        for scope in [nil, provider] {
            let group = ThrottledMessages.Group(upstream: lane, provider: scope, sender: sender)
            waits.throttled.recordDelivery(in: group, &queue, at: now.instant)
        }
        guard router.limits.recordSuccess(of: sender, upstream: lane, provider: provider, at: now.instant) else {
            return
        }
        // A throttle has ended, so release the jobs that waited for it. They would delay later mail.
        for lane in outbound.upstreamIDs { jobs.recheckLimits(of: lane, at: now.instant) }
    }
}
