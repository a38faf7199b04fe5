internal import Primitives
internal import Routing
internal import SMTP

/// Tells the `UpstreamMonitor` which failures an upstream has caused, and acts on its ejections.
extension Node {
    /// Counts the job's earlier failures against their upstreams, now that the upstream `witness` has accepted the same job.
    mutating func blameEarlierFailures(of key: JobKey, witness: UpstreamID) {
        guard let failures = jobs.read(key, { $0.failures }) else { return }
        jobs.record(.failuresBlamed, for: key)
        for failure in failures where failure.upstream != witness { blame(failure, key, witness: witness) }
    }

    mutating func blame(_ failure: TransactionFailure, _ key: JobKey, witness: UpstreamID? = nil) {
        let job = jobs.job(key)
        let names = router.senderAndDestinationNames(of: job.message, job.recipients[0], job.provider, queue)
        let ejected = router.monitor.blame(
            failure, for: jobs.mailKey(of: key, &queue), names, witness: witness,
            alternatives: router.usableUpstreams(for: job, queue), at: now.instant)
        if let ejected { announceEjection(ejected, after: failure) }
    }

    mutating func announceEjection(_ ejected: UpstreamMonitor.EjectionSummary, after failure: TransactionFailure) {
        let name = router.upstreams[failure.upstream].name
        turn.log(.upstreamEjected(name, mail: ejected.label, period: ejected.period, reply: failure.reply.description))
        // Retry the mail that was deferred at the ejected upstream without a failover.
        waits.upstreams.endWaits(for: failure.upstream, now)
    }
}
