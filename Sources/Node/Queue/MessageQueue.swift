internal import Primitives

/// The unfinished messages, the jobs that their tries are made of, and when each is to be looked at.
struct MessageQueue: ~Copyable, Sendable {
    private var messages = Slab<Message>()
    private var index = MessageIndex()
    var jobs = Slab<Job>()
    private var due = MinimumHeap<DueEntry>()
    /// Cancelled messages, in the order in which they are removed for good; some are gone already.
    var cancelled = Deque<MessageKey>()
    /// Where the newest are in memory.
    var segments = RecentSegments()

    var count: Int { messages.count }
    /// How many places there are, empty ones too.
    var places: Int { messages.places }

    func key(of id: MessageID) -> MessageKey? { index.key(of: id, in: messages) }

    func contains(_ key: MessageKey) -> Bool { messages.contains(key) }

    /// A message, in place. Its key must be valid.
    subscript(key: MessageKey) -> Message {
        @inline(__always) unsafeAddress { UnsafePointer(messages.address(key)) }
        @inline(__always) unsafeMutableAddress { messages.address(key) }
    }

    func forEach(in places: Range<Int>, _ body: (MessageKey, borrowing Message) -> Void) {
        messages.forEach(in: places, body)
    }

    mutating func insert(_ message: consuming Message) -> MessageKey {
        let key = messages.insert(message)
        index.insert(key, in: messages)
        return key
    }

    mutating func remove(_ key: MessageKey) -> Message? {
        guard messages.contains(key) else { return nil }
        index.remove(key, in: messages)
        segments.release(messages[key].segment)
        return messages.remove(key)
    }

    // MARK: When it is looked at

    /// Sees to it that the message is looked at when its next recipient is due.
    mutating func schedule(_ key: MessageKey) {
        guard let at = messages[key].nextDue else { return }
        due.insert(DueEntry(at: at, id: messages[key].id, key: key))
    }

    var nextDue: Instant? { due.first?.at }

    /// The next message that is due by then.
    mutating func popDue(at now: Instant) -> MessageKey? {
        while let entry = due.first, entry.at <= now {
            _ = due.popFirst()
            if messages.contains(entry.key) { return entry.key }
        }
        return nil
    }

    /// Whether a message that its sender wants to go later still has to wait. Its due time was reckoned from what the wall clock
    /// said then.
    mutating func isHeldBack(_ key: MessageKey, _ now: Now) -> Bool {
        guard let due = self[key].nextDue, due <= now.instant else { return true }
        if case .until = self[key].options.hold, self[key].start > now.wall {
            self[key].scheduleStart(now)
            return true
        }
        self[key].isScheduled = false
        return false
    }

    /// Makes it due, so that its route's hours are looked at again.
    mutating func endWaitForOpening(of key: MessageKey, _ now: Now) {
        self[key].awaitsOpening = false
        for position in self[key].recipients.indices {
            guard case .waiting = self[key].recipients[position].state else { continue }
            self[key].recipients[position].state = .waiting(until: now.instant)
        }
        schedule(key)
    }

    // MARK: Jobs

    /// Marks a job's recipients as its own.
    mutating func claim(_ job: JobKey) {
        for recipient in jobs[job].recipients {
            messages[jobs[job].message].recipients[Int(recipient)].state = .busy(job)
        }
    }

    /// Whether an attempt that began has no outcome.
    func hasOpenAttempt(_ key: MessageKey) -> Bool {
        messages[key].recipients.contains { $0.openAttempt != 0 && !$0.isFinished }
    }

    /// Attempts without an outcome of a former epoch, whose fate is to be decided.
    func undecided(_ key: MessageKey) -> [Int] {
        messages[key].recipients.indices.filter { position in
            let recipient = messages[key].recipients[position]
            guard recipient.openAttempt != 0, case .waiting = recipient.state else { return false }
            return true
        }
    }
}

/// When a message has to be looked at.
private struct DueEntry: Comparable, Sendable {
    let at: Instant
    let id: MessageID
    let key: MessageKey

    static func < (a: DueEntry, b: DueEntry) -> Bool { a.at == b.at ? a.id < b.id : a.at < b.at }
}
