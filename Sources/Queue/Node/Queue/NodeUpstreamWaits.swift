internal import Primitives
internal import Routing

extension Node {
    /// Records that a deferred job could not fail over to the upstreams that are down or disabled.
    mutating func awaitUnusableUpstreams(for job: JobKey) {
        let key = queue.jobs[job].message
        let allowed = router.mask(route: queue.jobs[job].route, isNullSender: queue[key].reversePath == nil)
        let missed = allowed & ~(usableUpstreams(for: job) | queue.jobs[job].tried | queue.jobs[job].lacking)
        guard missed != 0 else { return }
        waits.upstreams.recordMissed(missed)
        waits.upstreams.add(key, of: &queue, awaiting: missed)
    }

    /// Resumes the mail that waits for an upstream which was down or disabled.
    mutating func resumeMail(for lane: Int) {
        if router.monitor.health[lane].isUsable, waits.upstreams.retryMissed(at: lane, now) {
            // While this upstream was unusable, other upstreams' failures were blamed on the recipient domains. Probe those now.
            waits.destinations.probeAll()
        }
        waits.stalled.beginPass(returned: Router.Mask.only(lane))
        attendStalled()
    }
}
