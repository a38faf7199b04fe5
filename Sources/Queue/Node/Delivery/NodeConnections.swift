internal import Primitives
internal import Routing
internal import SMTP

/// Opens, probes and closes connections to upstreams, and handles their failures.
extension Node {
    mutating func connected(
        _ id: ConnectionID, _ capabilities: Capabilities, remote: String, tls: String, _ facts: ConnectionFacts
    ) {
        guard let connection = outbound.connection(id), !connection.isReady else { return }
        let lane = connection.lane
        outbound.markReady(id, capabilities, remote: remote, facts, now)
        if state != .serving { return outbound.close(id, &queue, &router, &turn) }
        checks.connected(to: lane, at: now.instant)
        let hasRecovered = outbound.recordSession(id, tls: tls, facts, &queue, &router, now)
        if let job = outbound.lanes[lane].takeReserved(id) {
            // If the job is routed again, no other may start on this connection meanwhile.
            outbound.lanes[lane].sites.beginDispatching()
            assignJob(to: id, reserved: job)
            outbound.lanes[lane].sites.endDispatching()
        } else if connection.probedDomain != nil {
            outbound.close(id, &queue, &router, &turn)
        } else {
            outbound.lanes[lane].pool.addIdle(id)
        }
        if hasRecovered { upstreamRecovered(lane) }
        dispatchJobs(lane)
    }

    /// Logs that an upstream has recovered, and resumes the mail that was stalled on it.
    mutating func upstreamRecovered(_ lane: UpstreamID) {
        turn.log(.upstreamUp(outbound.lanes[lane].upstream.name))
        outbound.updateConnectionUsage(lane, &router, now)
        resumeMail(for: lane)
    }

    mutating func connectionFailed(_ id: ConnectionID, _ failure: ConnectionSetupFailure) {
        guard let connection = outbound.connection(id) else { return }
        let lane = connection.lane
        outbound.remove(id, &queue, &router, now)
        switch outbound.judgeFailure(failure, of: connection, &queue, &router, now) {
        case .reportedConnectionLimit: dispatchJobs(lane)
        case .inferredConnectionLimit: break
        case .outage(let isAccess, let isConcurrency):
            markUpstreamDown(
                lane, failure.description, stage: failure.stage, isAccess: isAccess, isConcurrency: isConcurrency)
        }
    }

    /// Marks the upstream as down when packets go unacknowledged. If all permitted connections hang, no new connection is opened
    /// whose failure would reveal the outage. Does nothing if the upstream responds on other connections, or with direct delivery.
    mutating func connectionSilent(_ id: ConnectionID) {
        guard let connection = outbound.connection(id), !connection.resultOrigin.isDirect else { return }
        let lane = connection.lane
        guard router.monitor.health[lane].condition == .up, !outbound.hasRecentContact(lane, router, now) else {
            return
        }
        markUpstreamDown(
            lane, "\(connection.resultOrigin.remote): packets are not acknowledged", stage: .connect, isAccess: false)
    }

    /// Marks an upstream as down and routes its queued jobs again.
    ///
    /// - Parameters:
    ///   - isAccess: Whether the upstream denied access, for example by rejecting the login.
    ///   - isConcurrency: Whether it replied that it has too many connections.
    mutating func markUpstreamDown(
        _ lane: UpstreamID, _ reason: String, stage: Stage, isAccess: Bool, isConcurrency: Bool = false
    ) {
        outbound.markDown(
            lane, reason, stage: stage, isAccess: isAccess, isConcurrency: isConcurrency, &queue, &router, &random,
            &turn)
        reroute(outbound.lanes[lane].drain(), from: lane)
        // This failure counts as a try for waiting messages, which may now expire or get a delay warning.
        if waits.destinations.parkedCount > 0 {
            waits.destinations.recordUpstreamFailure(outbound.unreachableReply(lane, router), at: now.wall)
        }
        waits.stalled.beginPass(failed: .only(lane))
        reviewStalledMessages()
    }

    mutating func connectionClosed(_ id: ConnectionID) {
        guard let connection = outbound.connection(id) else { return }
        let lane = connection.lane
        outbound.remove(id, &queue, &router, now)
        for assignment in connection.assignments {
            endUnsentTransaction(assignment, connection.resultOrigin, "the upstream closed the idle connection")
        }
        dispatchJobs(lane)
    }

    /// Ends a transaction that the upstream never saw, so that another connection takes its job.
    mutating func endUnsentTransaction(
        _ assignment: LaneConnection.AssignedTransaction, _ source: LaneConnection.ResultOrigin, _ reason: String
    ) {
        let result = SMTP.RecipientResult(.notSent(.connectionLost(reason), nil), at: .mail)
        settleTransaction(
            assignment, source, results: Array(repeating: result, count: assignment.recipients.count), isStale: true)
    }

    mutating func dotSent(_ id: ConnectionID) {
        guard let lane = outbound.recordFinalDotSent(on: id, now) else { return }
        dispatchJobs(lane)
    }

}

extension ConnectionID {
    init(_ key: SlabKey) { self.init(key.number) }

    var key: SlabKey { SlabKey(number: number) }
}
