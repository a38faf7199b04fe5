internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Backs off from domains that defer, and parks their mail so that it does not delay other mail (`Destinations`).
extension Node {
    /// The most parked messages that one turn processes. The rest wait for the next turn.
    private static let parkedPerTurn = 1000

    // MARK: Parking

    /// Parks the due recipients whose destinations are backed off, and leaves the others in `due`.
    mutating func park(_ due: inout [Int], of key: MessageKey) {
        var left: [Int] = []
        let sender = queue[key].senderKey
        for position in due {
            let address = queue[key].recipients[position].address
            // Park only mail of senders that this domain has deferred, because the cause may be specific to a sender.
            guard let destination = waits.destinations.limited(address),
                router.monitor.refusedSenders.contains(sender, at: .domain(address.destinationKey), now.instant),
                !isNew(position, of: key) || !waits.destinations.admitNew(to: destination, at: now.instant)
            else {
                left.append(position)
                continue
            }
            waits.destinations.park(position, of: &queue[key], key, at: destination, now.instant)
            if egress.faulty != 0 { noteParked(key, for: address) }
        }
        due = left
    }

    private func isNew(_ position: Int, of key: MessageKey) -> Bool {
        queue[key].recipients[position].tries == 0 && now.wall - queue[key].start < router.settings.targetDelay
    }

    /// Parks the recipients of an unstarted job whose destinations are backed off. Returns true if that ended the job.
    mutating func parkLimited(of key: JobKey) -> Bool {
        guard queue.jobs[key].countedBy == nil, !queue.jobs[key].hasBegun else { return false }
        let message = queue.jobs[key].message
        var due = queue.jobs[key].recipients.map { Int($0) }
        let before = due.count
        park(&due, of: message)
        guard due.count < before else { return false }
        let left = Set(due)
        for recipient in queue.jobs[key].recipients where !left.contains(Int(recipient)) {
            queue[message].recipients[Int(recipient)].tries -= 1
        }
        if !due.isEmpty {
            queue.jobs[key].recipients = due.map { UInt32($0) }
            return false
        }
        removeJob(key)
        queue[message].jobs -= 1
        return true
    }

    // MARK: Unparking

    /// Removes a job and frees its place in its destination's window. Every job must end here.
    mutating func removeJob(_ key: JobKey) {
        guard let job = queue.jobs.remove(key), let destination = job.countedBy else { return }
        waits.destinations.ended(destination, hadEvidence: job.hasEvidence, at: now.instant)
    }

    // MARK: Results

    /// Records for each recipient domain of a transaction whether it responded normally or, if `mayBlame`, deferred.
    mutating func recordDomainResults(
        _ handed: LaneConnection.Handed, _ results: [SMTP.RecipientResult], isDirect: Bool, mayBlame: Bool
    ) {
        // Fast path: everything was delivered, and no domain is being tracked.
        if waits.destinations.isEmpty, results.allSatisfy({ if case .delivered = $0.outcome { true } else { false } }) {
            return
        }
        let provider = queue.jobs[handed.job].provider
        let message = queue.jobs[handed.job].message
        let deferrals = zip(handed.recipients, results).map { recipient, result in
            DomainResults.deferral(in: result, provider, isDirect: isDirect) {
                classify($0, at: result.stage, provider, message, recipient)
            }
        }
        if waits.destinations.isEmpty, deferrals.allSatisfy({ $0 == nil }) { return }
        var found = DomainResults()
        for (recipient, (result, deferral)) in zip(handed.recipients, zip(results, deferrals)) {
            let address = queue[message].recipients.read(Int(recipient)) { $0.address }
            found.add(result, for: address, deferral: mayBlame ? deferral : nil)
        }
        for (address, deferral) in found.domains {
            recordDomainResult(address, deferral: deferral, isRelayed: !isDirect, handed.job)
        }
    }

    /// Records a job's result for one domain. A nil `deferral` means that the domain works.
    mutating func recordDomainResult(_ address: Address, deferral: Reply?, isRelayed: Bool = false, _ job: JobKey) {
        let isProbe = queue.jobs[job].countedBy != nil && waits.destinations.known(address) == queue.jobs[job].countedBy
        if isProbe { queue.jobs[job].hasEvidence = true }
        guard let deferral else { return waits.destinations.succeeded(address, at: now.instant) }
        router.monitor.recordRefusal(
            of: queue[queue.jobs[job].message].senderKey, at: .domain(address.destinationKey), now.instant)
        waits.destinations.failed(
            address, deferral, isRelayed: isRelayed, isProbe: isProbe,
            longest: configuration.retry.max() ?? .minutes(5),
            spread: random.fraction(), at: now.instant)
        if isProbe, let destination = queue.jobs[job].countedBy {
            waits.destinations.add(
                FailedProbe(destination: destination, reply: deferral, begun: queue.jobs[job].begun))
        }
    }

