internal import Primitives
internal import Routing

/// Applies the router's sending limits to the jobs in a lane.
extension Node {
    /// The most jobs per connection that may hold a reservation while they wait for a connection.
    private static let grantedAhead = 2

    /// Reserves capacity for the job's next transaction. Returns false if the job must wait, or left the lane for lack of quota.
    mutating func isGranted(_ key: JobKey, _ lane: Int) -> Bool {
        if queue.jobs[key].hasToken { return true }
        if takeBackForQuota(key, lane) { return false }
        return outbound.lanes[lane].reserveOrPace(key, &queue, &router, now)
    }

    /// Moves jobs whose limits have capacity again to the ready queues, but only as many as connections can take soon.
    mutating func releasePaced(_ lane: Int) {
        guard let next = outbound.lanes[lane].nextPaced(), next <= now.instant else { return }
        // Make all queues due together. Otherwise the one whose wait happens to end first would get every token.
        outbound.lanes[lane].askLimits(at: now.instant)
        let enough = max(4, Node.grantedAhead * router.monitor.health[lane].allowedConnections)
        while outbound.lanes[lane].readyCount < enough, !outbound.lanes[lane].isPaused,
            let (key, source) = outbound.lanes[lane].popPaced(at: now.instant)
        {
            if takeBackForQuota(key, lane) { continue }
            outbound.lanes[lane].requeuePaced(key, from: source, &queue, &router, now)
        }
    }

    /// Updates the counts for a job that has left its lane, and returns its reservation to the limits.
    mutating func leaveLane(_ key: JobKey, _ lane: Int) {
        outbound.lanes[lane].dismiss(&queue.jobs[key], &router.limits, at: now.instant)
    }
}
