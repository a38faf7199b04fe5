internal import Primitives

/// The messages that wait for something other than their retry time, and the lifetimes that limit all waiting.
struct Waits: Sendable {
    var stalled: StalledMessages
    var destinations = Destinations()
    var upstreams = UpstreamWaits()
    var review = QueueReview()
    var lifetimes: Lifetimes

    /// Makes all parked and stalled recipients of the message due again.
    mutating func unpark(_ key: MessageKey, in queue: inout MessageQueue, _ now: Now) {
        stalled.endStall(of: key, in: &queue, now)
        if destinations.parkedCount == 0 { return }
        leaveParked(queue[key].recipients.indices, of: key, in: &queue, now)
    }

    /// Makes these recipients due if they are parked or stalled, and removes the entries that no other recipient uses.
    mutating func leaveParked(
        _ positions: some Sequence<Int>, of key: MessageKey, in queue: inout MessageQueue, _ now: Now
    ) {
        var unused: Set<ParkedKey> = []
        for position in positions {
            if queue[key].recipients.state(position) == .stalled { stalled.endStall(of: key, in: &queue, now) }
            guard case .parked(let entry) = queue[key].recipients.state(position) else { continue }
            queue[key].recipients[position].state = .waiting(until: now.instant)
            unused.insert(entry)
        }
        guard !unused.isEmpty else { return }
        for position in queue[key].recipients.indices {
            if case .parked(let entry) = queue[key].recipients.state(position) { unused.remove(entry) }
        }
        for entry in unused.sorted(by: { $0.number < $1.number }) { destinations.unpark(entry) }
    }

    /// Removes a parked entry, makes its recipients due, and returns their positions.
    mutating func takeParked(_ entry: ParkedKey, of key: MessageKey, in queue: inout MessageQueue, _ now: Now) -> [Int]
    {
        let taken = queue[key].recipients.indices.filter { queue[key].recipients[$0].state == .parked(entry) }
        for position in taken { queue[key].recipients[position].state = .waiting(until: now.instant) }
        destinations.unpark(entry)
        return taken
    }
}
