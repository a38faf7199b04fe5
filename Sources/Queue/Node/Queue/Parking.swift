internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Backs off from domains that defer, and parks their mail so that it does not delay other mail (`DestinationBackOffs`).
extension WaitingMail {
    /// Parks the due recipients whose destinations are backed off, and leaves the others in `due`.
    mutating func park(
        _ due: inout [Int], of key: MessageKey, _ queue: inout MessageQueue, _ router: Router,
        _ egress: inout EgressFailover,
        _ now: Now
    ) {
        var left: [Int] = []
        let sender = queue[key].senderKey
        for position in due {
            let address = queue[key].recipients[position].address
            // Park only mail of senders that this domain has deferred, because the cause may be specific to a sender.
            guard let destination = destinations.backedOffDestination(address),
                router.monitor.refusedSenders.contains(sender, at: .domain(address.domainHash), now.instant),
                !isRecentAndUntried(position, of: key, queue, router, now)
                    || !destinations.admitUntriedMessage(to: destination, at: now.instant)
            else {
                left.append(position)
                continue
            }
            destinations.park(position, of: &queue[key], key, at: destination, now.instant)
            if egress.faulty != 0 { egress.recordParked(key, for: address, queue, router) }
        }
        due = left
    }

    private func isRecentAndUntried(
        _ position: Int, of key: MessageKey, _ queue: borrowing MessageQueue, _ router: Router, _ now: Now
    ) -> Bool {
        queue[key].recipients[position].tries == 0
            && now.wall - queue[key].earliestSendTime < router.settings.targetDelay
    }

    /// Parks the recipients of an unstarted job whose destinations are backed off. Returns true if that ended the job.
    mutating func parkBackedOffRecipients(
        of key: JobKey, _ queue: inout MessageQueue, _ router: Router, _ egress: inout EgressFailover, _ now: Now
    ) -> Bool {
        guard queue.jobs[key].backedOffDestination == nil, !queue.jobs[key].hasHadTransaction else { return false }
        let message = queue.jobs[key].message
        var due = queue.jobs[key].recipients.map { Int($0) }
        let before = due.count
        park(&due, of: message, &queue, router, &egress, now)
        guard due.count < before else { return false }
        let left = Set(due)
        for recipient in queue.jobs[key].recipients where !left.contains(Int(recipient)) {
            queue[message].uncountTry(of: Int(recipient))
        }
        if !due.isEmpty {
            queue.jobs[key].restrict(to: due.map { UInt32($0) })
            return false
        }
        removeJob(key, &queue, now)
        return true
    }

    /// Records for each recipient domain of a transaction whether it responded normally or, if `mayBlame`, deferred.
    mutating func recordDomainResults(
        _ assignment: LaneConnection.AssignedTransaction, _ results: [SMTP.RecipientResult], isDirect: Bool,
        mayBlame: Bool,
        _ queue: inout MessageQueue, _ router: inout Router, _ configuration: NodeConfiguration,
        _ random: inout SeededRandom, _ now: Now
    ) {
        // Fast path: everything was delivered, and no domain is being tracked.
        if destinations.isEmpty, results.allSatisfy({ if case .delivered = $0.outcome { true } else { false } }) {
            return
        }
        let provider = queue.jobs[assignment.job].provider
        let message = queue.jobs[assignment.job].message
        let deferrals = zip(assignment.recipients, results).map { recipient, result in
            DomainResults.deferral(in: result, provider, isDirect: isDirect) {
                router.classify($0, at: result.stage, provider, message, recipient, queue, configuration)
            }
        }
        if destinations.isEmpty, deferrals.allSatisfy({ $0 == nil }) { return }
        var found = DomainResults()
        for (recipient, (result, deferral)) in zip(assignment.recipients, zip(results, deferrals)) {
            let address = queue[message].recipients.read(Int(recipient)) { $0.address }
            found.add(result, for: address, deferral: mayBlame ? deferral : nil)
        }
        for (address, deferral) in found.domains {
            recordDomainResult(
                address, deferral: deferral, isRelayed: !isDirect, assignment.job, &queue, &router, configuration,
                &random,
                now)
        }
    }

    /// Records a job's result for one domain. A nil `deferral` means that the domain works.
    mutating func recordDomainResult(
        _ address: Address, deferral: Reply?, isRelayed: Bool = false, _ job: JobKey, _ queue: inout MessageQueue,
        _ router: inout Router, _ configuration: NodeConfiguration, _ random: inout SeededRandom, _ now: Now
    ) {
        let isProbe =
            queue.jobs[job].backedOffDestination != nil
            && destinations.trackedDestination(address) == queue.jobs[job].backedOffDestination
        if isProbe { queue.jobs[job].recordDestinationResult() }
        guard let deferral else { return destinations.recordSuccess(address, at: now.instant) }
        router.monitor.recordRefusal(
            of: queue[queue.jobs[job].message].senderKey, at: .domain(address.domainHash), now.instant)
        destinations.recordDeferral(
            address, deferral, isRelayed: isRelayed, isProbe: isProbe,
            longest: configuration.retry.max() ?? .minutes(5),
            spread: random.fraction(), at: now.instant)
        if isProbe, let destination = queue.jobs[job].backedOffDestination {
            destinations.add(
                FailedProbe(destination: destination, reply: deferral, begun: queue.jobs[job].tryStartedAt))
        }
    }
}
