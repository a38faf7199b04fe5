internal import Primitives
internal import Routing

/// Mail does not wait at an upstream whose daily quota is exhausted: it takes another upstream, or is postponed.
extension Node {
    /// Postponed mail is retried this often, because other nodes may return what they have reserved.
    static let quotaRetry = Duration.minutes(1)

    /// The upstreams of the job's route that only an exhausted quota rules out.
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
        leaveLine(key, lane)
        returnRecipients(of: key, to: message, now)
        queue.schedule(message)
        outbound.lanes[lane].takenBack += 1
        return true
    }

    private func lacksQuota(_ key: JobKey, _ lane: Int) -> Bool {
        router.isQuotaExhausted(
            upstream: lane, provider: queue.jobs[key].provider, recipients: nextRecipients(of: key, lane),
            priority: queue.jobs[key].priority)
    }
}
