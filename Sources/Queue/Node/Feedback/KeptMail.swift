internal import Journal
package import Primitives
internal import Routing
package import SMTP

/// The accounting of recipients that an upstream has accepted and not confirmed yet (`queue.md`, 'Kept mail').
struct KeptMail: Sendable {
    struct Entry: Sendable {
        let key: MessageKey
        let recipient: Int
        /// The recipient's `keptSince` when this entry was made. The entry is stale once the two differ.
        let accepted: WallTime
        /// When the current period of keeping began.
        var renewed: WallTime
    }

    /// The raw value is the reason in the `deferral` frame.
    enum Deferral: String, Sendable {
        /// Another upstream might not have been deferred.
        case blocked
        case deferred
    }

    struct Line: Sendable {
        /// By their default keeping period, and oldest first. Stale entries are removed lazily.
        var entries: [Duration: Deque<Entry>] = [:]
        var live = 0
    }

    var lines: [JournalID: Line] = [:]
    /// The size of the messages with kept recipients, and the number of all their recipients.
    var bytes: UInt64 = 0
    var recipients = 0
    /// The messages that are in the index only because they are kept.
    var messages = 0
    /// Nil while nothing is kept and no upstream reports back.
    var nextReview: Instant?
}

/// The addresses of a kept message, for erasure.
package struct KeptEnvelope: Sendable {
    package let message: MessageID
    package let keptSince: WallTime
    package let addresses: [Address]
}

/// Keeps delivered messages in the index and in their journals, and discards them in time.
extension Node {
    private static let keptReview = Duration.milliseconds(500)
    private static let discardsPerTurn = 1000
    /// How long after its retry period a provider may take to report the failure.
    private static let reportMargin = Duration.hours(2)

    /// The number of messages that wait for delivery.
    var queuedCount: Int { queue.count - kept.messages }

    /// Marks delivered recipients as kept, if their upstream reports delivery results and another upstream could resend them.
    mutating func keepDelivered(_ outcome: inout OutcomeRecord, of key: MessageKey, _ now: Now) {
        // A bounce is not kept, because erasure could not find the addresses that it quotes.
        guard configuration.keep.duration != nil, mayWrite(3), queue[key].reversePath != nil, outcome.attempt > 0,
            let lane = outbound.lanes.index(of: outcome.upstream), outbound.lanes[lane].upstream.isConfirmed
        else { return }
        for index in outcome.results.indices where outcome.results[index].status == .delivered {
            let position = Int(outcome.results[index].recipient)
            queue[key].recipients[position].upstream = outcome.upstream
            guard hasOtherUpstream(for: position, of: key, now) else { continue }
            outcome.results[index].isKept = true
            keep(position, of: key, for: outcome.upstream, since: outcome.time)
        }
    }

    // MARK: The index, on every replica

    mutating func keep(_ position: Int, of key: MessageKey, for upstream: String, since time: WallTime) {
        guard queue[key].recipients[position].keptSince == nil else { return }
        queue[key].recipients[position].keptSince = time
        queue[key].recipients[position].lastDeferral = nil
        queue[key].keptCount += 1
        if queue[key].keptCount == 1 {
            kept.bytes += queue[key].size
            kept.recipients += queue[key].recipients.count
        }
        var line = kept.lines.removeValue(forKey: queue[key].journal) ?? KeptMail.Line()
        let period = keepingPeriod(position, of: key, for: upstream)
        line.entries[period, default: Deque()].append(
            KeptMail.Entry(key: key, recipient: position, accepted: time, renewed: time))
        line.live += 1
        if line.entries[period]?.count ?? 0 > 2 * line.live + 1024 {
            line.entries[period]?.removeAll { !queue.has($0) }
        }
        kept.lines[queue[key].journal] = line
        kept.nextReview = kept.nextReview ?? present.instant
    }

