internal import Primitives
internal import Routing

/// Messages that a relay host has deferred because mail came too fast.
///
/// Each delivery under the same throttle shows that there is room again, and makes two of them due ahead of their schedule. A batch
/// thus leaves at the rate that the host allows, while a host that accepts nothing gets no extra attempt.
struct ThrottledMessages: Sendable {
    struct Group: Hashable, Sendable {
        let upstream: UpstreamID
        /// Nil if the throttle applies to all providers.
        let provider: ProviderID?
        let sender: UInt64
    }

    /// A message that is refused again and again, while others pass, is itself the cause.
    private static let maximumEarlyRetries = 3
    private static let retriesPerDelivery = 2
    /// Further messages keep their schedule.
    private static let maximumCount = 10_000
    private static let retention = Duration.minutes(20)

    /// Some may have been tried or finished since.
    private var messages: [Group: Deque<MessageKey>] = [:]
    private var count = 0
    private var lastAddedAt = Instant(nanoseconds: 0)

    var isEmpty: Bool { count == 0 }

    mutating func add(
        _ job: Job, _ throttled: FailoverPolicy.ThrottledMail, at lane: UpstreamID, _ queue: borrowing MessageQueue,
        _ now: Instant
    ) {
        forgetIfOld(at: now)
        guard count < Self.maximumCount,
            queue[job.message].recipients[Int(job.recipients[0])].tries <= Self.maximumEarlyRetries
        else { return }
        let group = Group(
            upstream: lane, provider: throttled == .account ? nil : job.provider, sender: queue[job.message].senderKey)
        messages[group, default: Deque()].append(job.message)
        count += 1
        lastAddedAt = now
    }

    mutating func recordDelivery(in group: Group, _ queue: inout MessageQueue, at now: Instant) {
        forgetIfOld(at: now)
        var retries = Self.retriesPerDelivery
        while retries > 0, let key = messages[group]?.popFirst() {
            count -= 1
            if queue.contains(key), queue.retryEarly(key, at: now) { retries -= 1 }
        }
        if messages[group]?.isEmpty == true { messages[group] = nil }
    }

    private mutating func forgetIfOld(at now: Instant) {
        if now - lastAddedAt > Self.retention { self = ThrottledMessages() }
    }
}

extension MessageQueue {
    /// Makes the recipients due that wait for a later retry. Returns false if there is none.
    @discardableResult
    mutating func retryEarly(_ key: MessageKey, at now: Instant) -> Bool {
        guard !self[key].isScheduled else { return false }
        var isAnyDue = false
        for position in self[key].recipients.indices {
            guard case .waiting(let due) = self[key].recipients[position].state, due > now else { continue }
            self[key].wait(position, until: now)
            isAnyDue = true
        }
        schedule(key)
        return isAnyDue
    }
}
