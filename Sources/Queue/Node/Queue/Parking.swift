internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Backs off from domains that defer, and parks their mail so that it does not delay other mail (`DestinationBackOffs`).
extension Node {
    /// Parks the due recipients whose destinations are backed off, and leaves the others in `due`.
    mutating func park(_ due: inout [Int], of key: MessageKey) {
        var left: [Int] = []
        let sender = queue[key].senderKey
        for position in due {
            let address = queue[key].recipients[position].address
            // Park only mail of senders that this domain has deferred, because the cause may be specific to a sender.
            guard let destination = waits.destinations.backedOffDestination(address),
                router.monitor.refusedSenders.contains(
                    sender, at: .deferral(domain: address.domainHash, isRepeated: true), now.instant),
                !isRecentAndUntried(position, of: key)
                    || !waits.destinations.admitUntriedMessage(to: destination, at: now.instant)
            else {
                left.append(position)
                continue
            }
            waits.destinations.park(position, of: &queue[key], key, at: destination, now.instant)
            if egress.faulty != 0 { egress.recordParked(key, for: address, queue, router) }
        }
        due = left
    }

    private func isRecentAndUntried(_ position: Int, of key: MessageKey) -> Bool {
        queue[key].recipients[position].tries == 0
            && now.wall - queue[key].earliestSendTime < router.settings.targetDelay
    }

    /// Parks the recipients of an unstarted job whose destinations are backed off. Returns true if that was all of them; the caller
    /// must then remove the job.
    mutating func parkBackedOffRecipients(of key: JobKey) -> Bool {
        let job = jobs.job(key)
        guard job.backedOffDestination == nil, !job.hasHadTransaction else { return false }
        var due = job.recipients.map { Int($0) }
        park(&due, of: job.message)
        guard due.count < job.recipients.count else { return false }
        let left = Set(due)
        for recipient in job.recipients where !left.contains(Int(recipient)) {
            queue[job.message].uncountTry(of: Int(recipient))
        }
        if !due.isEmpty { jobs.restrict(key, to: due.map { UInt32($0) }) }
        return due.isEmpty
    }

    /// Records for each recipient domain of a transaction whether it responded normally or, if `mayBlame`, deferred.
    mutating func recordDomainResults(
        _ assignment: LaneConnection.AssignedTransaction, _ results: [SMTP.RecipientResult], at lane: UpstreamID,
        mayBlame: Bool
    ) {
        // Fast path: everything was delivered, and no domain is being tracked.
        if waits.destinations.isEmpty, results.allSatisfy({ if case .delivered = $0.outcome { true } else { false } }) {
            return
        }
        let (provider, message) = (jobs.job(assignment.job).provider, jobs.message(of: assignment.job))
        let isDirect = outbound[lane].isDirect
        let deferrals = zip(assignment.recipients, results).map { recipient, result in
            let isPaced =
                !outbound[lane].throttling.isOnly(queue[message].recipients[Int(recipient)].address)
                && (provider != .other || outbound[lane].throttling.isAccount || result.reply?.namesAccountRate == true)
            return DomainResults.deferral(in: result, isDirect: isDirect, isPaced: isPaced) {
                router.classify($0, at: result.stage, provider, message, recipient, queue, configuration)
            }
        }
        if waits.destinations.isEmpty, deferrals.allSatisfy({ $0 == nil }) { return }
        var found = DomainResults()
        for (recipient, (result, deferral)) in zip(assignment.recipients, zip(results, deferrals)) {
            let address = queue[message].recipients.read(Int(recipient)) { $0.address }
            found.add(result, for: address, deferral: mayBlame ? deferral : nil)
        }
        for (address, deferral, isAtMailbox) in found.domains {
            recordDomainResult(address, deferral: deferral, at: lane, isAtMailbox: isAtMailbox, assignment.job)
        }
    }

    /// Records a job's result for one domain. A nil `deferral` means that the domain works.
    mutating func recordDomainResult(
        _ address: Address, deferral: Reply?, at lane: UpstreamID, isAtMailbox: Bool = false, _ key: JobKey
    ) {
        let job = jobs.job(key)
        let isProbe =
            job.backedOffDestination != nil
            && waits.destinations.trackedDestination(address) == job.backedOffDestination
        if isProbe { jobs.record(.destinationResult, for: key) }
        let sender = queue[job.message].senderKey
        guard let deferral else {
            // After a site's own throttling, this sender's mail too returns in steps.
            if let known = waits.destinations.trackedDestination(address),
                waits.destinations.all[known].lastSource?.kind != .throttlingSite
            {
                router.monitor.forgetDeferrals(of: sender, by: address.domainHash)
            }
            return waits.destinations.recordSuccess(address, at: now.instant)
        }
        let source = source(of: deferral, at: lane, for: job)
        router.monitor.recordDeferral(
            of: sender, by: address.domainHash, isConclusive: source.kind == .throttlingSite, at: now.instant)
        waits.destinations.recordDeferral(
            address, deferral, from: source,
            isRetry: queue[job.message].recipients[Int(job.recipients[0])].hasEarlierTry, isAtMailbox: isAtMailbox,
            isProbe: isProbe,
            longest: configuration.retry.max() ?? .minutes(5),
            spread: random.fraction(), at: now.instant)
        if isProbe, let destination = job.backedOffDestination {
            waits.destinations.add(
                FailedProbe(destination: destination, reply: deferral, begun: job.tryStartedAt))
        }
    }

    private func source(of deferral: Reply, at lane: UpstreamID, for job: Job) -> DestinationBackOffs.DeferralSource {
        guard outbound[lane].isDirect else { return .init(upstream: lane, kind: .relayHost) }
        let cause = router.classify(
            deferral, at: nil, job.provider, job.message, job.recipients[0], queue, configuration
        )
        .attribution
        return .init(upstream: lane, kind: cause.isThrottling || cause == .upstream ? .throttlingSite : .site)
    }
}