    /// How long the recipient is kept unless the operator has set `keepFor`.
    private mutating func keepingPeriod(_ position: Int, of key: MessageKey, for upstream: String) -> Duration {
        let retries = outbound.lanes.index(of: upstream).flatMap {
            outbound.lanes[$0].upstream.feedback?.form.retryPeriod
        }
        let route = route(of: queue[key].recipients[position], key, present)
        let lifetime = waits.lifetimes.lifetime(of: queue[key], route: router.lifetime(route: route))
        return min(retries.map { $0 + Node.reportMargin } ?? KeepSettings.defaultDuration, lifetime)
    }

    mutating func stopKeeping(_ position: Int, of key: MessageKey) {
        guard queue[key].recipients[position].keptSince != nil else { return }
        queue[key].recipients[position].keptSince = nil
        queue[key].keptCount -= 1
        if queue[key].keptCount == 0 {
            kept.bytes -= queue[key].size
            kept.recipients -= queue[key].recipients.count
        }
        let journal = queue[key].journal
        kept.lines[journal]?.live -= 1
        if kept.lines[journal]?.live == 0 { kept.lines[journal] = nil }
    }

    /// Moves a message from the counts of queued mail to those of kept mail, or back.
    mutating func setOnlyKept(_ isOnlyKept: Bool, _ key: MessageKey) {
        guard queue[key].isOnlyKept != isOnlyKept else { return }
        queue[key].isOnlyKept = isOnlyKept
        kept.messages += isOnlyKept ? 1 : -1
        journals.countKept(isOnlyKept ? 1 : -1, in: queue[key].journal)
        let segment = queue[key].segment.take()
        queue.segments.release(segment)
    }

    /// Applies a `discard`, `deferral` or `resend` frame to the index.
    mutating func applyToKept(_ record: Record, _ command: CommandRecord, _ key: MessageKey) {
        for position in known(command.recipients, of: key) where queue[key].recipients[position].keptSince != nil {
            switch record {
            case .deferral: queue[key].recipients[position].lastDeferral = .init(rawValue: command.reason) ?? .deferred
            case .resend(_, let upstream):
                stopKeeping(position, of: key)
                setOnlyKept(false, key)
                queue[key].unfinished += 1
                queue[key].wasResent = true
                queue[key].recipients[position].state = .waiting(until: present.instant)
                queue[key].recipients[position].becomeDue(at: command.time)
                queue[key].recipients[position].failedUpstreams.append(upstream)
                queue[key].recipients[position].lastReply = command.reason.truncated(toBytes: 256)
            default: stopKeeping(position, of: key)
            }
        }
    }

    // MARK: Discarding, on the owner

    /// Appends a frame that changes the state of kept recipients, and applies it to the index without waiting for the commit.
    mutating func appendToKept(
        _ frame: (CommandRecord) -> Record, _ positions: [Int], of key: MessageKey, by: String = Node.ownName,
        reason: String, _ asker: Asker? = nil, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        let command = CommandRecord(
            message: queue[key].id, recipients: positions.prefix(RecipientPolicy.maximumRecipients).map { UInt32($0) },
            time: now.wall, by: by.truncated(toBytes: Node.commandTextLimit),
            reason: reason.truncated(toBytes: Node.commandTextLimit))
        let record = frame(command)
        applyToKept(record, command, key)
        queue[key].uncommitted += 1
        append(record, to: queue[key].journal, then: .kept(key, record, asker), now, &effects)
    }

    func mayChangeKeptMail(in journal: JournalID) -> Bool {
        state == .serving && isActive(journal) && !journals.isScanned(journal)
    }

    mutating func reviewKeptMail(_ now: Now, _ effects: inout [NodeEffect]) {
        guard outbound.hasFeedback || kept.nextReview != nil, now.instant >= kept.nextReview ?? now.instant else {
            return
        }
        watchConfirmations(now, &effects)
        var budget = Node.discardsPerTurn
        for journal in kept.lines.keys.sorted() where mayChangeKeptMail(in: journal) {
            discardOldest(in: journal, &budget, now, &effects)
        }
        let isIdle = !outbound.hasFeedback && kept.lines.isEmpty
        kept.nextReview = isIdle ? nil : now.instant + (budget == 0 ? .milliseconds(5) : Node.keptReview)
    }

