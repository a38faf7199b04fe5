internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Keeps mail from bypassing a filter that is not declared authoritative (`ops/docs/reference/failover.md`, 'Filters').
extension Node {
    /// Learns from the message history whose mail an upstream has accepted before this node's start, or from another node.
    package mutating func recordPastDelivery(from sender: [UInt8], user: String, by upstream: String) {
        guard !sender.isEmpty, let lane = router.index(of: upstream) else { return }
        router.monitor.recordPastDelivery(from: Address(parsed: sender).senderKey(user: user), by: lane)
    }

    /// Nil if the rejection is judged like any other.
    mutating func filterEvidence(
        _ reply: Reply, at stage: Stage, _ meaning: Classification, for recipient: UInt32, of job: Job,
        by lane: UpstreamID
    ) -> FailoverPolicy.FilterEvidence? {
        guard mayBeFilterVerdict(reply, at: stage, meaning, for: job, by: lane) else { return nil }
        let sender = queue[job.message].senderKey
        if let pending = queue[job.message].recipients[Int(recipient)].pendingRejection,
            pending.onlyUpstream == outbound[lane].upstream.name
        {
            // This job cannot fail over, but the next one can.
            let isBroken =
                pending.isProvisional && router.monitor.rejectsEverything(lane, from: sender, at: now.instant)
            return isBroken ? .provisional : .confirmed
        }
        router.monitor.record(.possibleVerdict(queue[job.message].id, sender: sender), of: lane, at: now.instant)
        return router.monitor.acceptsOtherMail(lane, from: sender, at: now.instant) ? .provisional : nil
    }

    /// False if the mail has no way around the upstream, or came to it only for a second opinion or because of canaries.
    func mayBeFilterVerdict(
        _ reply: Reply, at stage: Stage, _ meaning: Classification, for job: Job, by lane: UpstreamID
    )
        -> Bool
    {
        router.monitor.possibleFilters.has(upstream: lane) && meaning.attribution != .forbidden
            && meaning.mayBeFilterVerdict(reply, at: stage) && !queue[job.message].isOwnReport
            && router.upstreamMask(route: job.route, isNullSender: queue[job.message].reversePath == nil) != .only(lane)
            && job.divertedTo != UInt8(lane.number) && job.failures?.contains { $0.cause == .spam } != true
    }

    /// Lets the recipient fail over if its upstream has turned out to reject everything.
    mutating func reviewProvisionalRejection(of position: Int, _ key: MessageKey) {
        guard let rejection = queue[key].recipients[position].pendingRejection, rejection.isProvisional,
            let lane = router.index(of: rejection.onlyUpstream),
            router.monitor.rejectsEverything(lane, from: queue[key].senderKey, at: now.instant)
        else { return }
        queue[key].allowFailover(of: position)
    }
}
