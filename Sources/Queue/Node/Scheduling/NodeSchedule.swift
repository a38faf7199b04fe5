internal import Crashes
internal import Primitives
internal import Routing

/// Starts the tries that are due.
extension Node {
    private static let triesPerTurn = 1000

    /// Starts the tries that are due, at most `triesPerTurn` of them.
    mutating func beginDueTries() {
        var turns = Node.triesPerTurn
        while turns > 0, let key = queue.popDue(at: now.instant) {
            turns -= 1
            beginTry(key)
        }
    }

    /// Makes jobs of the due recipients; those in `forced` ignore delivery windows and gates.
    ///
    /// - Parameter stored: The result of the suppression lookup for which this try has waited.
    mutating func beginTry(_ key: MessageKey, forcing forced: [Int] = [], stored: SuppressionLookupResult? = nil) {
        guard queue[key].isCommitted, queue[key].pendingCommand == nil,
            cluster.isActiveOwner(queue[key].journal), !transfers.isPaused(queue[key].journal)
        else { return }
        let mark = Activity.begin("delivery", of: queue[key].id)
        defer { mark.end() }
        if queue[key].hasScheduledRemovals {
            journals.purgeCancelledRecipients(of: key, &queue, diskSpace, clock, now)
            if queue[key].isCancelled { return queue.schedule(key) }
        }
        if queue[key].isScheduled, queue.holdBackIfScheduled(key, clock, now) { return queue.schedule(key) }
        applyUncertainPolicy(key)
        guard applyStops(to: key, forcing: forced, optOuts: stored) else { return }
        var due = queue[key].recipients.due(at: now.instant)
        var urgent: [Int] = []
        if !forced.isEmpty {
            (urgent, due) = (Set(due).intersection(forced).sorted(), Set(due).subtracting(forced).sorted())
        }
        if router.hasDeliveryWindows { waitForDeliveryWindow(&due, of: key) }
        // Stop waiting for upstreams to recover only if a recipient is due now.
        if !due.isEmpty || !urgent.isEmpty { queue[key].stopAwaitingUpstreams() }
        if !urgent.isEmpty { due += urgent }
        createAndRouteJobs(of: due, key, isForced: !urgent.isEmpty)
        if queue.contains(key) { queue.schedule(key) }
    }

    /// Removes a batch of cancelled messages before their grace period ends, because disk space is low.
    mutating func removeCancelled() {
        for _ in 0..<Node.triesPerTurn {
            guard let key = queue.popCancelled() else { return }
            if queue.contains(key), queue[key].hasScheduledRemovals { beginTry(key) }
        }
    }

    /// Creates and routes the jobs of a try. Recipients share a job if they have the same route and provider (which
    /// select the upstream), and the same need for SMTPUTF8.
    private mutating func createAndRouteJobs(of recipients: [Int], _ key: MessageKey, isForced: Bool) {
        // Fast path: nearly every message has one recipient.
        if recipients.count == 1 {
            let only = recipients[0]
            let isRetry =
                queue[key].wasStalled || queue[key].recipients.read(only) { $0.tries > 0 }
            let grouping = routeRecipient(only, key)
            let job = createJob(
                grouping, only == 0 ? [0] : [UInt32(only)], key, isRetry: isRetry, isForced: isForced,
                now.wall)
            return routeJob(job)
        }
        for job in createJobs(of: recipients, key, isForced: isForced, begun: now.wall) where jobs.contains(job) {
            routeJob(job)
        }
    }

    /// Applies `delivery.uncertain` to due recipients that a former owner may have delivered.
    private mutating func applyUncertainPolicy(_ key: MessageKey) {
        let open = queue.recipientsWithOpenAttempt(key).filter {
            guard case .waiting(let at) = queue[key].recipients[$0].state else { return false }
            return at <= now.instant
        }
        if !open.isEmpty { decideUncertain(key, open) }
    }
}
