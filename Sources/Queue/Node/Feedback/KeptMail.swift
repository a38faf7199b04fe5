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
        var retentionStartedAt: WallTime
    }

    /// The raw value is the reason in the `deferral` frame.
    enum DeferralReason: String, Sendable {
        /// Another upstream might not have been deferred.
        case blocked
        case deferred
    }

    private struct JournalEntries: Sendable {
        /// By their default keeping period, and oldest first. Stale entries are removed lazily.
        var entries: [Duration: Deque<Entry>] = [:]
        var keptRecipientCount = 0
    }

    private var entriesByJournal: [JournalID: JournalEntries] = [:]
    /// The size of the messages with kept recipients, and the number of all their recipients.
    private var keptByteCount: UInt64 = 0
    private var totalRecipientCount = 0
    /// The messages that are in the index only because they are kept.
    private(set) var finishedButKeptCount = 0
    /// Nil while nothing is kept and no upstream reports back.
    private(set) var nextReview: Instant?
    /// Whether this process has kept a recipient, as the owner or as a replica.
    private(set) var hasKeptMail = false

    private static let reviewInterval = Duration.milliseconds(500)

    var isEmpty: Bool { entriesByJournal.isEmpty && finishedButKeptCount == 0 }
    var journals: [JournalID] { entriesByJournal.keys.sorted() }

    func recipientCount(in journal: JournalID) -> Int { entriesByJournal[journal]?.keptRecipientCount ?? 0 }
    func exceeds(_ settings: UnconfirmedMailSettings) -> Bool {
        keptByteCount > settings.size.bytes || totalRecipientCount > settings.recipients
    }

    mutating func keep(
        _ position: Int, of key: MessageKey, in queue: inout MessageQueue, for period: Duration, since time: WallTime,
        at now: Instant
    ) {
        queue[key].keepDeliveredRecipient(position, since: time)
        if queue[key].keptRecipientCount == 1 {
            keptByteCount += queue[key].size
            totalRecipientCount += queue[key].recipients.count
        }
        var line = entriesByJournal.removeValue(forKey: queue[key].journal) ?? JournalEntries()
        line.entries[period, default: Deque()].append(
            Entry(key: key, recipient: position, accepted: time, retentionStartedAt: time))
        line.keptRecipientCount += 1
        if line.entries[period]?.count ?? 0 > 2 * line.keptRecipientCount + 1024 {
            line.entries[period]?.removeAll { !queue.isEntryCurrent($0) }
        }
        entriesByJournal[queue[key].journal] = line
        nextReview = nextReview ?? now
        hasKeptMail = true
    }

    mutating func stopKeeping(_ position: Int, of key: MessageKey, in queue: inout MessageQueue) {
        guard queue[key].recipients[position].keptSince != nil else { return }
        queue[key].stopKeeping(position)
        if queue[key].keptRecipientCount == 0 {
            keptByteCount -= queue[key].size
            totalRecipientCount -= queue[key].recipients.count
        }
        let journal = queue[key].journal
        entriesByJournal[journal]?.keptRecipientCount -= 1
        if entriesByJournal[journal]?.keptRecipientCount == 0 { entriesByJournal[journal] = nil }
    }

    mutating func adjustFinishedButKeptCount(_ change: Int) {
        finishedButKeptCount += change
        assert(finishedButKeptCount >= 0)
    }

    // MARK: Discarding

    mutating func scheduleReview(hasFeedback: Bool, hasMoreToDiscard: Bool, at now: Instant) {
        let isIdle = !hasFeedback && entriesByJournal.isEmpty
        nextReview = isIdle ? nil : now + (hasMoreToDiscard ? .milliseconds(5) : Self.reviewInterval)
    }

    /// Removes the oldest entry that may go now. It may be stale.
    mutating func takeOldest(
        in journal: JournalID, of queue: borrowing MessageQueue, isPressed: Bool, _ settings: UnconfirmedMailSettings,
        _ clock: ClockState, _ now: Now
    ) -> (entry: Entry, period: Duration)? {
        let due = entriesByJournal[journal]?.entries.compactMap {
            period, entries -> (since: WallTime, period: Duration)? in
            guard let entry = entries.first,
                isPressed || !queue.isEntryCurrent(entry)
                    || settings.hasPassed(period, since: entry.retentionStartedAt, clock, now)
            else { return nil }
            return (entry.retentionStartedAt, period)
        }
        guard let period = due?.min(by: { $0 < $1 })?.period else { return nil }
        return entriesByJournal[journal]?.entries[period]?.popFirst().map { ($0, period) }
    }

    /// Keeps an entry from `takeOldest` for another period.
    mutating func extendRetention(_ entry: Entry, in journal: JournalID, for period: Duration, at now: WallTime) {
        var entry = entry
        entry.retentionStartedAt = now
        entriesByJournal[journal]?.entries[period]?.append(entry)
    }

    /// Moves a message from the counts of queued mail to those of kept mail, or back.
    mutating func setFinishedButKept(
        _ isOnlyKept: Bool, _ key: MessageKey, _ queue: inout MessageQueue, _ journals: inout JournalTable
    ) {
        guard queue[key].isFinishedButKept != isOnlyKept else { return }
        queue.setFinishedButKept(isOnlyKept, key)
        adjustFinishedButKeptCount(isOnlyKept ? 1 : -1)
        journals.adjustKeptCount(isOnlyKept ? 1 : -1, in: queue[key].journal)
    }

    /// Applies a `discard`, `deferral` or `resend` frame to the index.
    mutating func apply(
        _ record: Record, _ command: CommandRecord, _ key: MessageKey, _ queue: inout MessageQueue,
        _ journals: inout JournalTable, _ now: Now
    ) {
        for position in queue[key].validRecipientIndices(command.recipientIndices)
        where queue[key].recipients[position].keptSince != nil {
            switch record {
            case .deferral: queue[key].recordDeferral(.init(rawValue: command.reason) ?? .deferred, ofKept: position)
            case .resend(_, let upstream):
                stopKeeping(position, of: key, in: &queue)
                setFinishedButKept(false, key, &queue, &journals)
                queue[key].requeue(position, command, after: upstream, now)
            default: stopKeeping(position, of: key, in: &queue)
            }
        }
    }

    /// Appends a frame that changes the state of kept recipients, and applies it to the index without waiting for the commit.
    mutating func append(
        _ frame: (CommandRecord) -> Record, _ positions: [Int], of key: MessageKey, by: String = Node.systemActorName,
        reason: String, _ pendingAnswer: PendingCommandAnswer? = nil, _ queue: inout MessageQueue,
        _ journals: inout JournalTable, _ now: Now
    ) {
        let command = CommandRecord(
            message: queue[key].id,
            recipientIndices: positions.prefix(RecipientPolicy.maximumRecipients).map { UInt32($0) },
            time: now.wall, issuedBy: by.truncated(toBytes: Node.commandTextLimit),
            reason: reason.truncated(toBytes: Node.commandTextLimit))
        let record = frame(command)
        apply(record, command, key, &queue, &journals, now)
        queue[key].countAppendedFrame()
        journals.append(record, to: queue[key].journal, then: .keptMessageCount(key, record, pendingAnswer))
    }

    func exceedsBudget(_ journal: JournalID, _ journals: JournalTable, _ configuration: NodeConfiguration) -> Bool {
        // A producer cannot switch to another journal, so kept mail must leave room in the checkpoint for its new messages.
        exceeds(configuration.keep)
            || journals.hasProducer(journal)
                && recipientCount(in: journal) > configuration.compaction.maximumCheckpointMessages / 4
    }

    func envelopes(from start: Int, _ queue: borrowing MessageQueue) -> (found: [KeptEnvelope], next: Int?) {
        guard !isEmpty, start < queue.slotCount else { return ([], nil) }
        let end = min(queue.slotCount, start + QueueReview.slotsPerTurn)
        var found: [KeptEnvelope] = []
        queue.forEach(in: start..<end) { _, message in
            if let envelope = KeptEnvelope(message) { found.append(envelope) }
        }
        return (found, end)
    }
}

