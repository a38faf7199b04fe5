internal import Cluster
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
        let sender = queue[message].senderKey
        if replies.hasDelivered {
            outbound[lane].outageDetector.recordResponse(at: now.instant)
            jobs[sites: lane][health: site].recordAcceptance(from: address, sender: sender, began: assignment.began)
        } else if mayDetour, let reply = replies.throttling {
            // Without `mayDetour`, a lower connection limit has already dealt with the rejections.
            let pause = SiteHealth.BackOff(
                cause: .throttling, reply: reply.asDeferral, remote: source.remote,
                affectedSenderHash: reply.containsIPAddress ? nil : sender, since: assignment.began,
                lastFailedAt: now.instant)
            jobs[sites: lane][health: site].backOff(address, pause)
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

    /// Retires a connection that later mail should not use: its host has deferred MAIL, or is a backup that took nothing. Returns
    /// true if the host only limits the messages in one session, so that the job should get a new one.
    mutating func retireSessionIfUnsuitable(_ id: ConnectionID, _ key: JobKey, _ results: [SMTP.RecipientResult])
        -> Bool
    {
        guard !results.contains(where: \.isDelivered), let first = results.first, let reply = first.reply else {
            return false
        }
        let isUsedUp = reply.isTransient && reply.mentionsSessionMessageLimit
        let isBackup = outbound.connection(id)?.direct.map { !$0.hosts.prefers($0.host) } == true
        if isUsedUp || isBackup || reply.isTransient && first.stage == .mail { retireConnection(id) }
        guard isUsedUp, results.allSatisfy({ $0.reply == reply }), !jobs.job(key).hadStaleConnection else {
            return false
        }
        jobs.record(.staleConnection, for: key)
        return true
    }
}
