internal import Primitives
internal import Routing
internal import SMTP

/// Upstreams that limit simultaneous connections, as Exchange Online does with `432 4.3.2`.
///
/// Each rejection lowers the connection limit by one, and the message is retried at once on another connection; `UpstreamHealth`
/// raises the limit slowly. If a node's only connection is rejected, other nodes or programs hold all slots, so retries back off.
extension Node {
    /// Applies a concurrency limit that the results report, if any. Returns the recipients to retry within this try.
    mutating func applyConcurrencyLimit(
        _ results: [SMTP.RecipientResult], _ handed: LaneConnection.Handed, on id: ConnectionID,
        _ source: LaneConnection.Source
    ) -> [UInt32] {
        let (job, lane) = (handed.job, source.lane)
        let rejected = zip(handed.recipients, results).filter { recipient, result in
            guard let reply = result.reply, !reply.isSuccess else { return false }
            return classify(reply, at: result.stage, handed.provider, queue.jobs[job].message, recipient).against
                == .concurrency
        }
        guard !rejected.isEmpty else { return [] }
        retire(id, lane)
        let closing = outbound.connections.contains(id.key) ? 1 : 0
        let mayRetry: Bool
        if source.isDirect {
            mayRetry = outbound.reduceSiteConnections(for: queue.jobs[job].direct, without: id, source, now)
        } else {
            let others = outbound.lanes[lane].pool.open - closing
            router.monitor.record(.concurrencyLimit(others: others), of: lane, at: now.instant)
            mayRetry = others > 0 || pauseRetries(for: job, lane)
        }
        guard mayRetry, queue.jobs[job].concurrencyRetries < Lane.maximumConcurrencyRetries else { return [] }
        queue.jobs[job].concurrencyRetries += 1
        queue.jobs[job].isRetry = true
        queue.jobs[job].hasBegun = false
        queue.jobs[job].needsFreshConnection = false
        return rejected.map(\.0)
    }

    /// Closes the connection, after the transaction that is already pipelined on it.
    private mutating func retire(_ id: ConnectionID, _ lane: Int) {
        outbound.update(id) { $0.messageLimit = 0 }
        if outbound.lanes[lane].pool.idle.contains(id) { close(id) }
    }

    /// Pauses the lane's retries. Returns false, without pausing, if another upstream is usable or earlier pauses have not helped.
    private mutating func pauseRetries(for key: JobKey, _ lane: Int) -> Bool {
        let job = queue.jobs[key]
        guard !hasOtherUpstream(for: key, than: lane),
            outbound.lanes[lane].pauseRetries(random: &random, at: now.instant)
        else { return false }
        // Queue this sender's new mail with the retries, so that it does not delay other senders.
        router.monitor.recordRefusal(of: queue[job.message].senderKey, at: .upstream(lane), now.instant)
        return true
    }
}
