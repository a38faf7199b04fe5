internal import Primitives
internal import Routing

/// Opens and closes connections.
extension Node {
    /// Opens a connection. If `job` was greylisted at this upstream, the connection uses the same source address. If
    /// an address has deferred it, the connection tries the others first.
    @discardableResult
    mutating func openConnection(_ lane: UpstreamID, to target: DirectTarget? = nil, for job: JobKey? = nil)
        -> ConnectionID
    {
        let source = job.flatMap { jobs.contains($0) ? jobs.requiredSourceIndex(of: $0, at: lane) : nil }
        let id = outbound.open(lane, to: target, from: source, for: job, &turn)
        if let job, jobs.contains(job) { outbound.connections[id.key].avoid(jobs.job(job).deferringAddress) }
        outbound.updateConnectionUsage(lane, &router, now)
        return id
    }

    mutating func openConnectionsForReadyJobs(_ lane: UpstreamID, allowed: Int) {
        let reserved = jobs.reservedConnectionCount(at: lane)
        // Close a used connection to make room for a job that needs a new one.
        while outbound[lane].pool.openCount >= allowed,
            jobs.newConnectionJobCount(at: lane) > outbound[lane].pool.connectingCount - reserved,
            let used = outbound[lane].pool.idle.first
        {
            closeConnection(used)
        }
        while outbound[lane].pool.openCount < allowed,
            outbound[lane].needsConnection(
                forJobs: jobs.reusedConnectionJobCount(at: lane) + jobs.newConnectionJobCount(at: lane),
                besides: reserved, at: now.instant)
        {
            openConnection(lane, for: jobs.takeLastGreylisted(at: lane))
        }
    }

    mutating func closeConnection(_ id: ConnectionID) {
        removeConnection(id)
        turn.emit(.close(id))
    }

    mutating func closeIdleConnections(_ lane: UpstreamID) {
        for id in outbound[lane].pool.idle { closeConnection(id) }
    }

    mutating func closeTimedOutConnections(_ lane: UpstreamID) {
        while let (id, timeout) = outbound.nextIdleTimeout(lane), timeout <= now.instant { closeConnection(id) }
    }

    /// Forgets a connection. A job that waited for it returns to the head of its lane.
    mutating func removeConnection(_ id: ConnectionID) {
        guard let connection = outbound.remove(id) else { return }
        let lane = connection.lane
        outbound.updateConnectionUsage(lane, &router, now)
        if let job = jobs.dequeue(at: lane, awaiting: id) {
            jobs.requeue(job, at: lane, atHead: true, queue, &router, now)
        }
        if let site = connection.direct?.site { jobs[sites: lane].closed(id, to: site) }
    }

    /// Closes an idle connection now, and a busy one after the messages that it already has.
    mutating func retireConnection(_ id: ConnectionID) {
        guard let connection = outbound.connection(id) else { return }
        guard connection.currentAssignment != nil else { return closeConnection(id) }
        outbound.stopReusing(id)
    }

    /// Retires the connections that were opened with the previous settings.
    mutating func retireOutdatedConnections(_ lane: UpstreamID) {
        for id in outbound.connectionIDs(to: lane) { retireConnection(id) }
        outbound.interruptUnstarted(lane, &turn)
    }

    /// When the connections or the lanes have something to do without a further event.
    mutating func nextDeliveryDeadline() -> Instant? {
        var next: Instant?
        for lane in outbound.upstreamIDs {
            next.bringForward(to: outbound.nextProbe(lane, router))
            if outbound[lane].isDirect { next.bringForward(to: directDeadline(lane)) }
            next.bringForward(to: jobs.nextDeadline(of: lane, now))
            if jobs.hasReady(at: lane) { next.bringForward(to: router.monitor.health[lane].newConnectionsPausedUntil) }
            next.bringForward(to: outbound.nextIdleTimeout(lane)?.at)
        }
        return next
    }
}
