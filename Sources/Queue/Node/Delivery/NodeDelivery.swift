internal import Crashes
internal import Cluster
internal import Journal
package import Primitives
internal import Routing
internal import SMTP

/// Assigns jobs to connections, and handles the end of their transactions.
extension Node {
    // MARK: Assigning jobs

    /// The most jobs that one call of `assignJob` moves to the retry queue.
    private static let maximumMovedToRetries = 1000

    /// Assigns ready jobs to connections: first to idle ones, then by opening new ones, then by pipelining.
    mutating func dispatchJobs(_ lane: UpstreamID) {
        guard state == .serving else { return }
        // Check even if the lane is paused: it clears an expired hold, which would otherwise remain the node's next
        // deadline.
        let health = router.monitor.connectionAllowance(to: lane, at: now.instant)
        guard health.isUsable, !outbound.lanes[lane].hasSpentWithdrawalBudget else { return }
        if !outbound.lanes[lane].isDirect { outbound.releasePaced(lane, &queue, &router, &waits, now) }
        let share = router.limits.allowedConnections(upstream: lane, at: now.instant)
        // Close connections beyond this node's share of the cluster's limit, but let a new connection send one message first. With
        // a slow greeting, the share could otherwise move to another node before any connection is ready, so no node delivers.
        while outbound.lanes[lane].pool.openCount > share, let spare = outbound.lanes[lane].pool.idle.first {
            if outbound.connection(spare)?.transactionCount == 0 {
                outbound.lanes[lane].pool.removeIdle(spare)
                assignJob(to: spare)
            }
            if let connection = outbound.connection(spare), connection.currentAssignment == nil {
                outbound.close(spare, &queue, &router, &turn)
            }
        }
        if outbound.lanes[lane].isDirect {
            let mayOpen = health.mayOpen || outbound.lanes[lane].pool.openCount == 0
            return dispatchDirectJobs(lane, allowed: mayOpen ? share : 0)
        }
        while outbound.lanes[lane].reusedConnectionJobCount > 0 || outbound.canUseIdleAsNewConnection(lane),
            !outbound.lanes[lane].hasSpentWithdrawalBudget,
            let connection = outbound.lanes[lane].pool.takeIdle()
        {
            assignJob(to: connection)
        }
        let allowed = min(health.connections, share)
        if share > 0, health.mayOpen || outbound.lanes[lane].pool.openCount == 0 {
            outbound.openForReadyJobs(lane, allowed: allowed, &queue, &router, &turn)
        }
        // Do not pipeline above this node's share of connections: surplus connections can be closed only between transactions.
        guard (allowed...share).contains(outbound.lanes[lane].pool.openCount) else { return }
        while outbound.lanes[lane].reusedConnectionJobCount > 0, !outbound.lanes[lane].hasSpentWithdrawalBudget,
            let connection = outbound.lanes[lane].pool.takePipelinable()
        {
            assignJob(to: connection)
        }
    }

    /// Starts the next ready job on a connection. If there is none, the connection becomes idle or pipelinable again.
    ///
    /// - Parameter reserved: A job that has left the queue to use this connection. It goes first.
    mutating func assignJob(to id: ConnectionID, reserved: JobKey? = nil) {
        guard outbound.connections.contains(id.key) else { return }
        let lane = outbound.connections[id.key].lane
        let isFresh = outbound.connections[id.key].transactionCount == 0
        let allowed = router.monitor.health[lane].allowedConnections
        var movedToRetries = 0
        var first = reserved
        while first != nil || !outbound.lanes[lane].hasSpentWithdrawalBudget,
            let key = first.take() ?? outbound.lanes[lane].dequeue(isFresh: isFresh, allowed: allowed)
        {
            let mark = Activity.begin("delivery", of: queue[queue.jobs[key].message].id)
            defer { mark.end() }
            if !router.monitor.refusedSenders.isEmpty, !outbound.lanes[lane].isDirect,
                movedToRetries < Node.maximumMovedToRetries,
                outbound.moveToRetriesIfRefused(key, lane, &queue, &router, now)
            {
                movedToRetries += 1
                continue
            }
            if withdrawIfUnsendable(key, lane) {
                outbound.lanes[lane].countWithdrawn()
                continue
            }
            if let lack = outbound.connections[id.key].missingCapabilityReply(
                for: queue[queue.jobs[key].message], to: queue.jobs[key].recipients,
                mayDowngrade: queue.jobs[key].mayDowngradeToASCII)
            {
                let isFinal = outbound.isMissingCapabilityFinal(for: key, at: lane, queue, router)
                queue.jobs[key].recordMissingCapability(lack, at: isFinal ? .max : .only(lane))
                outbound.leaveLane(key, lane, &queue, &router, now)
                routeJob(key)
                continue
            }
            guard outbound.reserveCapacity(key, lane, &queue, &router, &waits, now) else { continue }
            if queue.jobs[key].greylisting != nil, key != reserved,
                let source = queue.requiredSourceIndex(of: key, lane),
                source != outbound.connections[id.key].resultOrigin.sourceAddressIndex
            {
                if startOnIdleConnection(key, from: source, insteadOf: id) { continue }
                return outbound.reconnect(id, for: key, &queue, &router, &turn)
            }
            outbound.lanes[lane].adjustDemand(-1, of: queue.jobs[key].provider)
            queue.jobs[key].releaseReservation()
            let sender = outbound.lanes[lane].replacesNullSender ? configuration.senderOfReports : nil
            return outbound.beginTransaction(key, on: id, reportSender: sender, &queue, &journals, &router, &turn)
        }
        outbound.returnToPool(id)
    }