    private mutating func discardOldest(
        in journal: JournalID, _ budget: inout Int, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        let isDiskShort = isShortOfSpace(for: journal)
        while budget > 0 {
            let isPressed = isDiskShort || exceedsKeptBudget(journal)
            guard let period = nextToDiscard(in: journal, isPressed: isPressed, now),
                var entry = kept.lines[journal]?.entries[period]?.popFirst()
            else { return }
            budget -= 1
            guard queue.has(entry) else { continue }
            if !isPressed, wasRecentlySilent(on: queue[entry.key].recipients[entry.recipient], within: period, now) {
                entry.renewed = now.wall
                kept.lines[journal]?.entries[period]?.append(entry)
                continue
            }
            if isPressed { statistics.counters.keptDropped += 1 }
            appendToKept(
                Record.discard, [entry.recipient], of: entry.key, reason: isPressed ? "no room" : "time limit", nil,
                now,
                &effects)
        }
    }

    /// The period of the oldest entry that may go now.
    private func nextToDiscard(in journal: JournalID, isPressed: Bool, _ now: Now) -> Duration? {
        let due = kept.lines[journal]?.entries.compactMap { period, entries -> (since: WallTime, period: Duration)? in
            guard let entry = entries.first,
                isPressed || !queue.has(entry) || hasPassed(period, since: entry.renewed, now)
            else { return nil }
            return (entry.renewed, period)
        }
        return due?.min { $0 < $1 }?.period
    }

    private func hasPassed(_ period: Duration, since time: WallTime, _ now: Now) -> Bool {
        guard let configured = configuration.keep.duration else { return true }
        let duration = configuration.keep.followsProviders ? period : configured
        // A time far in the future came from a wrong clock.
        return (now.wall - time >= duration || time - now.wall >= .days(1)) && clock.mayEnforce(duration, now)
    }

    private func wasRecentlySilent(on recipient: Recipient, within period: Duration, _ now: Now) -> Bool {
        guard configuration.keep.duration != nil, let lane = outbound.lanes.index(of: recipient.upstream),
            let silence = router.monitor.confirmations[lane].state.silence,
            silence.concerns(domain: recipient.address.destinationKey)
        else { return false }
        return silence.end.map { !hasPassed(period, since: $0, now) } ?? true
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
        kept.bytes > configuration.keep.size.bytes || kept.recipients > configuration.keep.recipients
            || journals.hasProducer(journal) && kept.lines[journal]?.live ?? 0 > configuration.compaction.capacity / 4
    }

    // MARK: Erasure

    /// The kept messages in one part of the index, of all journals. Returns the start of the next part, or nil after the last.
    package func keptEnvelopes(from start: Int) -> (found: [KeptEnvelope], next: Int?) {
        guard !kept.lines.isEmpty || kept.messages > 0, start < queue.places else { return ([], nil) }
        let end = min(queue.places, start + QueueReview.perTurn)
        var found: [KeptEnvelope] = []
        queue.forEach(in: start..<end) { _, message in
            // This includes a message whose last `discard` is not committed yet, which a checkpoint would still list.
            guard message.keptCount > 0 || message.isOnlyKept else { return }
            let since = message.recipients.lazy.compactMap(\.keptSince).min() ?? message.accepted
            let options = message.options
            let others =
                [message.reversePath] + message.recipients.indices.map { options.recipient($0).originalAddress }
            let addresses = message.recipients.map(\.address) + others.compactMap { $0 }
            found.append(KeptEnvelope(message: message.id, keptSince: since, addresses: addresses))
        }
        return (found, end)
    }

    mutating func eraseKept(_ id: MessageID, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let key = queue.key(of: id), queue[key].keptCount > 0, mayChangeKeptMail(in: queue[key].journal) else {
            return
        }
        let positions = queue[key].recipients.indices.filter { queue[key].recipients[$0].keptSince != nil }
        appendToKept(Record.discard, positions, of: key, reason: "erased", nil, now, &effects)
    }
}

extension MessageQueue {
    fileprivate func has(_ entry: KeptMail.Entry) -> Bool {
        contains(entry.key) && self[entry.key].recipients.read(entry.recipient) { $0.keptSince } == entry.accepted
    }
}
