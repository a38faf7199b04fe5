internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Destinations that defer are tried less, and what waits for them stands in nobody's way (`Destinations`).
extension Node {
    /// What one turn does for parked messages at most; the rest is for the next.
    private static let parkedPerTurn = 1000

    // MARK: Parking

    /// Parks those of the due recipients whose destination is backed off; leaves the others.
    mutating func park(_ due: inout [Int], of key: MessageKey, _ now: Now) {
        var left: [Int] = []
        let sender = queue[key].senderKey
        var last: (destination: DestinationKey, entry: ParkedKey)?
        for position in due {
            let address = queue[key].recipients[position].address
            // What others were refused there may have been for their own sake.
            guard let destination = waits.destinations.limited(address),
                outbound.refusedSenders.contains(sender, at: .domain(address.destinationKey), now.instant)
            else {
                left.append(position)
                continue
            }
            // A message waits once for a destination, with all its recipients there.
            let entry =
                last?.destination == destination
                ? last?.entry : queue[key].parkedEntry { waits.destinations.parked[$0].destination == destination }
            let parked =
                entry
                ?? waits.destinations.park(
                    key, for: queue[key].fairKey(to: 0), accepted: queue[key].accepted,
                    hasSender: queue[key].reversePath != nil, isWarned: queue[key].hasWarned, at: destination,
                    now.instant)
            queue[key].recipients[position].state = .parked(parked)
            last = (destination, parked)
            if egress.faulty != 0 { noteParked(key, for: address) }
        }
        due = left
    }

