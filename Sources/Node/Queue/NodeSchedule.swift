internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Tries: when they begin, which jobs they make, and where each job goes.
extension Node {
    /// What no upstream of the configuration takes is looked at again after so long, and when that changes.
    private static let withoutWay = Duration.minutes(10)
    private static let triesPerTurn = 1000

    /// Begins the tries that are due, at most so many in one turn of the loop.
    mutating func beginDueTries(_ now: Now, _ effects: inout [NodeEffect]) {
        var turns = Node.triesPerTurn
        while turns > 0, let key = queue.popDue(at: now.instant) {
            turns -= 1
            beginTry(key, now, &effects)
        }
    }

    /// Makes jobs of the due recipients; those in `forced` ignore delivery windows and the back-off of destinations.
    ///
    /// - Parameter stored: The result of the lookup for which this try has waited.
    mutating func beginTry(
        _ key: MessageKey, forcing forced: [Int] = [], stored: StoredSuppressions? = nil, _ now: Now,
        _ effects: inout [NodeEffect]
    ) {
        guard queue[key].isCommitted, queue[key].pendingCommand == nil,
            isActive(queue[key].journal), !isPaused(queue[key].journal)
        else { return }
        if queue[key].hasRemovals {
            removeUnrestored(of: key, now, &effects)
            if queue[key].isCancelled { return queue.schedule(key) }
        }
        if queue[key].isScheduled, queue.isHeldBack(key, now) { return queue.schedule(key) }
        decideWhatIsOpen(key, now, &effects)
        if stored == nil, awaitsLookup(key, forcing: forced, &effects) { return }
        applyRules(to: key, stored: stored ?? StoredSuppressions(), now, &effects)
        var due = queue[key].recipients.due(at: now.instant)
        var urgent: [Int] = []
        if !forced.isEmpty {
            (urgent, due) = (Set(due).intersection(forced).sorted(), Set(due).subtracting(forced).sorted())
        }
        if router.hasWindows { waitForOpening(&due, of: key, now) }
        // It may have been looked at before its time.
        if !due.isEmpty || !urgent.isEmpty { queue[key].awaited = 0 }
        if !waits.destinations.isEmpty { park(&due, of: key, now) }
        if !urgent.isEmpty { due += urgent }
        makeJobs(of: due, key, now, &effects)
        if queue.contains(key) { queue.schedule(key) }
    }

    /// Cancelled messages go when the disk fills up, some at a time.
    mutating func removeCancelled(_ now: Now, _ effects: inout [NodeEffect]) {
        for _ in 0..<Node.triesPerTurn {
            guard let key = queue.cancelled.popFirst() else { return }
            if queue.contains(key), queue[key].hasRemovals { beginTry(key, now, &effects) }
        }
    }

    /// One job for each route and provider, because the choice of an upstream is for both; one for each destination that counts
    /// what goes to it; and one for those whose addresses only SMTPUTF8 can name.
    ///
    /// - Parameter releasedBy: The destination that lets all of these go.
    mutating func makeJobs(
        of recipients: [Int], _ key: MessageKey, releasedBy: DestinationKey? = nil, _ now: Now,
        _ effects: inout [NodeEffect]
    ) {
        // As nearly every message has.
        if recipients.count == 1 {
            let only = recipients[0]
            let isRetry = releasedBy != nil || queue[key].isBacklog || queue[key].recipients.read(only) { $0.tries > 0 }
            let way = wayOfTry(only, key, releasedBy, now)
            let job = claimJob(
                way, only == 0 ? [0] : [UInt32(only)], key, isRetry: isRetry, isCounted: releasedBy != nil, now.wall,
                now)
            return place(job, now, &effects)
        }
        for job in claimJobs(of: recipients, key, releasedBy: releasedBy, begun: now.wall, now) {
            if queue.jobs.contains(job) { place(job, now, &effects) }
        }
    }

    /// The same without placing them.
    mutating func claimJobs(
        of recipients: [Int], _ key: MessageKey, releasedBy: DestinationKey? = nil, begun: WallTime, _ now: Now
    ) -> [JobKey] {
        var isRetry = releasedBy != nil || queue[key].isBacklog
        var groups: [(way: WayOfTry, recipients: [UInt32])] = []
        for position in recipients {
            if queue[key].recipients[position].tries > 0 { isRetry = true }
            let way = wayOfTry(position, key, releasedBy, now)
            if let known = groups.firstIndex(where: { $0.way == way }) {
                groups[known].recipients.append(UInt32(position))
            } else {
                groups.append((way, [UInt32(position)]))
            }
        }
        return groups.enumerated().map { number, group in
            // `release` has counted the first.
            let isCounted = releasedBy != nil && number == 0
            return claimJob(group.way, group.recipients, key, isRetry: isRetry, isCounted: isCounted, begun, now)
        }
    }

    /// What the recipients of one job have in common.
    private struct WayOfTry: Equatable {
        let route: Int
        let provider: ProviderID
        let counted: DestinationKey?
        let isInternationalized: Bool
        /// The address has no ASCII form.
        let needsSMTPUTF8: Bool
        let greylisting: Greylisting?
    }

