internal import Journal
internal import Primitives

/// The unfinished messages, and the times at which they are due.
struct MessageQueue: ~Copyable, Sendable {
    private var messages = Slab<Message>()
    private var index = MessageIndex()
    private var due = MinimumHeap<DueEntry>()
    /// Cancelled messages that can be restored, oldest first. Some may have left the queue already.
    private var cancelled = Deque<MessageKey>()
    /// The cached content of recently accepted messages.
    private var segments = RecentSegments()
    private var sharedHolds = SharedHolds()
    private let layout = InPlaceAccessMarker()

    var count: Int { messages.count }
    /// The number of slots, including empty ones.
    var slotCount: Int { messages.slotCount }

    func key(of id: MessageID) -> MessageKey? { index.key(of: id, in: messages) }

    func contains(_ key: MessageKey) -> Bool { messages.contains(key) }

    /// Accesses a message in place. The key must be valid.
    subscript(key: MessageKey) -> Message {
        @inline(__always) unsafeAddress { UnsafePointer(messages.address(key)) }
        @inline(__always) unsafeMutableAddress { messages.address(key) }
    }

    func forEach(in places: Range<Int>, _ body: (MessageKey, borrowing Message) -> Void) {
        messages.forEach(in: places, body)
    }

    mutating func recordClockSetback() {
        var keys: [MessageKey] = []
        messages.forEach { key, _ in keys.append(key) }
        for key in keys { self[key].recordClockSetback() }
    }

    /// Applies the frame of a command: on the owner as it appends it, and on a replica as it reads it.
    mutating func apply(_ frame: Record, to key: MessageKey, _ now: Now) {
        if case .hold(let command) = frame, command.restorableUntil != nil { cancelled.append(key) }
        var shared = SharedHolds()
        swap(&shared, &sharedHolds)
        self[key].apply(frame, &shared, now)
        sharedHolds = shared
    }

    mutating func insert(_ message: consuming Message) -> MessageKey {
        let key = messages.insert(message)
        index.insert(key, in: messages)
        return key
    }

    mutating func remove(_ key: MessageKey) -> Message? {
        guard messages.contains(key) else { return nil }
        index.remove(key, in: messages)
        segments.release(messages[key].cachedSegmentKey)
        return messages.remove(key)
    }

    /// Keeps new frames in memory, so that the messages which they accept can be sent without a read.
    mutating func cache(_ frames: [UInt8], at offset: UInt64, for accepts: [MessageKey], _ now: Instant) {
        let present = accepts.filter { contains($0) }
        let segment = segments.add(frames, at: offset, messages: present.count, now: now)
        for key in present { messages[key].cachedSegmentKey = segment }
    }

    /// Also drops the message's cached content.
    mutating func setFinishedButKept(_ isOnlyKept: Bool, _ key: MessageKey) {
        messages[key].isFinishedButKept = isOnlyKept
        segments.release(messages[key].cachedSegmentKey.take())
    }

    mutating func popCancelled() -> MessageKey? { cancelled.popFirst() }

    // MARK: Scheduling

    /// Starting a try visits all of a message's recipients. A message with more recipients than this becomes due only at whole
    /// seconds, so that it is scanned once a second instead of once per transaction.
    private static let coarseScheduleRecipientCount = 1000

    /// Schedules the message for the time when its next recipient is due.
    mutating func schedule(_ key: MessageKey) {
        if let at = messages[key].nextDue { schedule(key, at: at) }
    }

    /// Schedules the message after one of its jobs has ended, without visiting the recipients of a large one.
    mutating func scheduleAfterJob(_ key: MessageKey, at now: Instant) {
        if messages[key].recipients.count > MessageQueue.coarseScheduleRecipientCount {
            schedule(key, at: now)
        } else {
            schedule(key)
        }
    }

    mutating func schedule(_ key: MessageKey, at time: Instant) {
        var at = time
        if messages[key].recipients.count > MessageQueue.coarseScheduleRecipientCount {
            at = time + .nanoseconds(1_000_000_000 - time.nanoseconds % 1_000_000_000)
        }
        due.insert(DueEntry(at: at, id: messages[key].id, key: key))
    }

    var nextDue: Instant? { due.first?.at }

    mutating func popDue(at now: Instant) -> MessageKey? {
        while let entry = due.first, entry.at <= now {
            // Drop duplicate entries. Each would schedule the message again, so they would never go away.
            repeat { _ = due.popFirst() } while due.first == entry
            if messages.contains(entry.key) { return entry.key }
        }
        return nil
    }

    /// Whether a scheduled message must still wait. Rechecks the wall clock, which may have changed since the due time
    /// was computed.
    mutating func holdBackIfScheduled(_ key: MessageKey, _ clock: ClockState, _ now: Now) -> Bool {
        guard let due = self[key].nextDue, due <= now.instant else { return true }
        let start = self[key].requestedSendTime(now)
        if let later = clock.postponement(of: start, now) {
            self[key].schedule(at: later)
            return true
        }
        if case .until = self[key].options.hold, start > now.wall {
            self[key].schedule(at: now.instant + (start - now.wall))
            return true
        }
        self[key].isScheduled = false
        return false
    }

    /// Makes the message's waiting recipients due, so that their delivery windows are checked again.
    mutating func endWaitForDeliveryWindow(of key: MessageKey, _ now: Now) {
        self[key].awaitsDeliveryWindow = false
        for position in self[key].recipients.indices {
            guard case .waiting = self[key].recipients[position].state else { continue }
            self[key].recipients[position].state = .waiting(until: now.instant)
            self[key].recipients[position].becomeDue(at: now.wall)
        }
        schedule(key)
    }

    // MARK: Jobs

    mutating func markBusy(_ recipients: [UInt32], of key: MessageKey, with job: JobKey) {
        messages[key].jobCount += 1
        for recipient in recipients { messages[key].recipients[Int(recipient)].state = .busy(job) }
    }

    mutating func countJobEnd(of key: MessageKey) {
        assert(messages[key].jobCount > 0)
        messages[key].jobCount -= 1
    }

    /// Whether an unfinished recipient has an attempt without an outcome.
    func hasOpenAttempt(_ key: MessageKey) -> Bool {
        messages[key].recipients.contains { $0.openAttemptNumber != 0 && !$0.isFinished }
    }

    /// The waiting recipients that have an attempt of a former epoch without an outcome.
    func recipientsWithOpenAttempt(_ key: MessageKey) -> [Int] {
        messages[key].recipients.indices.filter { position in
            let recipient = messages[key].recipients[position]
            guard recipient.openAttemptNumber != 0, case .waiting = recipient.state else { return false }
            return true
        }
    }

    func content(of message: borrowing Message) -> ContentReference {
        let segment = segments.segment(message.cachedSegmentKey)
        return ContentReference(
            journal: message.journal, cachedSegment: segment?.bytes, cachedSegmentOffset: segment?.start ?? 0,
            byteRanges: message.byteRanges)
    }
}

private struct DueEntry: Comparable, Sendable {
    let at: Instant
    let id: MessageID
    let key: MessageKey

    static func < (a: DueEntry, b: DueEntry) -> Bool { a.at == b.at ? a.id < b.id : a.at < b.at }
}
