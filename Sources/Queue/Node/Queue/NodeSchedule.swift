internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Starts tries, groups their recipients into jobs, and routes each job to an upstream.
extension Node {
    /// The retry interval for mail that no configured upstream can take. A reload also retries it.
    private static let unroutableRetry = Duration.minutes(10)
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
    mutating func beginTry(_ key: MessageKey, forcing forced: [Int] = [], stored: StoredSuppressions? = nil) {
        guard queue[key].isCommitted, queue[key].pendingCommand == nil,
            isActive(queue[key].journal), !isPaused(queue[key].journal)
        else { return }
        let mark = Activity.begin("delivery", of: queue[key].id)
        defer { mark.end() }
        if queue[key].hasRemovals {
            removeUnrestored(of: key)
            if queue[key].isCancelled { return queue.schedule(key) }
        }
        if queue[key].isScheduled, queue.isHeldBack(key, clock, now) { return queue.schedule(key) }
        decideOpenAttempts(key)
        if isQuarantined(key) { return holdQuarantined(key) }
        if stored == nil, awaitsLookup(key, forcing: forced) { return }
        applyRules(to: key, stored: stored ?? StoredSuppressions())
        var due = queue[key].recipients.due(at: now.instant)
        var urgent: [Int] = []
        if !forced.isEmpty {
            (urgent, due) = (Set(due).intersection(forced).sorted(), Set(due).subtracting(forced).sorted())
        }
        if router.hasWindows { waitForOpening(&due, of: key) }
        // Stop waiting for upstreams to recover only if a recipient is due now.
        if !due.isEmpty || !urgent.isEmpty { queue[key].awaited = 0 }
        if !waits.destinations.isEmpty { park(&due, of: key) }
        if !urgent.isEmpty { due += urgent }
        makeJobs(of: due, key)
        if queue.contains(key) { queue.schedule(key) }
    }

    /// Removes a batch of cancelled messages before their grace period ends, because disk space is low.
    mutating func removeCancelled() {
        for _ in 0..<Node.triesPerTurn {
            guard let key = queue.cancelled.popFirst() else { return }
            if queue.contains(key), queue[key].hasRemovals { beginTry(key) }
        }
    }

    /// Creates and routes the jobs of a try. Recipients share a job if they have the same route and provider (which
    /// select the upstream), the same backed-off destination, and the same need for SMTPUTF8.
    ///
    /// - Parameter releasedBy: The backed-off destination that has just released these recipients.
    mutating func makeJobs(of recipients: [Int], _ key: MessageKey, releasedBy: DestinationKey? = nil) {
        // Fast path: nearly every message has one recipient.
        if recipients.count == 1 {
            let only = recipients[0]
            let isRetry = releasedBy != nil || queue[key].isBacklog || queue[key].recipients.read(only) { $0.tries > 0 }
            let grouping = routeRecipient(only, key, releasedBy)
            let job = claimJob(
                grouping, only == 0 ? [0] : [UInt32(only)], key, isRetry: isRetry, isCounted: releasedBy != nil,
                now.wall)
            return place(job)
        }
        for job in claimJobs(of: recipients, key, releasedBy: releasedBy, begun: now.wall) {
            if queue.jobs.contains(job) { place(job) }
        }
    }

    /// Like `makeJobs`, but returns the jobs without routing them.
    mutating func claimJobs(of recipients: [Int], _ key: MessageKey, releasedBy: DestinationKey? = nil, begun: WallTime)
        -> [JobKey]
    {
        var isRetry = releasedBy != nil || queue[key].isBacklog
        var groups: [(grouping: JobGrouping, recipients: [UInt32])] = []
        var indices: [JobGrouping: Int] = [:]
        for position in recipients {
            if queue[key].recipients[position].tries > 0 { isRetry = true }
            let grouping = routeRecipient(position, key, releasedBy)
            if let known = groups.first?.grouping == grouping ? 0 : indices[grouping] {
                groups[known].recipients.append(UInt32(position))
            } else {
                if !groups.isEmpty { indices[grouping] = groups.count }
                groups.append((grouping, [UInt32(position)]))
            }
        }
        return groups.enumerated().map { number, group in
            // `Destinations.release` has already counted the first job against the window.
            let isCounted = releasedBy != nil && number == 0
            return claimJob(group.grouping, group.recipients, key, isRetry: isRetry, isCounted: isCounted, begun)
        }
    }

