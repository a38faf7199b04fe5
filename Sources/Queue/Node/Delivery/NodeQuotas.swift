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
    mutating func takeBackForQuota(_ key: JobKey, _ lane: Int) -> Bool {
        guard !queue.jobs[key].hasToken, lacksQuota(key, lane), queue[queue.jobs[key].message].pendingCommand == nil
        else { return false }
        let message = queue.jobs[key].message
        leaveLane(key, lane)
        returnRecipients(of: key, to: message)
        queue.scheduleAfterJob(message, at: now.instant)
        outbound.lanes[lane].countTakenBack()
        return true
    }

    /// Records the wait for `quotaProblem`, except for low-priority mail, which is denied the reserved quota on purpose.
    mutating func noteWaitingForQuota(_ key: JobKey, at upstreams: Router.Mask) {
        guard queue.jobs[key].priority >= 0 else { return }
        for lane in outbound.lanes.indices where upstreams.has(upstream: lane) {
            outbound.lanes[lane].recordLackOfQuota(for: queue.jobs[key].provider, at: now.instant)
        }
    }

    private func lacksQuota(_ key: JobKey, _ lane: Int) -> Bool {
        router.isQuotaExhausted(
            upstream: lane, provider: queue.jobs[key].provider,
            recipients: outbound.lanes[lane].nextRecipients(of: key, queue),
            priority: queue.jobs[key].priority)
    }
}
