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
            if !outbound[lane].isDirect { waits.gates.probeDomains(at: lane, now.instant) }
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
                found.blamesDestination && router.monitor.isDeferring(first.address.domainHash, at: now.instant)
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
            jobs.resetRetryPauses(at: lane)
            router.cost.recordSent(upstream: lane, recipients: found.evidence.deliveredRecipientCount, at: now)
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
}
