internal import Cluster
internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Opens and closes connections.
extension Outbound {
    /// Opens a connection. If `job` was greylisted at this upstream, the connection uses the same source address.
    @discardableResult
    mutating func open(
        _ lane: UpstreamID, to target: DirectTarget? = nil, job: JobKey? = nil, _ queue: borrowing MessageQueue,
        _ router: inout Router, _ turn: inout Turn
    ) -> ConnectionID {
        let key = connections.insert(LaneConnection(lane: lane, isDirect: target != nil, at: turn.now.instant))
        lanes[lane].pool.beginConnecting()
        updateConnectionUsage(lane, &router, turn.now)
        let source = lanes[lane].sourceAddress(at: job.flatMap { queue.requiredSourceIndex(of: $0, lane) })
        if source != nil { connections[key].greylistedJob = job }
        turn.emit(.connect(ConnectionID(key), upstream: lanes[lane].upstream.name, target: target, source: source))
        return ConnectionID(key)
    }

    mutating func openForReadyJobs(
        _ lane: UpstreamID, allowed: Int, _ queue: inout MessageQueue, _ router: inout Router, _ turn: inout Turn
    ) {
        // Close a used connection to make room for a job that needs a new one.
        while lanes[lane].pool.openCount >= allowed,
            lanes[lane].newConnectionJobCount > lanes[lane].pool.connectingCount,
            let used = lanes[lane].pool.idle.first
        {
            close(used, &queue, &router, &turn)
        }
        while lanes[lane].pool.openCount < allowed,
            lanes[lane].pool.connectingCount < lanes[lane].reusedConnectionJobCount
                + lanes[lane].newConnectionJobCount
        {
            let job = lanes[lane].takeLastGreylisted()
            open(lane, job: job, queue, &router, &turn)
        }
    }

    mutating func close(_ id: ConnectionID, _ queue: inout MessageQueue, _ router: inout Router, _ turn: inout Turn) {
        remove(id, &queue, &router, turn.now)
        turn.emit(.close(id))
    }

    mutating func closeIdle(_ lane: UpstreamID, _ queue: inout MessageQueue, _ router: inout Router, _ turn: inout Turn)
    {
        while let (id, timeout) = nextIdleTimeout(lane), timeout <= turn.now.instant {
            close(id, &queue, &router, &turn)
        }
    }

    mutating func remove(_ id: ConnectionID, _ queue: inout MessageQueue, _ router: inout Router, _ now: Now) {
        guard let connection = connection(id) else { return }
        let lane = connection.lane
        lanes[lane].pool.remove(id, wasReady: connection.isReady)
        updateConnectionUsage(lane, &router, now)
        connections.remove(id.key)
        if let job = lanes[lane].takeReserved(id) { enterLane(job, lane, atHead: true, &queue, &router, now) }
        if let site = connection.direct?.site { lanes[lane].sites.closed(id, to: site) }
        if let domain = connection.probedDomain { lanes[lane].sites.outageDetector.abandonProbe(of: domain) }
    }

    /// Closes an idle connection now, and a busy one after the messages that it already has.
    mutating func retire(_ id: ConnectionID, _ queue: inout MessageQueue, _ router: inout Router, _ turn: inout Turn) {
        guard let connection = connection(id) else { return }
        guard connection.currentAssignment != nil else { return close(id, &queue, &router, &turn) }
        stopReusing(id)
    }

    /// Retires the connections that were opened with the previous settings.
    mutating func retireOutdatedConnections(
        of lane: UpstreamID, _ queue: inout MessageQueue, _ router: inout Router, _ turn: inout Turn
    ) {
        var all: [SlabKey] = []
        connections.forEach { key, connection in if connection.lane == lane { all.append(key) } }
        for key in all { retire(ConnectionID(key), &queue, &router, &turn) }
        interruptUnstarted(lane, &turn)
    }

    /// Replaces a connection with one from the job's source address, so that no connection limit is exceeded. If the connection
    /// is still busy, the job waits at the head of the queue.
    mutating func reconnect(
        _ id: ConnectionID, for key: JobKey, _ queue: inout MessageQueue, _ router: inout Router, _ turn: inout Turn
    ) {
        let lane = connections[id.key].lane
        guard connections[id.key].currentAssignment == nil else {
            return enterLane(key, lane, atHead: true, &queue, &router, turn.now)
        }
        close(id, &queue, &router, &turn)
        let replacement = open(lane, job: key, queue, &router, &turn)
        queue.jobs[key].wait(at: lanes[lane].reserve(replacement, for: key))
    }

    /// Counts this node's connections against the cluster's limit. Connections that hang because packets are dropped do not count:
    /// they would use up the limit and block the nodes that can reach the upstream.
    func updateConnectionUsage(_ lane: UpstreamID, _ router: inout Router, _ now: Now) {
        let areHanging = router.monitor.health[lane].failingStage == .connect && !hasRecentContact(lane, router, now)
        router.limits.connectionsChanged(
            upstream: lane, open: areHanging ? 0 : lanes[lane].pool.openCount, at: now.instant)
    }

    func nextDeadline(_ router: Router, _ now: Now) -> Instant? {
        var next: Instant?
        for index in lanes.upstreamIDs {
            next.bringForward(to: nextProbe(index, router))
            if lanes[index].isDirect { next.bringForward(to: directDeadline(index, router, now)) }
            next.bringForward(to: lanes[index].retriesPausedUntil)
            if lanes[index].hasSpentWithdrawalBudget { next.bringForward(to: now.instant) }
            if lanes[index].hasReady() { next.bringForward(to: router.monitor.health[index].newConnectionsPausedUntil) }
            // A rate-limited job whose wait has already ended is waiting for a connection, so it needs no deadline.
            if let at = lanes[index].nextLimitCheck(), at > now.instant { next.bringForward(to: at) }
            next.bringForward(to: nextIdleTimeout(index)?.at)
        }
        return next
    }
}
