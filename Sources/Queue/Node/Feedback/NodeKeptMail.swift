internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Keeps delivered messages in the index and in their journals, and discards them in time.
extension Node {
    private static let discardsPerTurn = 1000
    /// How long after its retry period a provider may take to report the failure.
    private static let reportMargin = Duration.hours(2)

    /// The number of messages that wait for delivery.
    var queuedCount: Int { queue.count - kept.messages }

    /// Marks delivered recipients as kept, if their upstream reports delivery results and another upstream could resend them.
    mutating func keepDelivered(_ outcome: inout OutcomeRecord, of key: MessageKey) {
        // A bounce is not kept, because erasure could not find the addresses that it quotes.
        guard configuration.keep.duration != nil, mayWrite(3), queue[key].reversePath != nil, outcome.attempt > 0,
            let lane = outbound.lanes.index(of: outcome.upstream), outbound.lanes[lane].upstream.isConfirmed
        else { return }
        for index in outcome.results.indices where outcome.results[index].status == .delivered {
            let position = Int(outcome.results[index].recipient)
            queue[key].recipients[position].upstream = outcome.upstream
            guard hasOtherUpstream(for: position, of: key) else { continue }
            outcome.results[index].isKept = true
            keep(position, of: key, for: outcome.upstream, since: outcome.time)
        }
    }

    // MARK: The index, on every replica

    mutating func keep(_ position: Int, of key: MessageKey, for upstream: String, since time: WallTime) {
        guard queue[key].recipients[position].keptSince == nil else { return }
        let period = keepingPeriod(position, of: key, for: upstream)
        kept.keep(position, of: key, in: &queue, for: period, since: time, at: now.instant)
    }

    /// How long the recipient is kept unless the operator has set `keepFor`.
    private mutating func keepingPeriod(_ position: Int, of key: MessageKey, for upstream: String) -> Duration {
        let retries = outbound.lanes.index(of: upstream).flatMap {
            outbound.lanes[$0].upstream.feedback?.form.retryPeriod
        }
        let route = route(of: queue[key].recipients[position], key)
        let lifetime = waits.lifetimes.lifetime(of: queue[key], route: router.lifetime(route: route))
        return min(retries.map { $0 + Node.reportMargin } ?? KeepSettings.defaultDuration, lifetime)
    }

    /// Moves a message from the counts of queued mail to those of kept mail, or back.
    mutating func setOnlyKept(_ isOnlyKept: Bool, _ key: MessageKey) {
        guard queue[key].isOnlyKept != isOnlyKept else { return }
        queue[key].isOnlyKept = isOnlyKept
        kept.countOnlyKept(isOnlyKept ? 1 : -1)
        journals.countKept(isOnlyKept ? 1 : -1, in: queue[key].journal)
        let segment = queue[key].segment.take()
        queue.segments.release(segment)
    }

    /// Applies a `discard`, `deferral` or `resend` frame to the index.
    mutating func applyToKept(_ record: Record, _ command: CommandRecord, _ key: MessageKey) {
        for position in queue[key].known(command.recipients) where queue[key].recipients[position].keptSince != nil {
            switch record {
            case .deferral: queue[key].recipients[position].lastDeferral = .init(rawValue: command.reason) ?? .deferred
            case .resend(_, let upstream):
                kept.stopKeeping(position, of: key, in: &queue)
                setOnlyKept(false, key)
                queue[key].requeue(position, command, after: upstream, now)
            default: kept.stopKeeping(position, of: key, in: &queue)
            }
        }
    }

    // MARK: Discarding, on the owner

    /// Appends a frame that changes the state of kept recipients, and applies it to the index without waiting for the commit.
    mutating func appendToKept(
        _ frame: (CommandRecord) -> Record, _ positions: [Int], of key: MessageKey, by: String = Node.ownName,
        reason: String, _ asker: Asker? = nil
    ) {
        let command = CommandRecord(
            message: queue[key].id, recipients: positions.prefix(RecipientPolicy.maximumRecipients).map { UInt32($0) },
            time: now.wall, by: by.truncated(toBytes: Node.commandTextLimit),
            reason: reason.truncated(toBytes: Node.commandTextLimit))
        let record = frame(command)
        applyToKept(record, command, key)
        queue[key].uncommitted += 1
        append(record, to: queue[key].journal, then: .kept(key, record, asker))
    }

