internal import Primitives

/// The mail that waits for a gate's turns: due mail, and behind it deferred mail that may be retried early.
///
/// Each recipient keeps its own timer, for its expiry and in case the gate is lost. So nothing has to remove an entry: it is void once
/// anything else has happened to its recipients.
struct GateQueue: Sendable {
    struct Entry: Sendable {
        enum Wait: Sendable {
            /// The gate holds the recipients, whose timer ends at this time.
            case held(until: Instant)
            /// The first recipient was refused in its try of this number.
            case deferred(tries: UInt32)
        }

        let message: MessageKey
        let recipients: [UInt32]
        let wait: Wait

        func isWaiting(_ recipient: UInt32, in queue: borrowing MessageQueue) -> Bool {
            guard queue.contains(message), case .waiting(let due) = queue[message].recipients.state(Int(recipient))
            else { return false }
            switch wait {
            case .held(let until): return due == until
            case .deferred(let tries): return queue[message].recipients[Int(recipients[0])].tries == tries
            }
        }

        func isValid(in queue: borrowing MessageQueue) -> Bool { recipients.contains { isWaiting($0, in: queue) } }
    }

    /// Further deferred mail keeps its schedule.
    private static let maximumDeferred = 10_000

    // A site that greylists refuses every first try, and one with some broken mailboxes every retry. So the two kinds alternate.
    private var firstTries = PriorityQueue<Entry>()
    private var retries = PriorityQueue<Entry>()
    private var isTurnOfRetries = false
    private var deferred = Deque<Entry>()
    /// Mail that may have only one early retry left. It goes first, because a limit has most room just after the gap has grown.
    private var lastChance: Entry?
    /// When there are this many held entries, the void ones are dropped.
    private var compactionCount = 64

    var hasHeldMail: Bool { !firstTries.isEmpty || !retries.isEmpty }
    var hasDeferredMail: Bool { !deferred.isEmpty || lastChance != nil }

    func heldCount(in queue: borrowing MessageQueue) -> Int {
        firstTries.count { $0.isValid(in: queue) } + retries.count { $0.isValid(in: queue) }
    }

    mutating func hold(_ entry: Entry, of job: Job, _ queue: borrowing MessageQueue) {
        if queue[entry.message].recipients[Int(entry.recipients[0])].tries == 0 {
            _ = firstTries.append(entry, for: job.fairKey, priority: job.priority)
        } else {
            _ = retries.append(entry, for: job.fairKey, priority: job.priority)
        }
        guard firstTries.count + retries.count >= compactionCount else { return }
        _ = firstTries.removeAll { !$0.isValid(in: queue) }
        _ = retries.removeAll { !$0.isValid(in: queue) }
        compactionCount = 2 * (firstTries.count + retries.count) + 64
    }

    mutating func addDeferred(_ entry: Entry) {
        if case .deferred(Node.maximumEarlyTriesWithoutReason) = entry.wait, lastChance == nil {
            return lastChance = entry
        }
        if deferred.count == Self.maximumDeferred { _ = deferred.popFirst() }
        deferred.append(entry)
    }

    mutating func popHeld(_ queue: borrowing MessageQueue) -> Entry? {
        while hasHeldMail {
            let isRetry = firstTries.isEmpty || isTurnOfRetries && !retries.isEmpty
            guard let entry = isRetry ? retries.popFirst() : firstTries.popFirst(), entry.isValid(in: queue) else {
                continue
            }
            isTurnOfRetries = !isRetry
            return entry
        }
        return nil
    }

    mutating func popDeferred(_ queue: borrowing MessageQueue) -> Entry? {
        while let entry = lastChance.take() ?? deferred.popFirst() {
            if entry.isValid(in: queue) { return entry }
        }
        return nil
    }
}
