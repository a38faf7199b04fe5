internal import Primitives
internal import Routing
internal import SMTP

/// Finds the mail that waits because an upstream is faulty on this node.
extension EgressFailover {
    mutating func recordDenial(by lane: UpstreamID, _ reply: Reply, domain: String = "", _ router: Router, _ now: Now) {
        recordDenial(by: lane, reply, domain: domain, router, at: now.instant)
    }

    /// Notes that a message waits for a later try because of faulty upstreams on its route, which a peer might reach.
    mutating func recordWaiting(
        _ key: MessageKey, onRoute route: Int, _ queue: borrowing MessageQueue, _ router: Router
    ) {
        let upstreams = router.upstreamMask(route: route, isNullSender: queue[key].reversePath == nil) & faulty
        let journal = queue[key].journal
        for lane in router.upstreams.upstreamIDs where upstreams.has(upstream: lane) {
            recordDeferral(of: key, in: journal, at: lane)
        }
    }

    /// Counts deferred mail as stranded only if upstreams refused it or its upstream is faulty. No peer can fix a full mailbox.
    mutating func recordDeferred(_ job: Job, at upstream: String, _ queue: borrowing MessageQueue, _ router: Router) {
        let isFaulty = router.index(of: upstream).map { faulty.has(upstream: $0) } ?? false
        guard isFaulty || job.tried != 0 else { return }
        recordWaiting(job.message, onRoute: job.route, queue, router)
    }
}
