internal import Primitives
internal import Routing

/// Mail does not wait at an upstream whose daily quota is exhausted: it takes another upstream, or is postponed.
extension Node {
    /// Postponed mail is retried this often, because other nodes may give back quota that they have reserved.
    static let quotaRetry = Duration.minutes(1)

    /// The upstreams of the job's route that it cannot use only because their daily quota is exhausted.
    func upstreamsWithoutQuota(for key: JobKey, isNullSender: Bool) -> Router.Mask {
        var exhausted: Router.Mask = 0
        for lane in outbound.lanes.indices where lacksQuota(key, lane) { exhausted |= 1 << Router.Mask(lane) }
        guard exhausted != 0 else { return 0 }
        let excluded = queue.jobs[key].tried | queue.jobs[key].lacking
        return exhausted & router.mask(route: queue.jobs[key].route, isNullSender: isNullSender) & ~excluded
    }

    /// Ends a job that was just taken from its lane, if it lacks quota there. Its message is routed again in the next turn.
    mutating func takeBackForQuota(_ key: JobKey, _ lane: Int, _ now: Now) -> Bool {
        guard !queue.jobs[key].hasToken, lacksQuota(key, lane), queue[queue.jobs[key].message].pendingCommand == nil
        else { return false }
        let message = queue.jobs[key].message
        leaveLane(key, lane)
        returnRecipients(of: key, to: message, now)
        queue.scheduleAfterJob(message, at: now.instant)
        outbound.lanes[lane].takenBack += 1
        return true
    }

    /// Records the wait for `quotaProblem`, except for low-priority mail, which is denied the reserved quota on purpose.
    mutating func noteWaitingForQuota(_ key: JobKey, at upstreams: Router.Mask, _ now: Now) {
        guard queue.jobs[key].priority >= 0 else { return }
        for lane in outbound.lanes.indices where upstreams.has(upstream: lane) {
            outbound.lanes[lane].lackedQuota = (queue.jobs[key].provider, now.instant)
        }
    }

    /// Reports that mail waits for quota. Such mail is retried within twice `quotaRetry`, which keeps the problem active.
    func quotaProblem(_ lane: Int, at now: Now) -> Problem? {
        guard let (provider, time) = outbound.lanes[lane].lackedQuota, now.instant - time < Node.quotaRetry * 3,
            router.isQuotaExhausted(upstream: lane, provider: provider, recipients: 1, priority: 0)
        else { return nil }
        let name = outbound.lanes[lane].upstream.name
        let isRolling = router.limits.isRollingQuotaSpent(upstream: lane, provider: provider)
        let end = isRolling ? "earlier mail is 24 to 25 hours old" : "the next day (UTC)"
        return Problem(
            .upstreamQuotaSpent, severity: .degraded, subject: name, summary: "\(name) has reached a daily limit",
            effect: "mail that has no other upstream waits until \(end)",
            baton: "uses the other upstreams of its routes",
            you: "see which limit: baton upstreams show \(name)  ·  to send more, raise it, then: baton reload")
    }

    private func lacksQuota(_ key: JobKey, _ lane: Int) -> Bool {
        router.isQuotaExhausted(
            upstream: lane, provider: queue.jobs[key].provider, recipients: nextRecipients(of: key, lane),
            priority: queue.jobs[key].priority)
    }
}
