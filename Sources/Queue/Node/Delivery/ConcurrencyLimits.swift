internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

/// Upstreams that limit simultaneous connections, as Exchange Online does with `432 4.3.2`.
///
/// Each rejection lowers the connection limit by one, and the message is retried at once on another connection; `UpstreamHealth`
/// raises the limit slowly. If a node's only connection is rejected, other nodes or programs hold all slots, so retries back off.
extension Outbound {

    /// Applies a concurrency limit that the results report, if any. Returns the recipients to retry within this try.
    mutating func applyConcurrencyLimit(
        _ results: [SMTP.RecipientResult], _ assignment: LaneConnection.AssignedTransaction, on id: ConnectionID,
        _ source: LaneConnection.ResultOrigin, _ queue: inout MessageQueue, _ router: inout Router,
        _ configuration: NodeConfiguration, _ random: inout SeededRandom, _ turn: inout Turn
    ) -> [UInt32] {
        let (job, lane) = (assignment.job, source.lane)
        // A closure would copy the router for each recipient.
        var rejected: [UInt32] = []
        for (recipient, result) in zip(assignment.recipients, results) {
            guard let reply = result.reply, !reply.isSuccess else { continue }
            let meaning = router.classify(
                reply, at: result.stage, assignment.provider, queue.jobs[job].message, recipient, queue, configuration)
            if meaning.attribution == .concurrency { rejected.append(recipient) }
        }
        guard !rejected.isEmpty else { return [] }
        closeAfterPipelined(id, lane, &queue, &router, &turn)
        let closing = connections.contains(id.key) ? 1 : 0
        let mayRetry: Bool
        if source.isDirect {
            mayRetry = reduceSiteConnections(for: queue.jobs[job].direct, without: id, source, turn.now)
        } else {
            let others = lanes[lane].pool.openCount - closing
            router.monitor.record(.concurrencyLimit(others: others), of: lane, at: turn.now.instant)
            mayRetry = others > 0 || pauseRetries(for: job, lane, queue, &router, &random, turn.now)
        }
        guard mayRetry, queue.jobs[job].concurrencyRetries < Lane.maximumConcurrencyRetries else { return [] }
        queue.jobs[job].retryAfterConcurrencyLimit()
        return rejected
    }

    /// Closes the connection, after the transaction that is already pipelined on it.
    private mutating func closeAfterPipelined(
        _ id: ConnectionID, _ lane: UpstreamID, _ queue: inout MessageQueue, _ router: inout Router, _ turn: inout Turn
    ) {
        update(id) { $0.messageLimit = 0 }
        if lanes[lane].pool.idle.contains(id) { close(id, &queue, &router, &turn) }
    }

    /// Pauses the lane's retries. Returns false, without pausing, if another upstream is usable or earlier pauses have not helped.
    private mutating func pauseRetries(
        for key: JobKey, _ lane: UpstreamID, _ queue: borrowing MessageQueue, _ router: inout Router,
        _ random: inout SeededRandom, _ now: Now
    ) -> Bool {
        let job = queue.jobs[key]
        guard !router.hasOtherUpstream(for: key, than: lane, queue, now),
            lanes[lane].pauseRetries(random: &random, at: now.instant)
        else { return false }
        // Queue this sender's new mail with the retries, so that it does not delay other senders.
        router.monitor.recordRefusal(of: queue[job.message].senderKey, at: .upstream(lane), now.instant)
        return true
    }
}
