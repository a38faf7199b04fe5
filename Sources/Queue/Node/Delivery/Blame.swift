internal import Primitives
internal import Routing
internal import SMTP

/// Tells the `UpstreamMonitor` which failures an upstream has caused, and acts on its ejections.
extension Router {
    /// Counts the job's earlier failures against their upstreams, now that the upstream `witness` has accepted the same job.
    mutating func blameEarlierFailures(
        of job: JobKey, witness: UpstreamID, _ queue: inout MessageQueue, _ waits: inout WaitingMail, _ turn: inout Turn
    ) {
        guard let failures = queue.jobs[job].failures else { return }
        queue.jobs[job].forgetFailures()
        for failure in failures where failure.upstream != witness {
            blame(failure, job, witness: witness, &queue, &waits, &turn)
        }
    }

    mutating func blame(
        _ failure: TransactionFailure, _ job: JobKey, witness: UpstreamID? = nil, _ queue: inout MessageQueue,
        _ waits: inout WaitingMail,
        _ turn: inout Turn
    ) {
        let names = senderAndDestinationNames(
            of: queue.jobs[job].message, queue.jobs[job].recipients[0], queue.jobs[job].provider, queue)
        let ejected = monitor.blame(
            failure, for: queue.mailKey(of: job), names, witness: witness,
            alternatives: usableUpstreams(for: job, queue),
            at: turn.now.instant)
        if let ejected { announceEjection(ejected, after: failure, &waits, &turn) }
    }

    func announceEjection(
        _ ejected: UpstreamMonitor.EjectionSummary, after failure: TransactionFailure, _ waits: inout WaitingMail,
        _ turn: inout Turn
    ) {
        let name = upstreams[failure.upstream].name
        turn.log(.upstreamEjected(name, mail: ejected.label, period: ejected.period, reply: failure.reply.description))
        // Retry the mail that was deferred at the ejected upstream without a failover.
        waits.upstreams.endWaits(for: failure.upstream, turn.now)
    }
}