    private struct JobGrouping: Hashable {
        let route: Int
        let provider: ProviderID
        let counted: DestinationKey?
        let isInternationalized: Bool
        /// The address has no ASCII form.
        let needsSMTPUTF8: Bool
        let greylisting: Greylisting?
        /// The upstreams that accepted this recipient but did not deliver it. A resend must not use them.
        let failed: Router.Mask
    }

    /// Routes one recipient, and increments its count of tries.
    private mutating func routeRecipient(_ position: Int, _ key: MessageKey, _ releasedBy: DestinationKey?)
        -> JobGrouping
    {
        let recipient = queue[key].recipients[position]
        let address = recipient.address
        queue[key].recipients[position].tries += 1
        return JobGrouping(
            route: route(of: recipient, key),
            provider: router.providers.provider(of: address.domainKey),
            counted: releasedBy ?? (waits.destinations.isEmpty ? nil : waits.destinations.limited(address)),
            isInternationalized: address.isInternationalized,
            needsSMTPUTF8: address.withASCIIDomain.isInternationalized, greylisting: recipient.greylisting,
            failed: queue[key].wasResent && recipient.redirect.isEmpty
                ? outbound.lanes.mask(of: recipient.failedUpstreams) : 0)
    }

    mutating func route(of recipient: Recipient, _ key: MessageKey) -> Int {
        let (sender, marks) = (queue[key].reversePath, queue[key].marks)
        return redirection(of: recipient, now)
            ?? router.route(sender: sender, recipient: recipient.address, marks: marks)
    }

    private mutating func claimJob(
        _ grouping: JobGrouping, _ recipients: [UInt32], _ key: MessageKey, isRetry: Bool, isCounted: Bool,
        _ begun: WallTime
    ) -> JobKey {
        let first = Int(recipients[0])
        let destination = queue[key].recipients.read(first) { $0.address }.destinationKey
        let job = Job(
            message: key, recipients: recipients, route: grouping.route, generation: waits.review.generation,
            provider: grouping.provider, tried: grouping.failed, isRetry: isRetry,
            begun: begun, queued: now.instant, fairKey: queue[key].fairKey(to: destination),
            priority: router.priority(route: grouping.route) ?? queue[key].priority ?? 0, countedBy: grouping.counted,
            greylisting: grouping.greylisting)
        if let counted = grouping.counted, !isCounted { waits.destinations.began(counted) }
        queue[key].jobs += 1
        let jobKey = queue.jobs.insert(job)
        queue.claim(jobKey)
        return jobKey
    }

    /// Applies `delivery.uncertain` to due recipients that a former owner may have delivered.
    private mutating func decideOpenAttempts(_ key: MessageKey) {
        let open = queue.undecided(key).filter {
            guard case .waiting(let at) = queue[key].recipients[$0].state else { return false }
            return at <= now.instant
        }
        if !open.isEmpty { decideUncertain(key, open) }
    }

