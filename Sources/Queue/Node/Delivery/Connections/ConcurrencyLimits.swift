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
        _ results: [SMTP.RecipientResult], _ assignment: LaneConnection.AssignedTransaction, on id: ConnectionID,
        _ source: LaneConnection.ResultOrigin
    ) -> [UInt32] {
        let (job, lane) = (jobs.job(assignment.job), source.lane)
        // A closure would copy the router for each recipient.
        var rejected: [UInt32] = []
        var limitReply: Reply?
        for (recipient, result) in zip(assignment.recipients, results) {
            guard let reply = result.reply, !reply.isSuccess else { continue }
            let meaning = router.classify(
                reply, at: result.stage, assignment.provider, job.message, recipient, queue, configuration)
            guard meaning.attribution == .concurrency else { continue }
            rejected.append(recipient)
            limitReply = reply
        }
        guard let limitReply else { return [] }
        closeAfterPipelined(id, lane)
        let closing = outbound.connections.contains(id.key) ? 1 : 0
        let mayRetry: Bool
        if source.isDirect {
            mayRetry = reduceSiteConnections(for: job.direct, without: id, source, after: limitReply)
        } else {
            let others = outbound[lane].pool.openCount - closing
            router.monitor.record(.concurrencyLimit(limitReply.description, others: others), of: lane, at: now.instant)
            mayRetry = others > 0 || pauseRetries(for: job, lane)
        }
        guard mayRetry, job.concurrencyRetries < Lane.maximumConcurrencyRetries else { return [] }
        jobs.record(.concurrencyLimit, for: assignment.job)
        return rejected
    }

    /// Closes the connection, after the transaction that is already pipelined on it.
    private mutating func closeAfterPipelined(_ id: ConnectionID, _ lane: UpstreamID) {
        outbound.update(id) { $0.messageLimit = 0 }
        if outbound[lane].pool.idle.contains(id) { closeConnection(id) }
    }

    /// Pauses the lane's retries. Returns false, without pausing, if another upstream is usable or earlier pauses have not helped.
    private mutating func pauseRetries(for job: Job, _ lane: UpstreamID) -> Bool {
        guard !router.hasOtherUpstream(for: job, than: lane, queue, now),
            jobs.pauseRetries(at: lane, random: &random, now)
        else { return false }
        // Queue this sender's new mail with the retries, so that it does not delay other senders.
        router.monitor.recordRefusal(of: queue[job.message].senderKey, at: .upstream(lane), now.instant)
        return true
    }

    /// Limits the source address to its other connections at the job's site. Returns false if it has none.
    private mutating func reduceSiteConnections(
        for mail: DirectTry?, without id: ConnectionID, _ source: LaneConnection.ResultOrigin, after reply: Reply
    ) -> Bool {
        guard let name = mail?.hosts.site else { return false }
        let lane = source.lane
        let site = jobs[sites: lane].markForDispatch(.hosts(name))
        let address = outbound[lane].sourceAddress(at: source.sourceAddressIndex) ?? ""
        let others = jobs[sites: lane].connections(to: site).count {
            $0 != id && outbound.connections[$0.key].direct?.source == address
        }
        guard others > 0 else { return false }
        jobs[sites: lane][health: site].limitConnections(of: address, to: others, after: reply, at: now.instant)
        return true
    }
}