/// The addresses of a kept message, for erasure.
package struct KeptEnvelope: Sendable {
    package let message: MessageID
    package let keptSince: WallTime
    package let addresses: [Address]
}

extension MessageQueue {
    func isEntryCurrent(_ entry: KeptMail.Entry) -> Bool {
        contains(entry.key) && self[entry.key].recipients.read(entry.recipient) { $0.keptSince } == entry.accepted
    }
}

extension UnconfirmedMailSettings {
    func hasPassed(_ period: Duration, since time: WallTime, _ clock: ClockState, _ now: Now) -> Bool {
        guard let configured = self.duration else { return true }
        let duration = followsProviders ? period : configured
        // A time far in the future came from a wrong clock.
        return (now.wall - time >= duration || time - now.wall >= .days(1)) && clock.mayEnforceAgeLimit(duration, now)
    }
}

extension KeptEnvelope {
    /// Nil if the message is not kept.
    init?(_ message: borrowing Message) {
        // This includes a message whose last `discard` is not committed yet, which a checkpoint would still list.
        guard message.keptRecipientCount > 0 || message.isFinishedButKept else { return nil }
        let since = message.recipients.lazy.compactMap(\.keptSince).min() ?? message.accepted
        let options = message.options
        let others =
            [message.reversePath] + message.recipients.indices.map { options.recipient($0).originalAddress }
        let addresses = message.recipients.map(\.address) + others.compactMap { $0 }
        self.init(message: message.id, keptSince: since, addresses: addresses)
    }
}