    /// Chooses an upstream for a job and queues it there, or ends its try if there is none.
    mutating func place(_ key: JobKey) {
        let mark = Activity.begin("delivery", of: queue[queue.jobs[key].message].id)
        defer { mark.end() }
        if !waits.destinations.isEmpty, parkLimited(of: key) { return }
        if router.monitor.direct != 0 {
            if let lane = queue.jobs[key].direct?.detour?.lane, router.monitor.health[lane].isUsable {
                return continueDetour(of: key, lane)
            }
            queue.jobs[key].direct = nil
            probeDirect(for: key)
        }
        let isNullSender = queue[queue.jobs[key].message].reversePath == nil
        let withoutQuota = upstreamsWithoutQuota(for: key, isNullSender: isNullSender)
        let request = prepareRequest(for: key, withoutQuota: withoutQuota, isNullSender: isNullSender)
        var choice = router.select(request, idle: outbound.lanes.idleMask, random: &random, at: now.instant)
        if withoutQuota != 0, choice == .exhausted || choice == .noneUsable {
            choice = .noneFree(until: now.instant + Node.quotaRetry)
            noteWaitingForQuota(key, at: withoutQuota)
        }
        switch choice {
        case .upstream(let lane), .probe(let lane):
            if !outbound.lanes[lane].isDirect {
                enqueue(key, lane)
            } else {
                for part in queue.splitByDomain(key) { enqueue(part, lane) }
            }
            pump(lane)
        case .noneTrusted, .noneFree, .noneUsable, .exhausted: endTry(of: key, choice)
        }
    }

    /// Keeps a job at the upstream where it has another host or source address to try.
    private mutating func continueDetour(of key: JobKey, _ lane: Int) {
        guard queue.jobs[key].lacking.has(upstream: lane) else {
            enqueue(key, lane)
            return pump(lane)
        }
        // The first host could carry the message, so the next one's lack must not bounce it.
        outbound.lanes[lane].count(1, of: queue.jobs[key].provider)
        queue.jobs[key].lacking = 0
        divert(key, lane, during: nil)
    }

    private mutating func enqueue(_ key: JobKey, _ lane: Int) {
        outbound.stalls.recordActivity(at: now.instant)
        outbound.lanes[lane].admit(key, &queue.jobs[key])
        enterLane(key, lane)
    }

    /// Handles a job that no upstream can take now: it is stalled, postponed, deferred, bounced or downgraded to ASCII.
    private mutating func endTry(of key: JobKey, _ choice: Router.Choice) {
        let job = queue.jobs[key]
        // The job of a resend starts with its former upstreams in `tried`.
        let isUntried = job.tried == 0 || queue[job.message].wasResent && job.failures == nil
        switch choice {
        case .upstream, .probe: break
        case .noneUsable where job.tried == 0:
            stall(key)
        case .exhausted where isUntried && !job.mayDowngrade && queue[job.message].gainsByDowngrade(job):
            queue.jobs[key].mayDowngrade = true
            queue.jobs[key].lacking = 0
            place(key)
        case .exhausted where isUntried && job.lacking != 0:
            refuseForLack(key)
        case .exhausted where job.tried == 0:
            // No configured upstream can take the job, but the configuration may change before the message expires.
            let reply = Reply(451, 4, 4, 4, "No upstream on its route can accept this message")
            postpone(key, until: now.instant + Node.unroutableRetry, reply)
        case .noneTrusted(let probe) where job.tried == 0:
            let text =
                "\(router.providers.name(job.provider)) refuses, or recently "
                + "refused, every upstream on this message's route"
            postpone(key, until: probe, Reply(451, 4, 7, 1, text))
        case .noneFree(let free) where job.tried == 0:
            postpone(
                key, until: free, Reply(451, 4, 4, 5, "Every upstream on this message's route has reached its limits"),
                as: delayAtLimit(of: key))
        case .noneTrusted, .noneFree, .noneUsable, .exhausted:
            let reply =
                job.failures?.last?.reply ?? Reply(451, 4, 4, 4, "No upstream on its route can accept this message")
            awaitUnusableUpstreams(for: key)
            end(key, with: job.recipients.map { ($0, .deferred(reply)) })
        }
    }

