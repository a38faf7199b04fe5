internal import Crashes
internal import Primitives
internal import Routing
internal import SMTP

/// Assigns the jobs in a lane to connections.
extension Node {
    /// The most jobs that one call of `assignJob` moves to the retry queue.
    private static let maximumMovedToRetries = 1000

    /// Assigns ready jobs to connections: first to idle ones, then by opening new ones, then by pipelining.
    mutating func dispatchJobs(_ lane: UpstreamID) {
        guard state == .serving else { return }
        // Check even if the lane is paused: it clears an expired hold, which would otherwise remain the node's next
        // deadline.
        let health = router.monitor.connectionAllowance(to: lane, at: now.instant)
        guard health.isUsable, !jobs.hasSpentWithdrawalBudget(at: lane) else { return }
        if !outbound[lane].isDirect { releasePacedJobs(lane) }
        let share = router.limits.allowedConnections(upstream: lane, at: now.instant)
        closeConnections(lane, beyond: share)
        if outbound[lane].isDirect {
            let mayOpen = health.mayOpen || outbound[lane].pool.openCount == 0
            return dispatchDirectJobs(lane, allowed: mayOpen ? share : 0)
        }
        while jobs.reusedConnectionJobCount(at: lane) > 0
            || jobs.newConnectionJobCount(at: lane) > 0 && outbound.isNextIdleConnectionUnused(lane),
            !jobs.hasSpentWithdrawalBudget(at: lane), let connection = outbound[lane].pool.takeIdle()
        {
            assignJob(to: connection)
        }
        let allowed = min(health.connections, share)
        if share > 0, health.mayOpen || outbound[lane].pool.openCount == 0 {
            openConnectionsForReadyJobs(lane, allowed: allowed)
        }
        // Do not pipeline above this node's share of connections: surplus connections can be closed only between transactions.
        guard (allowed...share).contains(outbound[lane].pool.openCount) else { return }
        while jobs.reusedConnectionJobCount(at: lane) > 0, !jobs.hasSpentWithdrawalBudget(at: lane),
            let connection = outbound[lane].pool.takePipelinable()
        {
            assignJob(to: connection)
        }
    }

    /// Closes connections beyond this node's share of the cluster's limit, but lets a new connection send one message first. With a
    /// slow greeting, the share could otherwise move to another node before any connection is ready, so no node delivers.
    private mutating func closeConnections(_ lane: UpstreamID, beyond share: Int) {
        while outbound[lane].pool.openCount > share, let spare = outbound[lane].pool.idle.first {
            if outbound.connection(spare)?.transactionCount == 0 {
                outbound[lane].pool.removeIdle(spare)
                assignJob(to: spare)
            }
            if let connection = outbound.connection(spare), connection.currentAssignment == nil {
                closeConnection(spare)
            }
        }
    }

    /// Starts the next ready job on a connection. If there is none, the connection becomes idle or pipelinable again.
    ///
    /// - Parameter reserved: A job that was dequeued to use this connection. It goes first.
    mutating func assignJob(to id: ConnectionID, reserved: JobKey? = nil) {
        guard outbound.connections.contains(id.key) else { return }
        let lane = outbound.connections[id.key].lane
        let isFresh = outbound.connections[id.key].transactionCount == 0
        let allowed = router.monitor.health[lane].allowedConnections
        var movedToRetries = 0
        var first = reserved
        while first != nil || !jobs.hasSpentWithdrawalBudget(at: lane),
            let key = first.take() ?? jobs.dequeue(at: lane, isFresh: isFresh, allowed: allowed)
        {
            let mark = Activity.begin("delivery", of: queue[jobs.message(of: key)].id)
            defer { mark.end() }
            if movedToRetries < Node.maximumMovedToRetries, moveToRetriesIfRefused(key, at: lane) {
                movedToRetries += 1
                continue
            }
            if let obstacle = findObstacle(to: key, at: lane) {
                withdraw(key, because: obstacle)
                jobs.countWithdrawn(at: lane)
                continue
            }
            if rerouteIfIncapable(key, at: lane, on: id) { continue }
            guard reserveCapacity(for: key, at: lane) else { continue }
            if key != reserved, !suits(id, key, at: lane) {
                if startOnIdleConnection(key, at: lane) { continue }
                return reconnect(id, for: key, at: lane)
            }
            return beginTransaction(key, at: lane, on: id)
        }
        markSiteForDispatch(of: id, at: lane)
        outbound.returnToPool(id)
    }

    /// Moves a first try to the retry queue if this relay host recently rejected its sender, so that other senders do not
    /// wait behind a series of rejections. Returns true if it did.
    private mutating func moveToRetriesIfRefused(_ key: JobKey, at lane: UpstreamID) -> Bool {
        guard !router.monitor.refusedSenders.isEmpty, !outbound[lane].isDirect else { return false }
        let job = jobs.job(key)
        guard !job.isRetry, !job.hasHadTransaction,
            router.monitor.refusedSenders.contains(queue[job.message].senderKey, at: .upstream(lane), now.instant)
        else { return false }
        jobs.record(.senderRefused, for: key)
        jobs.requeue(key, at: lane, queue, &router, now)
        return true
    }

    /// Routes a job again if the connection cannot carry its message. Returns true if it did.
    private mutating func rerouteIfIncapable(_ key: JobKey, at lane: UpstreamID, on id: ConnectionID) -> Bool {
        let (message, recipients, mayDowngrade) = jobs.read(key) { ($0.message, $0.recipients, $0.mayDowngradeToASCII) }
        let lack = outbound.connections[id.key].missingCapabilityReply(
            for: queue[message], to: recipients, mayDowngrade: mayDowngrade)
        guard let lack else { return false }
        // A large message must not bypass a scanner. The operator's own `maximumMessageSize` does send mail elsewhere.
        let limit = outbound[lane].upstream.maximumMessageSize?.bytes ?? .max
        let isFinal =
            router.monitor.authoritativeUpstreams.has(upstream: lane)
            && queue[message].contentByteCount <= limit
        jobs.record(.missingCapability(lack, at: isFinal ? .max : .only(lane)), for: key)
        reroute(key)
        return true
    }
}