    /// Ends a job if, while it was queued, a rule has come to apply, its destination was backed off, or its window has closed.
    mutating func withdrawIfUnsendable(_ key: JobKey, _ lane: UpstreamID) -> Bool {
        if withdrawIfRuleApplies(key, lane) { return true }
        guard !waits.destinations.isEmpty || router.hasDeliveryWindows else { return false }
        let provider = queue.jobs[key].provider
        let reserved =
            queue.jobs[key].hasLimitReservation ? outbound.lanes[lane].nextRecipientCount(of: key, queue) : nil
        guard
            !waits.destinations.isEmpty && waits.parkBackedOffRecipients(of: key, &queue, router, &egress, now)
                || router.hasDeliveryWindows && waits.withdrawIfWindowClosed(key, &queue, router, now)
        else { return false }
        outbound.lanes[lane].adjustDemand(-1, of: provider)
        if let reserved {
            router.limits.giveBack(upstream: lane, provider: provider, recipients: reserved, at: now.instant)
        }
        return true
    }

    /// Bounces a job that no upstream of its route can carry without altering the message.
    mutating func bounceForMissingCapability(_ key: JobKey) {
        let reply =
            queue.jobs[key].missingCapabilityReply ?? Reply(550, 5, 6, 3, "No next server can accept this message")
        let verdict: Verdict = configuration.softBounce ? .deferred(reply) : .failed(reply)
        end(key, with: queue.jobs[key].recipients.map { ($0, verdict) })
    }

    // MARK: Ending

    mutating func transactionEnded(_ id: ConnectionID, _ result: TransactionResult) {
        guard outbound.connections.contains(id.key) else { return }
        let source = outbound.connections[id.key].resultOrigin
        let lane = source.lane
        if let site = outbound.connections[id.key].direct?.site { outbound.lanes[lane].sites.markForDispatch(site) }
        if let next = outbound.connections[id.key].takeNext(result.id) {
            // The pipelined transaction was aborted before any of it was sent. The current one continues.
            return settleTransaction(next, source, results: result.recipients, isStale: result.staleConnection)
        }
        guard let current = outbound.connections[id.key].takeCurrent(result.id) else { return }
        let wasPipelined = outbound.connections[id.key].pipelinedAssignment?.isAwaitingStart == false
        let stranded = outbound.advanceConnection(
            from: current, on: id, isUsable: result.connectionUsable, mayIdle: state == .serving, &queue, &router, &turn
        )
        settleTransaction(current, source, results: result.recipients, isStale: result.staleConnection)
        if var next = stranded {
            // If a concurrency limit closed the connection, do not count that as a failure of the pipelined message.
            if router.monitor.health[lane].isConcurrencyLimited { next.isAwaitingStart = true }
            endUnsentTransaction(next, source, "the connection ended before this transaction started")
        }
        dispatchJobs(lane)
        if wasPipelined, state == .serving, outbound.mayAssignAhead(to: id, queue, &router, now) { assignJob(to: id) }
    }

    package mutating func permitsFinalDot(transaction: UInt64, at now: Now) -> Bool {
        outbound.permitsFinalDot(transaction: transaction, at: now, cluster)
    }

}