    // MARK: Releasing and expiring

    /// Applies failed probes to the parked messages, and starts those that may be tried now.
    mutating func attendDestinations() {
        guard state == .serving else { return }
        var turns = Node.parkedPerTurn
        while let probe = waits.destinations.failedProbes.first, turns > 0 {
            turns -= 1
            if !giveUpOldest(probe, budget: &turns) { waits.destinations.removeFirstFailedProbe() }
        }
        while turns > 0, let parked = waits.destinations.release(at: now.instant) {
            let key = parked.message
            turns -= 1 + searchCost(of: key)
            var due = waits.destinations.wakeReleased(of: &queue[key], at: now.instant)
            let isActive = isActive(queue[key].journal)
            // Rules may hold or fail some of the released recipients.
            if isActive { applyRules(to: key) }
            due.removeAll { queue[key].recipients[$0].state != .waiting(until: now.instant) }
            if isActive, router.hasWindows {
                waitForOpening(&due, of: key)
                queue.schedule(key)
            }
            // If the try must wait for a suppression lookup, it resumes with these recipients forced, so they are not parked again.
            guard isActive, !due.isEmpty, !awaitsLookup(key, forcing: due) else {
                waits.destinations.ended(parked.destination, hadEvidence: true, at: now.instant)
                continue
            }
            makeJobs(of: due, key, releasedBy: parked.destination)
        }
    }

    /// Finding the recipients of a parked entry visits all recipients of its message, so large messages use more budget.
    private func searchCost(of key: MessageKey) -> Int { queue[key].recipients.count / 10 }

    /// Counts a failed probe as a try of the parked messages: expires the oldest one if its lifetime has ended, or sends its delay
    /// warning if one is due. Returns false if no message needs either.
    private mutating func giveUpOldest(_ probe: FailedProbe, budget: inout Int) -> Bool {
        for waiting in Destinations.Waiting.allCases {
            guard let entry = waits.destinations.oldest(waiting, of: probe.destination) else { continue }
            let key = waits.destinations.parked[entry].message
            budget -= searchCost(of: key)
            guard isActive(queue[key].journal) else {
                waits.unpark(key, in: &queue, now)
                return true
            }
            if probe.isOfUpstream, hasUsableUpstream(key, entry) { continue }
            let isOver = waits.lifetimes.isOver(
                queue[key], route: lifetimeOfRoute(key, entry), begun: probe.begun, clock, now)
            guard isOver || waits.lifetimes.isWarningDue(queue[key], clock, now) else { continue }
            for job in claimJobs(of: waits.takeParked(entry, of: key, in: &queue, now), key, begun: probe.begun) {
                // This job only reports the expiry or warning, so it is not a probe. After a warning the mail is parked again.
                uncount(job)
                let verdict = isOver ? Verdict.expired(probe.reply) : .stillWaiting(probe.reply)
                end(job, with: queue.jobs[job].recipients.map { ($0, verdict) })
            }
            return true
        }
        return false
    }

    /// Stops counting a job against its destination's window, because its result says nothing about the destination.
    mutating func uncount(_ job: JobKey) {
        if let destination = queue.jobs[job].countedBy.take() {
            waits.destinations.ended(destination, hadEvidence: true, at: now.instant)
        }
    }

    /// The lifetime configured on the route of the entry's first recipient, if any.
    private func lifetimeOfRoute(_ key: MessageKey, _ entry: ParkedKey) -> Duration? {
        for recipient in queue[key].recipients where recipient.state == .parked(entry) {
            let route = router.route(
                sender: queue[key].reversePath, recipient: recipient.address, marks: queue[key].marks)
            return router.lifetime(route: route)
        }
        return nil
    }

    private func hasUsableUpstream(_ key: MessageKey, _ entry: ParkedKey) -> Bool {
        let sender = queue[key].reversePath
        return queue[key].recipients.contains {
            guard $0.state == .parked(entry) else { return false }
            let route = router.route(sender: sender, recipient: $0.address, marks: queue[key].marks)
            let upstreams = router.mask(route: route, isNullSender: sender == nil)
            return outbound.lanes.indices.contains {
                upstreams & (1 << Router.Mask($0)) != 0 && router.monitor.health[$0].isUsable
            }
        }
    }
}
