internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Starts tries, groups their recipients into jobs, and routes each job to an upstream.
extension Node {
    /// The retry interval for mail that no configured upstream can take. A reload also retries it.
    private static let unroutableRetryInterval = Duration.minutes(10)
    /// Postponed mail is retried this often, because other nodes may give back quota that they have reserved.
    static let quotaRetryInterval = Duration.minutes(1)
    private static let triesPerTurn = 1000

    /// Starts the tries that are due, at most `triesPerTurn` of them.
    mutating func beginDueTries() {
        var turns = Node.triesPerTurn
        while turns > 0, let key = queue.popDue(at: now.instant) {
            turns -= 1
            beginTry(key)
        }
    }

    /// Makes jobs of the due recipients; those in `forced` ignore delivery windows and the back-off of destinations.
    ///
    /// - Parameter stored: The result of the suppression lookup for which this try has waited.
    mutating func beginTry(_ key: MessageKey, forcing forced: [Int] = [], stored: SuppressionLookupResult? = nil) {
        guard queue[key].isCommitted, queue[key].pendingCommand == nil,
            cluster.isActiveOwner(queue[key].journal), !isPaused(queue[key].journal)
        else { return }
        let mark = Activity.begin("delivery", of: queue[key].id)
        defer { mark.end() }
        if queue[key].hasScheduledRemovals {
            journals.purgeCancelledRecipients(of: key, &queue, diskSpace, clock, now)
            if queue[key].isCancelled { return queue.schedule(key) }
        }
        if queue[key].isScheduled, queue.holdBackIfScheduled(key, clock, now) { return queue.schedule(key) }
        applyUncertainPolicy(key)
        if isQuarantined(key) { return holdQuarantined(key) }
        if stored == nil, suppressions.beginLookup(key, forcing: forced, queue, configuration, &turn) { return }
        applyRules(to: key, stored: stored ?? SuppressionLookupResult())
        var due = queue[key].recipients.due(at: now.instant)
        var urgent: [Int] = []
        if !forced.isEmpty {
            (urgent, due) = (Set(due).intersection(forced).sorted(), Set(due).subtracting(forced).sorted())
        }
        if router.hasDeliveryWindows { waits.waitForDeliveryWindow(&due, of: key, &queue, &router, rules, now) }
        // Stop waiting for upstreams to recover only if a recipient is due now.
        if !due.isEmpty || !urgent.isEmpty { queue[key].stopAwaitingUpstreams() }
        if !waits.destinations.isEmpty { waits.park(&due, of: key, &queue, router, &egress, now) }
        if !urgent.isEmpty { due += urgent }
        createAndRouteJobs(of: due, key)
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
    /// select the upstream), the same backed-off destination, and the same need for SMTPUTF8.
    ///
    /// - Parameter releasedBy: The backed-off destination that has just released these recipients.
    mutating func createAndRouteJobs(of recipients: [Int], _ key: MessageKey, releasedBy: DestinationKey? = nil) {
        // Fast path: nearly every message has one recipient.
        if recipients.count == 1 {
            let only = recipients[0]
            let isRetry =
                releasedBy != nil || queue[key].wasStalled || queue[key].recipients.read(only) { $0.tries > 0 }
            let grouping = waits.routeRecipient(only, key, releasedBy, &queue, &router, rules, now)
            let job = waits.createJob(
                grouping, only == 0 ? [0] : [UInt32(only)], key, isRetry: isRetry, isCounted: releasedBy != nil,
                now.wall, &queue, router, now)
            return routeJob(job)
        }
        for job in waits.createJobs(
            of: recipients, key, releasedBy: releasedBy, begun: now.wall, &queue, &router, rules, now)
        {
            if queue.jobs.contains(job) { routeJob(job) }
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

    /// Chooses an upstream for a job and queues it there, or ends its try if there is none.
    mutating func routeJob(_ key: JobKey) {
        let mark = Activity.begin("delivery", of: queue[queue.jobs[key].message].id)
        defer { mark.end() }
        if !waits.destinations.isEmpty, waits.parkBackedOffRecipients(of: key, &queue, router, &egress, now) { return }
        if router.monitor.directUpstreams != 0 {
            if let lane = queue.jobs[key].direct?.fallbackState?.lane, router.monitor.health[lane].isUsable {
                return queueFallbackSession(of: key, lane)
            }
            queue.jobs[key].forgetHosts()
            outbound.probeDirect(for: key, queue, &router, state, &random, &turn)
        }
        let isNullSender = queue[queue.jobs[key].message].reversePath == nil
        let withoutQuota = outbound.upstreamsWithoutQuota(for: key, isNullSender: isNullSender, queue, router)
        let request = outbound.prepareRoutingRequest(
            for: key, withoutQuota: withoutQuota, isNullSender: isNullSender, &queue, &router)
        let selected = router.select(request, idle: outbound.lanes.idleMask, random: &random, at: now.instant)
        var choice = selected.choice
        if selected.isDiverted, case .upstream(let lane) = choice { queue.jobs[key].divert(to: lane) }
        if withoutQuota != 0, choice == .exhausted || choice == .noneUsable {
            choice = .allAtLimit(until: now.instant + Node.quotaRetryInterval)
            outbound.recordWaitForQuota(key, at: withoutQuota, queue, now)
        }
        switch choice {
        case .upstream(let lane), .probe(let lane):
            if !outbound.lanes[lane].isDirect {
                outbound.enqueue(key, lane, &queue, &router, now)
            } else {
                for part in queue.splitByDomain(key) { outbound.enqueue(part, lane, &queue, &router, now) }
            }
            dispatchJobs(lane)
        case .allBlocked, .allAtLimit, .noneUsable, .exhausted: endUnroutableTry(of: key, choice)
        }
    }

    /// Keeps a job at the upstream where it has another host or source address to try.
    private mutating func queueFallbackSession(of key: JobKey, _ lane: UpstreamID) {
        guard queue.jobs[key].incapableUpstreams.has(upstream: lane) else {
            outbound.enqueue(key, lane, &queue, &router, now)
            return dispatchJobs(lane)
        }
        // The first host could carry the message, so the next one's lack must not bounce it.
        outbound.lanes[lane].adjustDemand(1, of: queue.jobs[key].provider)
        queue.jobs[key].forgetMissingCapabilities()
        postponeOrFailOver(key, lane, during: nil)
    }

    /// Handles a job that no upstream can take now: it is stalled, postponed, deferred, bounced or downgraded to ASCII.
    private mutating func endUnroutableTry(of key: JobKey, _ choice: Router.Choice) {
        let job = queue.jobs[key]
        // The job of a resend starts with its former upstreams in `tried`.
        let isUntried = job.tried == 0 || queue[job.message].wasResent && job.failures == nil
        switch choice {
        case .upstream, .probe: break
        case .noneUsable where job.tried == 0:
            stall(key)
        case .exhausted
        where isUntried && !job.mayDowngradeToASCII && queue[job.message].benefitsFromASCIIDowngrade(job):
            queue.jobs[key].allowDowngrade()
            routeJob(key)
        case .exhausted where isUntried && job.incapableUpstreams != 0:
            bounceForMissingCapability(key)
        case .exhausted where job.tried == 0:
            // No configured upstream can take the job, but the configuration may change before the message expires.
            let reply = Reply(451, 4, 4, 4, "No upstream on its route can accept this message")
            postpone(key, until: now.instant + Node.unroutableRetryInterval, reply)
        case .allBlocked(let probe) where job.tried == 0:
            let text =
                "\(router.providers.name(job.provider)) refuses, or recently "
                + "refused, every upstream on this message's route"
            postpone(key, until: probe, Reply(451, 4, 7, 1, text))
        case .allAtLimit(let free) where job.tried == 0:
            postpone(
                key, until: free, Reply(451, 4, 4, 5, "Every upstream on this message's route has reached its limits"),
                as: outbound.limitDelayCause(of: key, queue, router, now))
        case .allBlocked, .allAtLimit, .noneUsable, .exhausted:
            let reply =
                job.failures?.last?.reply ?? Reply(451, 4, 4, 4, "No upstream on its route can accept this message")
            waits.awaitUnusableUpstreams(for: key, &queue, router)
            end(key, with: job.recipients.map { ($0, .deferred(reply)) })
        }
    }

    /// Ends a job without counting its try, and makes it due after `time`, with jitter so that postponed mail does not
    /// return all at once. A message that is past its lifetime expires instead.
    ///
    /// - Parameter spread: The jitter for a job that waits for its MX site. Without it, the job waits for its upstreams.
    mutating func postpone(
        _ key: JobKey, until time: Instant, spread: Duration? = nil, _ reply: Reply,
        as delay: Recipient.DelayCause = .unexpected
    ) {
        let message = queue.jobs[key].message
        let recipients = queue.jobs[key].recipients
        let lifetime = router.lifetime(route: queue.jobs[key].route)
        if waits.lifetimes.isExpired(queue[message], route: lifetime, begun: queue.jobs[key].tryStartedAt, clock, now) {
            return end(key, with: recipients.map { ($0, .expired(reply)) })
        }
        if waits.lifetimes.isWarningDue(queue[message], clock, now) {
            return end(key, with: recipients.map { ($0, .stillWaiting(reply)) })
        }
        let isNullSender = queue[message].reversePath == nil
        let upstreams = router.upstreamMask(route: queue.jobs[key].route, isNullSender: isNullSender)
        // If the route has no upstream, wait for any.
        if spread == nil { waits.upstreams.add(message, of: &queue, awaiting: upstreams == 0 ? .max : upstreams) }
        if egress.faulty != 0 { egress.recordWaiting(message, onRoute: queue.jobs[key].route, queue, router) }
        let again = max(time, now.instant) + .seconds(1) + (spread ?? .minutes(1)) * random.fraction()
        queue[message].postpone(recipients, until: again, reply, as: delay)
        endJob(key)
    }

    /// Chooses upstreams again for jobs that were taken out of a lane.
    mutating func reroute(_ jobs: [JobKey], from lane: UpstreamID) {
        for key in jobs {
            outbound.leaveLane(key, lane, &queue, &router, now)
            routeJob(key)
        }
    }
}