    /// Where one recipient's mail goes now; this counts as a try.
    private mutating func wayOfTry(
        _ position: Int, _ key: MessageKey, _ releasedBy: DestinationKey?, _ now: Now
    ) -> WayOfTry {
        let recipient = queue[key].recipients[position]
        let address = recipient.address
        let (sender, marks) = (queue[key].reversePath, queue[key].marks)
        queue[key].recipients[position].tries += 1
        return WayOfTry(
            route: redirection(of: recipient, now) ?? router.route(sender: sender, recipient: address, marks: marks),
            provider: router.providers.provider(of: address.domainKey),
            counted: releasedBy ?? (waits.destinations.isEmpty ? nil : waits.destinations.limited(address)),
            isInternationalized: address.isInternationalized,
            needsSMTPUTF8: address.withASCIIDomain.isInternationalized, greylisting: recipient.greylisting)
    }

    private mutating func claimJob(
        _ way: WayOfTry, _ recipients: [UInt32], _ key: MessageKey, isRetry: Bool, isCounted: Bool, _ begun: WallTime,
        _ now: Now
    ) -> JobKey {
        let first = Int(recipients[0])
        let destination = queue[key].recipients.read(first) { $0.address }.destinationKey
        let job = Job(
            message: key, recipients: recipients, route: way.route, generation: waits.review.generation,
            provider: way.provider,
            isRetry: isRetry,
            begun: begun, queued: now.instant, fairKey: queue[key].fairKey(to: destination),
            priority: router.priority(route: way.route) ?? queue[key].priority ?? 0, countedBy: way.counted,
            greylisting: way.greylisting)
        if let counted = way.counted, !isCounted { waits.destinations.began(counted) }
        queue[key].jobs += 1
        let jobKey = queue.jobs.insert(job)
        queue.claim(jobKey)
        return jobKey
    }

    /// What a former owner may have delivered is decided before the next try.
    private mutating func decideWhatIsOpen(_ key: MessageKey, _ now: Now, _ effects: inout [NodeEffect]) {
        let open = queue.undecided(key).filter {
            guard case .waiting(let at) = queue[key].recipients[$0].state else { return false }
            return at <= now.instant
        }
        if !open.isEmpty { decideUncertain(key, open, now, &effects) }
    }

    /// Gives a job to the upstream whose turn it is, or ends its try.
    mutating func place(_ key: JobKey, _ now: Now, _ effects: inout [NodeEffect]) {
        if !waits.destinations.isEmpty, parkLimited(of: key, now) { return }
        let isNullSender = queue[queue.jobs[key].message].reversePath == nil
        let withoutQuota = upstreamsWithoutQuota(for: key, isNullSender: isNullSender)
        var choice = choose(for: key, excluding: withoutQuota, isNullSender: isNullSender, now)
        if withoutQuota != 0, choice == .exhausted || choice == .noneUsable {
            choice = .noneFree(until: now.instant + Node.quotaRetry)
            noteWaitingForQuota(key, at: withoutQuota, now)
        }
        switch choice {
        case .upstream(let lane), .probe(let lane):
            var next: JobKey? = key
            while let key = next {
                next = outbound.lanes[lane].domains == nil ? nil : splitByDomain(key)
                queue.jobs[key].place = .ready(upstream: lane)
                outbound.lanes[lane].count(1, of: queue.jobs[key].provider)
                standInLine(key, lane)
                if queue.jobs[key].greylisting != nil { outbound.lanes[lane].lastGreylisted = key }
                if queue.jobs[key].needsFreshConnection { closeIdle(lane, to: domain(of: key), now, &effects) }
            }
            pump(lane, now, &effects)
        case .noneTrusted, .noneFree, .noneUsable, .exhausted: endTry(of: key, choice, now, &effects)
        }
    }

    /// No upstream takes it now.
    private mutating func endTry(
        of key: JobKey, _ choice: Router.Choice, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        let job = queue.jobs[key]
        switch choice {
        case .upstream, .probe: break
        case .noneUsable where job.tried == 0:
            stall(key, now, &effects)
        case .exhausted where job.tried == 0 && !job.mayDowngrade && queue[job.message].gainsByDowngrade(job):
            queue.jobs[key].mayDowngrade = true
            queue.jobs[key].lacking = 0
            place(key, now, &effects)
        case .exhausted where job.tried == 0 && job.lacking != 0:
            refuseForLack(key, now, &effects)
        case .exhausted where job.tried == 0:
            // The configuration has no way for it, which may change before its lifetime ends.
            let reply = Reply(451, 4, 4, 4, "No upstream on its route can accept this message")
            postpone(key, until: now.instant + Node.withoutWay, reply, now, &effects)
        case .noneTrusted(let probe) where job.tried == 0:
            let text =
                "\(router.providers.name(job.provider)) refuses, or recently "
                + "refused, every upstream on this message's route"
            postpone(key, until: probe, Reply(451, 4, 7, 1, text), now, &effects)
        case .noneFree(let free) where job.tried == 0:
            postpone(
                key, until: free, Reply(451, 4, 4, 5, "Every upstream on this message's route has reached its limits"),
                now,
                &effects)
        case .noneTrusted, .noneFree, .noneUsable, .exhausted:
            let reply = job.refusal ?? Reply(451, 4, 4, 4, "No upstream on its route can accept this message")
            end(key, with: job.recipients.map { ($0, .deferred(reply)) }, now, &effects)
        }
    }

