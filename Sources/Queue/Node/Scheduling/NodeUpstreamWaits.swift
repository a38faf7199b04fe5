internal import Primitives
internal import Routing

extension Node {

    /// Resumes the mail that waits for an upstream which was down or disabled.
    mutating func resumeMail(for lane: UpstreamID) {
        if router.monitor.health[lane].isUsable { waits.upstreams.retryMissedFailovers(at: lane, now) }
        waits.stalled.beginPass(returned: Router.UpstreamMask.only(lane))
        reviewStalledMessages()
    }
}
