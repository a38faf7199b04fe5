internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Keeps delivered messages in the index and in their journals, and discards them in time.
extension Node {
    private static let discardsPerTurn = 1000
    /// How long after its retry period a provider may take to report the failure.
    private static let failureReportGracePeriod = Duration.hours(2)

    /// The number of messages that wait for delivery.
    var queuedCount: Int { queue.count - kept.finishedButKeptCount }

    /// Marks delivered recipients as kept, if their upstream reports delivery results and another upstream could resend them.
    mutating func keepDelivered(_ outcome: inout OutcomeRecord, of key: MessageKey) {
        // A bounce is not kept, because erasure could not find the addresses that it quotes.
        guard configuration.keep.duration != nil, queue[key].reversePath != nil, outcome.attempt > 0,
            let lane = router.index(of: outcome.upstream), router.upstreams[lane].reportsDeliveryStatus
        else { return }
        // No report will say which recipient of this transaction it concerns.
        if router.monitor.upstreamsMailingWholeHeader.has(upstream: lane),
            outcome.results.count(where: { $0.status == .delivered }) > 1
        {
            return
        }
        for index in outcome.results.indices where outcome.results[index].status == .delivered {
            let position = Int(outcome.results[index].recipientIndex)
            queue[key].recordDelivery(of: position, by: outcome.upstream)
            // A former owner's late outcome can deliver a recipient that has been cancelled since.
            guard !queue[key].recipients[position].holds.contains(.cancelled),
                router.hasOtherUpstream(for: position, of: key, queue, rules, now)
            else { continue }
            outcome.results[index].isKeptForResend = true
            keepDeliveredRecipient(position, of: key, for: outcome.upstream, since: outcome.time)
        }
    }

    // MARK: The index, on every replica

    mutating func keepDeliveredRecipient(
        _ position: Int, of key: MessageKey, for upstream: String, since time: WallTime
    ) {
        guard queue[key].recipients[position].keptSince == nil else { return }
        let period = keepingPeriod(position, of: key, for: upstream)
        kept.keep(position, of: key, in: &queue, for: period, since: time, at: now.instant)
    }

    /// How long the recipient is kept unless the operator has set `keepFor`.
    private mutating func keepingPeriod(_ position: Int, of key: MessageKey, for upstream: String) -> Duration {
        let retries = router.index(of: upstream).flatMap {
            router.upstreams[$0].feedback?.form.retryPeriod
        }
        let route = router.route(of: queue[key].recipients[position], key, queue, rules, now)
        let lifetime = waits.lifetimes.lifetime(of: queue[key], route: router.lifetime(route: route))
        return min(
            retries.map { $0 + Node.failureReportGracePeriod } ?? UnconfirmedMailSettings.defaultDuration, lifetime)
    }

    // MARK: Discarding, on the owner

    func mayChangeKeptMail(in journal: JournalID) -> Bool {
        state == .serving && cluster.isActiveOwner(journal) && !journals.isBeingScanned(journal)
    }

    mutating func reviewKeptMail() {
        guard outbound.hasUpstreamWithFeedback || kept.nextReview != nil, now.instant >= kept.nextReview ?? now.instant
        else {
            return
        }
        detectSilentUpstreams()
        var budget = Node.discardsPerTurn
        for journal in kept.journals where mayChangeKeptMail(in: journal) {
            discardOldest(in: journal, &budget)
        }
        kept.scheduleReview(
            hasFeedback: outbound.hasUpstreamWithFeedback, hasMoreToDiscard: budget == 0, at: now.instant)
    }

    private mutating func discardOldest(in journal: JournalID, _ budget: inout Int) {
        let isDiskShort = diskSpace.shouldDiscardKeptMail(for: journal, cluster, peers, configuration)
        while budget > 0 {
            let isPressed = isDiskShort || kept.exceedsBudget(journal, journals, configuration)
            guard
                let (entry, period) = kept.takeOldest(
                    in: journal, of: queue, isPressed: isPressed, configuration.keep, clock, now)
            else { return }
            budget -= 1
            guard queue.isEntryCurrent(entry) else { continue }
            if !isPressed,
                router.wasRecentlySilent(
                    on: queue[entry.key].recipients[entry.recipient], within: period, clock, configuration, now)
            {
                kept.extendRetention(entry, in: journal, for: period, at: now.wall)
                continue
            }
            if isPressed { statistics.count(\.unconfirmedDroppedEarly) }
            kept.append(
                Record.discard, [entry.recipient], of: entry.key, reason: isPressed ? "no room" : "time limit", nil,
                &queue, &journals, now)
        }
    }

    // MARK: Erasure

    /// The kept messages in one part of the index, of all journals. Returns the start of the next part, or nil after the last.
    package func keptEnvelopes(from start: Int) -> (found: [KeptEnvelope], next: Int?) {
        kept.envelopes(from: start, queue)
    }

    mutating func eraseKept(_ id: MessageID) {
        guard let key = queue.key(of: id), queue[key].keptRecipientCount > 0, mayChangeKeptMail(in: queue[key].journal)
        else {
            return
        }
        let positions = queue[key].recipients.indices.filter { queue[key].recipients[$0].keptSince != nil }
        kept.append(Record.discard, positions, of: key, reason: "erased", nil, &queue, &journals, now)
    }
}