    /// Ends a job without counting its try, and makes it due after `time`, with jitter so that postponed mail does not
    /// return all at once. A message that is past its lifetime expires instead.
    ///
    /// - Parameter spread: The jitter for a job that waits for its MX site. Without it, the job waits for its upstreams.
    mutating func postpone(
        _ key: JobKey, until time: Instant, spread: Duration? = nil, _ reply: Reply,
        as delay: Recipient.Delay = .unexpected
    ) {
        let message = queue.jobs[key].message
        let recipients = queue.jobs[key].recipients
        let lifetime = router.lifetime(route: queue.jobs[key].route)
        if waits.lifetimes.isOver(queue[message], route: lifetime, begun: queue.jobs[key].begun, clock, now) {
            return end(key, with: recipients.map { ($0, .expired(reply)) })
        }
        if waits.lifetimes.isWarningDue(queue[message], clock, now) {
            return end(key, with: recipients.map { ($0, .stillWaiting(reply)) })
        }
        let isNullSender = queue[message].reversePath == nil
        let upstreams = router.mask(route: queue.jobs[key].route, isNullSender: isNullSender)
        // If the route has no upstream, wait for any.
        if spread == nil { waits.upstreams.add(message, of: &queue, awaiting: upstreams == 0 ? .max : upstreams) }
        if egress.faulty != 0 { noteWaiting(message, onRoute: queue.jobs[key].route) }
        let again = max(time, now.instant) + .seconds(1) + (spread ?? .minutes(1)) * random.fraction()
        queue[message].undoTry(of: recipients, until: again)
        for recipient in recipients {
            queue[message].recipients[Int(recipient)].lastReply = reply.description
            queue[message].recipients[Int(recipient)].delay = delay
        }
        endJob(key)
    }

    /// Describes a job for the router, and tells the router how long the queues are.
    private mutating func prepareRequest(for key: JobKey, withoutQuota: Router.Mask, isNullSender: Bool)
        -> RoutingRequest
    {
        for lane in outbound.lanes.indices { router.ready[lane] = outbound.lanes[lane].countWaiting() }
        var request = RoutingRequest(
            route: queue.jobs[key].route, mail: queue.mail(of: key), isNullSender: isNullSender)
        request.tried = queue.jobs[key].tried
        request.unable = queue.jobs[key].lacking | withoutQuota
        request.stalled = queue.jobs[key].stalledAt
        request.preferred = queue.jobs[key].greylisting?.lane
        return request
    }

    /// Whether an upstream that is not congested, and not in `stalled`, could start the job soon.
    mutating func hasAlternative(for key: JobKey, stalled: Router.Mask = 0) -> Bool {
        let isNullSender = queue[queue.jobs[key].message].reversePath == nil
        let withoutQuota = upstreamsWithoutQuota(for: key, isNullSender: isNullSender)
        var request = prepareRequest(for: key, withoutQuota: withoutQuota, isNullSender: isNullSender)
        request.stalled |= stalled
        return router.hasAlternative(for: request, random: &random, at: now.instant)
    }

    /// Removes a job from its lane. Returns false if it is running, or its outcome is being written.
    mutating func withdraw(_ key: JobKey) -> Bool {
        switch queue.jobs[key].place {
        case .ready(let lane):
            outbound.lanes[lane].remove(key, at: queue.jobs[key].standing)
            leaveLane(key, lane)
        case .unplaced: break
        case .running, .settling: return false
        }
        return true
    }

    /// The retry interval after this many tries on a route, with ±10 % jitter.
    ///
    /// - Parameter age: The message's age. It caps the interval, so that extra tries, as after a reload, do not lengthen the wait.
    mutating func retryWait(tries: UInt32, age: Duration, route: Int?) -> Duration {
        let steps = route.flatMap { router.retry(route: $0) } ?? configuration.retry
        var (step, earliest) = (steps.first ?? .minutes(5), Duration.zero)
        for next in steps.prefix(Int(tries)).dropFirst() {
            earliest += step * 0.9
            if age < earliest { break }
            step = next
        }
        return step * (0.9 + 0.2 * random.fraction())
    }
}
