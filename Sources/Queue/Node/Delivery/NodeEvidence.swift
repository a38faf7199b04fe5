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
        }
        if let (kind, reply) = found.senderRejection {
            let user = queue[key].userName
            let name = (queue[key].reversePath?.description ?? "<>") + (user.isEmpty ? "" : " (user \(user))")
            router.monitor.record(
                .senderRejected(kind, reply, sender: queue[key].senderKey, name: name), of: lane, at: now.instant)
        }
        if found.evidence.deliveredRecipientCount > 0 {
            countSent(found.evidence.deliveredRecipientCount, to: assignment.provider, lane)
        }
        if let stage = found.evidence.throttledStage {
            // Throttling at MAIL applies to the whole upstream, not to one provider.
            router.limits.recordRateLimitReply(
                upstream: lane, provider: stage == .mail ? nil : assignment.provider, at: now.instant)
        }
        let mail = jobs.mailKey(of: assignment.job, &queue)
        return router.monitor.record(found.evidence, of: lane, for: mail, at: now)
    }

    private mutating func countSent(_ recipients: Int, to provider: ProviderID, _ lane: UpstreamID) {
        jobs.resetRetryPauses(at: lane)
        outbound[lane].throttledMailboxes.recordDelivery()
        router.cost.recordSent(upstream: lane, recipients: recipients, at: now)
        let wasPaced = router.limits.hasThrottles
        router.limits.recordSuccess(upstream: lane, provider: provider, at: now.instant)
        // The throttling has ended, so release the jobs that waited for it. They would delay later mail.
        guard wasPaced, !router.limits.hasThrottles else { return }
        for lane in outbound.upstreamIDs { jobs.recheckLimits(of: lane, at: now.instant) }
    }
}