    /// Takes those out of a job that has not begun whose destination is backed off; true when nobody is left in it.
    mutating func parkLimited(of key: JobKey, _ now: Now) -> Bool {
        guard queue.jobs[key].countedBy == nil, !queue.jobs[key].hasBegun else { return false }
        let message = queue.jobs[key].message
        var due = queue.jobs[key].recipients.map { Int($0) }
        let before = due.count
        park(&due, of: message, now)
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

    // MARK: Leaving

    /// Whoever of the message waits for a destination or an upstream is just due again.
    mutating func unpark(_ key: MessageKey, _ now: Now) {
        endStall(of: key, now)
        if waits.destinations.parkedCount == 0 { return }
        for position in queue[key].recipients.indices { leaveParked(position, of: key, now) }
    }

    mutating func leaveParked(_ position: Int, of key: MessageKey, _ now: Now) {
        if queue[key].recipients[position].state == .stalled { endStall(of: key, now) }
        guard case .parked(let entry) = queue[key].recipients[position].state else { return }
        queue[key].recipients[position].state = .waiting(until: now.instant)
        if !queue[key].recipients.contains(where: { $0.state == .parked(entry) }) { waits.destinations.unpark(entry) }
    }

    /// Everything that `entry` stood for: due, and no more parked.
    private mutating func takeParked(_ entry: ParkedKey, of key: MessageKey, _ now: Now) -> [Int] {
        let taken = queue[key].recipients.indices.filter { queue[key].recipients[$0].state == .parked(entry) }
        for position in taken { queue[key].recipients[position].state = .waiting(until: now.instant) }
        waits.destinations.unpark(entry)
        return taken
    }

    /// The end of a job, wherever it comes from.
    mutating func removeJob(_ key: JobKey) {
        guard let job = queue.jobs.remove(key), let destination = job.countedBy else { return }
        waits.destinations.ended(destination, hadEvidence: job.hasEvidence, at: present.instant)
    }

    // MARK: Hearing

    /// What a transaction says of each domain in it: that it is there, or that it defers.
    mutating func hearDestinations(
        _ handed: LaneConnection.Handed, _ results: [SMTP.RecipientResult], isDirect: Bool, _ now: Now
    ) {
        // Most of the time all is well, and nothing is known of any domain.
        if waits.destinations.isEmpty, results.allSatisfy({ if case .delivered = $0.outcome { true } else { false } }) {
            return
        }
        let provider = queue.jobs[handed.job].provider
        let message = queue.jobs[handed.job].message
        let deferrals = zip(handed.recipients, results).map { recipient, result in
            (isDirect ? result.directDeferral : nil)
                ?? deferral(in: result, provider, message, recipient, isDirect: isDirect)
        }
        if waits.destinations.isEmpty, deferrals.allSatisfy({ $0 == nil }) { return }
        var heard: [(name: UInt64, recipient: Int, isGood: Bool, deferral: Reply?)] = []
        for (recipient, (result, deferral)) in zip(handed.recipients, zip(results, deferrals)) {
            let isGood = result.isHeardOf
            guard isGood || deferral != nil else { continue }
            let name = queue[message].recipients[Int(recipient)].address.destinationKey
            if let known = heard.firstIndex(where: { $0.name == name }) {
                if isGood { heard[known].isGood = true }
                if heard[known].deferral == nil { heard[known].deferral = deferral }
            } else {
                heard.append((name, Int(recipient), isGood, deferral))
            }
        }
        for domain in heard {
            let address = queue[message].recipients[domain.recipient].address
            hearDestination(address, deferral: domain.isGood ? nil : domain.deferral, handed.job, now)
        }
    }

    /// What one job's end says of a domain in it; without a deferral, that it is there.
    mutating func hearDestination(_ address: Address, deferral: Reply?, _ job: JobKey, _ now: Now) {
        let isProbe = queue.jobs[job].countedBy != nil && waits.destinations.known(address) == queue.jobs[job].countedBy
        if isProbe { queue.jobs[job].hasEvidence = true }
        guard let deferral else { return waits.destinations.succeeded(address, at: now.instant) }
        outbound.refusedSenders.add(
            queue[queue.jobs[job].message].senderKey, at: .domain(address.destinationKey), now.instant)
        waits.destinations.failed(
            address, deferral, isProbe: isProbe, longest: configuration.retry.max() ?? .minutes(5),
            spread: random.fraction(), at: now.instant)
        if isProbe, let destination = queue.jobs[job].countedBy {
            waits.destinations.failedProbes.append(
                FailedProbe(destination: destination, reply: deferral, begun: queue.jobs[job].begun))
        }
    }

    // MARK: Attending

    /// What is parked and may go goes; what a failed probe speaks of is given up or warned of.
    mutating func attendDestinations(_ now: Now, _ effects: inout [NodeEffect]) {
        guard state == .serving else { return }
        var turns = Node.parkedPerTurn
        while let probe = waits.destinations.failedProbes.first, turns > 0 {
            turns -= 1
            if !giveUpOldest(probe, now, &effects) { waits.destinations.failedProbes.removeFirst() }
        }
        while turns > 0, let parked = waits.destinations.release(at: now.instant) {
            turns -= 1
            let key = parked.message
            var due = queue[key].recipients.indices.filter {
                guard case .parked(let entry) = queue[key].recipients[$0].state else { return false }
                return !waits.destinations.parked.contains(entry)
            }
            for position in due { queue[key].recipients[position].state = .waiting(until: now.instant) }
            let isActive = isActive(queue[key].journal)
            // What a rule keeps back is held by now, or has failed.
            if isActive { applyRules(to: key, now, &effects) }
            due.removeAll { queue[key].recipients[$0].state != .waiting(until: now.instant) }
            if isActive, router.hasWindows {
                waitForOpening(&due, of: key, now)
                queue.schedule(key)
            }
            // After a lookup they are forced, because they would otherwise be parked again.
            guard isActive, !due.isEmpty, !awaitsLookup(key, forcing: due, &effects) else {
                waits.destinations.ended(parked.destination, hadEvidence: true, at: now.instant)
                continue
            }
            makeJobs(of: due, key, releasedBy: parked.destination, now, &effects)
        }
    }

    /// A failed probe is a try of everything that waited with it: gives up the next message whose lifetime was over when it
    /// began, or warns its sender. False when there is none.
    private mutating func giveUpOldest(_ probe: FailedProbe, _ now: Now, _ effects: inout [NodeEffect]) -> Bool {
        for waiting in Destinations.Waiting.allCases {
            guard let entry = waits.destinations.oldest(waiting, of: probe.destination) else { continue }
            let key = waits.destinations.parked[entry].message
            guard isActive(queue[key].journal) else {
                unpark(key, now)
                return true
            }
            if probe.isOfUpstream, hasWay(key, entry) { continue }
            let isOver = waits.lifetimes.isOver(
                queue[key], route: lifetimeOfRoute(key, entry), begun: probe.begun, now)
            guard isOver || waits.lifetimes.isWarningDue(queue[key], now) else { continue }
            for job in claimJobs(of: takeParked(entry, of: key, now), key, begun: probe.begun, now) {
                // It waits on unless it is given up: without a count of its own it is parked again.
                uncount(job)
                let verdict = isOver ? Verdict.expired(probe.reply) : .stillWaiting(probe.reply)
                end(job, with: queue.jobs[job].recipients.map { ($0, verdict) }, now, &effects)
            }
            return true
        }
        return false
    }

    /// What becomes of the job says nothing of the destination that let it go.
    mutating func uncount(_ job: JobKey) {
        if let destination = queue.jobs[job].countedBy.take() {
            waits.destinations.ended(destination, hadEvidence: true, at: present.instant)
        }
    }

    /// An upstream was tried once more in vain: what is parked and has no other way counts as tried too.
    mutating func reviewParked(after lane: Int, _ now: Now, _ effects: inout [NodeEffect]) {
        let reason = router.health[lane].lastFailure ?? "unreachable"
        let reply = Reply(
            451, 4, 4, 1, "No upstream could be reached: \(outbound.lanes[lane].upstream.name): \(reason)")
        for destination in waits.destinations.waitedFor {
            waits.destinations.failedProbes.append(
                FailedProbe(destination: destination, reply: reply, begun: now.wall, isOfUpstream: true))
        }
    }

    /// The deferral that speaks of the recipient's domain, if it is one: it can't be reached, or has trouble. A small one
    /// that wants less is asked less as well; a large provider's pace is a limit of its own.
    private func deferral(
        in result: SMTP.RecipientResult, _ provider: ProviderID, _ message: MessageKey, _ recipient: UInt32,
        isDirect: Bool
    ) -> Reply? {
        guard case .deferred(let reply) = result.outcome,
            result.stage == .rcpt || result.stage == .data || result.stage == .finalDot
        else { return nil }
        switch classify(reply, at: result.stage, provider, message, recipient).against {
        case .destination, .domain: return reply
        case .pace: return provider == .other ? reply : nil
        case .concurrency: return isDirect && provider == .other ? reply : nil
        case .nothing: return speaksOfDestination(reply, at: result.stage) ? reply : nil
        default: return nil
        }
    }

    /// What the route of the first recipient that is parked there says of its lifetime.
    private func lifetimeOfRoute(_ key: MessageKey, _ entry: ParkedKey) -> Duration? {
        for recipient in queue[key].recipients where recipient.state == .parked(entry) {
            let route = router.route(
                sender: queue[key].reversePath, recipient: recipient.address, marks: queue[key].marks)
            return router.lifetime(route: route)
        }
        return nil
    }

    /// Whether some upstream could take it now.
    private func hasWay(_ key: MessageKey, _ entry: ParkedKey) -> Bool {
        let sender = queue[key].reversePath
        return queue[key].recipients.contains {
            guard $0.state == .parked(entry) else { return false }
            let route = router.route(sender: sender, recipient: $0.address, marks: queue[key].marks)
            let ways = router.mask(route: route, isNullSender: sender == nil)
            return outbound.lanes.indices.contains { ways & (1 << Router.Mask($0)) != 0 && router.health[$0].isUsable }
        }
    }
}

extension SMTP.RecipientResult {
    /// Without an upstream in between, a host that breaks off or does not answer is the domain's.
    fileprivate var directDeferral: Reply? {
        switch outcome {
        case .notSent(.tooManyRecipients, _), .notSent(.notPermitted, _), .notSent(.undecided, _): nil
        case .notSent(let reason, let reply): reply ?? Reply(451, 4, 4, 2, reason.description)
        case .deferred(let reply) where stage == .mail: reply
        case .delivered, .deferred, .failed, .unanswered: nil
        }
    }

    /// The domain was reached: it took the message, or said something of this recipient or message alone.
    fileprivate var isHeardOf: Bool {
        switch outcome {
        case .delivered: true
        case .failed(let reply): !reply.speaksOfUpstream(at: stage)
        case .deferred, .notSent, .unanswered: false
        }
    }
}

/// Whether a 4xx of which nothing else is known is the recipient's domain's own, by its codes.
func speaksOfDestination(_ reply: Reply, at stage: Stage) -> Bool {
    guard reply.isTransient, stage == .rcpt || stage == .data || stage == .finalDot else { return false }
    // RFC 3463 §3: 3 mail system, 4 network and routing, 7.28 a rate.
    if let enhanced = reply.enhanced {
        switch (enhanced.subject, enhanced.detail) {
        case (4, _), (7, 28): return true
        case (3, let detail): return detail != 1
        default: return false
        }
    }
    return reply.code == 421 || reply.code == 450 || reply.code == 451
}
