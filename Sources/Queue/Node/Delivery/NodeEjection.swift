internal import Primitives
internal import Routing
internal import SMTP

/// Tells the `UpstreamMonitor` which failures an upstream has caused, and acts on its ejections.
extension Node {
    /// Counts the job's earlier failures against their upstreams, now that the upstream `witness` has accepted the same job.
    mutating func blameEarlierFailures(of job: JobKey, witness: Int) {
        guard let failures = queue.jobs[job].failures else { return }
        queue.jobs[job].failures = nil
        for failure in failures where failure.upstream != witness {
            blame(failure, job, witness: witness)
        }
    }

    mutating func blame(_ failure: Failure, _ job: JobKey, witness: Int? = nil) {
        let names = names(of: queue.jobs[job].message, queue.jobs[job].recipients[0], queue.jobs[job].provider)
        let ejected = router.monitor.blame(
            failure, for: queue.mail(of: job), names, witness: witness, alternatives: usableUpstreams(for: job),
            at: now.instant)
        if let ejected { noteEjection(ejected, after: failure) }
    }

    mutating func noteEjection(_ ejected: UpstreamMonitor.Ejected, after failure: Failure) {
        let name = outbound.lanes[failure.upstream].upstream.name
        turn.log(.upstreamEjected(name, mail: ejected.label, period: ejected.period, reply: failure.reply.description))
        // Retry the mail that was deferred at the ejected upstream without a failover.
        waits.upstreams.endWaits(for: failure.upstream, now)
    }

    func names(of key: MessageKey, _ recipient: UInt32, _ provider: ProviderID) -> UpstreamMonitor.Names {
        (queue[key].reversePath?.description ?? "<>", placeName(of: key, recipient, provider))
    }

    func usableUpstreams(for job: JobKey) -> Router.Mask {
        let isNullSender = queue[queue.jobs[job].message].reversePath == nil
        return router.mask(route: queue.jobs[job].route, isNullSender: isNullSender) & ~queue.jobs[job].lacking
            & router.monitor.usable
    }
}