    func mayChangeKeptMail(in journal: JournalID) -> Bool {
        state == .serving && isActive(journal) && !journals.isScanned(journal)
    }

    mutating func reviewKeptMail() {
        guard outbound.hasFeedback || kept.nextReview != nil, now.instant >= kept.nextReview ?? now.instant else {
            return
        }
        watchConfirmations()
        var budget = Node.discardsPerTurn
        for journal in kept.journals where mayChangeKeptMail(in: journal) {
            discardOldest(in: journal, &budget)
        }
        kept.scheduleReview(hasFeedback: outbound.hasFeedback, hasMoreToDiscard: budget == 0, at: now.instant)
    }

    private mutating func discardOldest(in journal: JournalID, _ budget: inout Int) {
        let isDiskShort = isShortOfSpace(for: journal)
        while budget > 0 {
            let isPressed = isDiskShort || exceedsKeptBudget(journal)
            guard
                let (entry, period) = kept.takeOldest(
                    in: journal, of: queue, isPressed: isPressed, configuration.keep, clock, now)
            else { return }
            budget -= 1
            guard queue.has(entry) else { continue }
            if !isPressed, wasRecentlySilent(on: queue[entry.key].recipients[entry.recipient], within: period) {
                kept.renew(entry, in: journal, for: period, at: now.wall)
                continue
            }
            if isPressed { statistics.counters.keptDropped += 1 }
            appendToKept(
                Record.discard, [entry.recipient], of: entry.key, reason: isPressed ? "no room" : "time limit", nil)
        }
    }

    private func wasRecentlySilent(on recipient: Recipient, within period: Duration) -> Bool {
        guard configuration.keep.duration != nil, let lane = outbound.lanes.index(of: recipient.upstream),
            let silence = router.monitor.confirmations[lane].state.silence,
            silence.concerns(domain: recipient.address.destinationKey)
        else { return false }
        return silence.end.map { !configuration.keep.hasPassed(period, since: $0, clock, now) } ?? true
    }

    /// Whether to discard kept mail for space: this disk is nearly too full for new mail, or another replica's disk already is.
    private func isShortOfSpace(for journal: JournalID) -> Bool {
        let disk = storage.disk
        return disk.isLow
            || configuration.isBelowMark(free: ByteCount(bytes: disk.free.bytes / 10 * 9), total: disk.total)
            || cluster.journals[journal]?.replicas.contains {
                peers.alive.contains($0) && text("disk", of: $0) == "low"
            }
                == true
    }

    private func exceedsKeptBudget(_ journal: JournalID) -> Bool {
        // A producer cannot switch to another journal, so kept mail must leave room in the checkpoint for its new messages.
        kept.exceeds(configuration.keep)
            || journals.hasProducer(journal) && kept.recipientCount(in: journal) > configuration.compaction.capacity / 4
    }

    // MARK: Erasure

    /// The kept messages in one part of the index, of all journals. Returns the start of the next part, or nil after the last.
    package func keptEnvelopes(from start: Int) -> (found: [KeptEnvelope], next: Int?) {
        guard !kept.isEmpty, start < queue.places else { return ([], nil) }
        let end = min(queue.places, start + QueueReview.perTurn)
        var found: [KeptEnvelope] = []
        queue.forEach(in: start..<end) { _, message in
            if let envelope = KeptEnvelope(message) { found.append(envelope) }
        }
        return (found, end)
    }

    mutating func eraseKept(_ id: MessageID) {
        guard let key = queue.key(of: id), queue[key].keptCount > 0, mayChangeKeptMail(in: queue[key].journal) else {
            return
        }
        let positions = queue[key].recipients.indices.filter { queue[key].recipients[$0].keptSince != nil }
        appendToKept(Record.discard, positions, of: key, reason: "erased", nil)
    }
}