    /// There is a way for it, but not now: its try is no try, and begins anew then. What waits like it does not all come at
    /// once. One whose lifetime is over is given up instead.
    private mutating func postpone(
        _ key: JobKey, until time: Instant, _ reply: Reply, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        let message = queue.jobs[key].message
        let recipients = queue.jobs[key].recipients
        let lifetime = router.lifetime(route: queue.jobs[key].route)
        if waits.lifetimes.isOver(queue[message], route: lifetime, begun: queue.jobs[key].begun, now) {
            return end(key, with: recipients.map { ($0, .expired(reply)) }, now, &effects)
        }
        if waits.lifetimes.isWarningDue(queue[message], now) {
            return end(key, with: recipients.map { ($0, .stillWaiting(reply)) }, now, &effects)
        }
        let isNullSender = queue[message].reversePath == nil
        let ways = router.mask(route: queue.jobs[key].route, isNullSender: isNullSender)
        // Without any, whichever comes.
        awaitUpstreams(message, ways == 0 ? .max : ways, isAccess: false, now)
        if egress.faulty != 0 { noteWaiting(message, onRoute: queue.jobs[key].route) }
        let again = max(time, now.instant) + .seconds(1) + .minutes(1) * random.fraction()
        for recipient in recipients {
            queue[message].recipients[Int(recipient)].tries -= 1
            queue[message].recipients[Int(recipient)].state = .waiting(until: again)
            queue[message].recipients[Int(recipient)].lastReply = reply.description
        }
        endJob(key, now, &effects)
    }

    private mutating func choose(for key: JobKey, excluding others: Router.Mask, isNullSender: Bool, _ now: Now)
        -> Router.Choice
    {
        var idle: Router.Mask = 0
        for lane in outbound.lanes.indices {
            router.ready[lane] = outbound.lanes[lane].countLine()
            if outbound.lanes[lane].idle.isEmpty || outbound.lanes[lane].domains != nil { continue }
            idle |= 1 << Router.Mask(lane)
        }
        let (route, provider, excluded) = (
            queue.jobs[key].route, queue.jobs[key].provider, queue.jobs[key].tried | queue.jobs[key].lacking | others
        )
        if let lane = queue.jobs[key].greylisting?.lane {
            let choice = router.choose(
                route: route, provider: provider, excluding: excluded | ~(1 << Router.Mask(lane)),
                isNullSender: isNullSender, random: &random, at: now.instant)
            if choice == .upstream(lane) || choice == .probe(lane) { return choice }
        }
        let doubted = doubted(for: key, now)
        if doubted != 0 {
            let choice = router.choose(
                route: route, provider: provider, excluding: excluded | doubted, isNullSender: isNullSender, idle: idle,
                random: &random, at: now.instant)
            // No fallback tier for it.
            if case .upstream(let lane) = choice, router.peers(of: lane, route: route) & doubted != 0 { return choice }
        }
        let choice = router.choose(
            route: route, provider: provider, excluding: excluded, isNullSender: isNullSender, idle: idle,
            random: &random, at: now.instant)
        switch choice {
        case .noneTrusted where queue.jobs[key].tried == 0: break
        case .noneFree where queue.jobs[key].tried == 0 && router.limits.hasPaces: break
        default: return choice
        }
        // Others were refused there. That may have been for their own sake.
        let message = queue.jobs[key].message
        let place = place(of: message, queue.jobs[key].recipients[0], provider)
        if outbound.refusedSenders.contains(queue[message].senderKey, at: place, now.instant) { return choice }
        return router.choose(
            route: route, provider: provider, excluding: excluded, isNullSender: isNullSender, idle: idle,
            heedsOthers: false, random: &random, at: now.instant)
    }

    /// Removes one job from wherever it waits; false when a connection has it.
    mutating func withdraw(_ key: JobKey) -> Bool {
        switch queue.jobs[key].place {
        case .ready(let lane):
            let standing = queue.jobs[key].standing
            outbound.lanes[lane].remove(key, at: standing)
            leaveLine(key, lane)
            // Those behind it in its domain's line may have had theirs.
            if case .domain(let line, _, _, _) = standing { renewTurn(at: line, lane) }
        case .unplaced: break
        case .running, .settling: return false
        }
        return true
    }

    /// The wait after so many tries on a route, with a tenth of jitter either way.
    mutating func retryWait(tries: UInt32, route: Int?) -> Duration {
        let steps = route.flatMap { router.retry(route: $0) } ?? configuration.retry
        let step = steps.isEmpty ? .minutes(5) : steps[min(max(Int(tries), 1), steps.count) - 1]
        return step * (0.9 + 0.2 * random.fraction())
    }
}
