internal import Primitives
internal import Routing
internal import SMTP

/// Gives the recipients that an MX host has not accepted another session within the same try: one from another source address,
/// and one at the next host, as with Postfix's `smtp_mx_session_limit = 2`.
extension Node {

    /// Records what a direct transaction shows about its site and source address, and plans the next session.
    ///
    /// - Parameter mayDetour: False if some recipients already continue at the same host.
    mutating func processDirectReplies(
        _ assignment: LaneConnection.AssignedTransaction, _ source: LaneConnection.ResultOrigin,
        _ results: [SMTP.RecipientResult],
        mayDetour: Bool
    ) -> [UInt32: DirectRecipientAction] {
        let (job, lane) = (jobs.job(assignment.job), source.lane)
        guard let mail = job.direct else { return [:] }
        let message = job.message
        let address = outbound[lane].sourceAddress(at: source.sourceAddressIndex) ?? ""
        let site = jobs[sites: lane].markForDispatch(.hosts(mail.hosts.site))
        let replies = DirectReplies(results, for: assignment.recipients, of: mail, source) {
            router.classify($0, at: $1, assignment.provider, message, $2, queue, configuration)
        }
        let receiver = router.receiver(of: job, mail)
        for result in replies.sourceResults {
            router.monitor.record(.sourceAddressResult(address, receiver, result), of: lane, at: now.instant)
        }
        if replies.hasDelivered {
            outbound[lane].outageDetector.recordResponse(at: now.instant)
        } else if mayDetour, replies.isThrottling, outbound[lane].upstream.sourceAddresses.count > 1 {
            // Without `mayDetour`, a lower connection limit has already dealt with the rejections.
            jobs[sites: lane][health: site].recordThrottling(of: address, at: now.instant)
        }
        guard replies.hasRejections else { return [:] }

        for recipient in replies.greylisted {
            queue[message].setGreylisting(
                GreylistedSource(lane: lane, source: source.sourceAddressIndex), of: Int(recipient))
        }
        let all = outbound[lane].upstream.sourceAddresses
        let hasOtherSource = !router.monitor.sourceAddressMonitors[lane].unblockedAddresses(
            all, at: receiver, now.instant
        ).isEmpty
        let hasNextHost = jobs[sites: lane][health: site].mayTryNextMXHost(at: now.instant)
        var actions = replies.actions(
            hasOtherSource: hasOtherSource, hasOtherUpstream: router.hasOtherUpstream(for: job, than: lane, queue, now))
        if mayDetour,
            let next = replies.planFallbackSession(
                from: address, hasOtherSource: hasOtherSource, hasNextHost: hasNextHost, &actions)
        {
            jobs.record(.nextSession(next), for: assignment.job)
        }
        return actions
    }

}
