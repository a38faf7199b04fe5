internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Releases and expires the mail that was parked for domains that defer (`Parking.swift`).
extension Node {
    /// The most parked messages that one turn processes. The rest wait for the next turn.
    private static let maximumParkedPerTurn = 1000

    /// Applies failed probes to the parked messages, and starts those that may be tried now.
    mutating func processParkedMail() {
        guard state == .serving else { return }
        var turns = Node.maximumParkedPerTurn
        while let probe = waits.destinations.failedProbes.first, turns > 0 {
            turns -= 1
            if !expireOrWarnOldest(probe, budget: &turns) { waits.destinations.removeFirstFailedProbe() }
        }
        while turns > 0, let parked = waits.destinations.unparkNext(at: now.instant) {
            let key = parked.message
            turns -= 1 + queue.searchCost(of: key)
            var due = waits.destinations.wakeReleased(of: &queue[key], at: now.instant)
            // If the try must wait for a suppression lookup, it resumes with these recipients forced, so they are not parked again.
            let mayTry = cluster.isActiveOwner(queue[key].journal) && applyStops(to: key, forcing: due, optOuts: nil)
            due.removeAll { queue[key].recipients[$0].state != .waiting(until: now.instant) }
            if mayTry, router.hasDeliveryWindows {
                waitForDeliveryWindow(&due, of: key)
                queue.schedule(key)
            }
            guard mayTry, !due.isEmpty else {
                waits.destinations.recordJobEnd(parked.destination, hadEvidence: true, at: now.instant)
                continue
            }
            createAndRouteJobs(of: due, key, releasedBy: parked.destination)
        }
    }

    /// Counts a failed probe as a try of the parked messages: expires the oldest one if its lifetime has ended, or sends its delay
    /// warning if one is due. Returns false if no message needs either.
    private mutating func expireOrWarnOldest(_ probe: FailedProbe, budget: inout Int) -> Bool {
        for waiting in DestinationBackOffs.AgeHeapKind.allCases {
            guard let entry = waits.destinations.oldest(waiting, of: probe.destination) else { continue }
            let key = waits.destinations.parked[entry].message
            budget -= queue.searchCost(of: key)
            guard cluster.isActiveOwner(queue[key].journal) else {
                waits.unpark(key, in: &queue, now)
                return true
            }
            if probe.isCausedByUpstream, router.hasUsableUpstream(key, entry, queue) { continue }
            let isOver = waits.lifetimes.isExpired(
                queue[key], route: router.lifetimeOfRoute(key, entry, queue), begun: probe.begun, clock, now)
            guard isOver || waits.lifetimes.isWarningDue(queue[key], clock, now) else { continue }
            let recipients = waits.takeParked(entry, of: key, in: &queue, now)
            for job in createJobs(of: recipients, key, begun: probe.begun) {
                // This job only reports the expiry or warning, so it is not a probe. After a warning the mail is parked again.
                leaveDestinationWindow(job)
                end(job, as: isOver ? .expired(probe.reply) : .stillWaiting(probe.reply))
            }
            return true
        }
        return false
    }

}
