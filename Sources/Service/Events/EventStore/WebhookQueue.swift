internal import MailEvents
internal import Primitives

/// An event from a webhook's backlog. It is a class because events are large, and are moved several times.
final class QueuedEvent: Sendable {
    /// The key of the backlog entry, and the event's position in that entry's batch.
    let key: String
    let position: Int
    /// The most events in this event's request.
    let batchLimit: Int
    let event: MailEvent

    init(_ event: MailEvent, key: String, position: Int, batchLimit: Int) {
        (self.event, self.key, self.position, self.batchLimit) = (event, key, position, batchLimit)
    }
}

/// The part of a webhook's backlog that is in memory, and the order in which it is sent.
///
/// Requests alternate between the oldest events and the newest. New events take turns by user and list, because a running
/// broadcast's events are new too.
struct WebhookQueue: Sendable {
    private struct FlowKey: Hashable {
        let user: String
        let list: String
    }

    private struct Flow {
        let key: FlowKey
        /// The events that arrived together, oldest group first. No group is empty.
        var groups: [ArraySlice<QueuedEvent>]

        var count: Int { groups.reduce(0) { $0 + $1.count } }
    }

    static let maximumNewEvents = 4000
    /// The maximum size of a request body in bytes, modelled on SendGrid.
    private static let maximumBodyBytes = 700_000

    private var old = Deque<QueuedEvent>()
    private var flows: [Flow] = []
    private var isTurnOfNewest = false
    /// Which flow is next. With one counter for both, each of two flows would always be served from the same end.
    private var turns = (oldest: 0, newest: 0)

    var isEmpty: Bool { old.isEmpty && flows.isEmpty }
    var oldCount: Int { old.count }

    mutating func addOld(_ events: [QueuedEvent]) { for event in events { old.append(event) } }

    mutating func putBack(_ events: [QueuedEvent]) { for event in events.reversed() { old.prepend(event) } }

    mutating func addNew(_ events: [QueuedEvent]) {
        var groups = Dictionary(grouping: events) {
            FlowKey(user: $0.event.message.user, list: $0.event.message.unsubscribeList)
        }
        for index in flows.indices {
            if let group = groups.removeValue(forKey: flows[index].key) { flows[index].groups.append(group[...]) }
        }
        flows += groups.map { Flow(key: $0.key, groups: [$0.value[...]]) }
    }

    /// Removes the oldest events of the largest flows, until `maximumNewEvents` are left.
    mutating func removeExcess() -> [QueuedEvent] {
        var removed: [QueuedEvent] = []
        var counts = flows.map(\.count)
        let excess = counts.reduce(0, +) - Self.maximumNewEvents
        while removed.count < excess, let largest = counts.indices.max(by: { counts[$0] < counts[$1] }) {
            let group = flows[largest].groups.removeFirst()
            counts[largest] -= group.count
            removed += group
        }
        flows.removeAll { $0.groups.isEmpty }
        return removed
    }

    mutating func removeAll() -> [QueuedEvent] {
        defer { flows = [] }
        return old.drain() + flows.flatMap { $0.groups.joined() }
    }

    /// Removes the events for the next request.
    mutating func nextRequest() -> [QueuedEvent] {
        defer { isTurnOfNewest.toggle() }
        guard let first = nextEvent(if: { _ in true }) else { return [] }
        var (request, room) = ([first], Self.maximumBodyBytes - first.event.estimatedSize)
        while request.count < first.batchLimit,
            let next = nextEvent(if: { $0.batchLimit == first.batchLimit && $0.event.estimatedSize <= room })
        {
            request.append(next)
            room -= next.event.estimatedSize
        }
        return request
    }

    private mutating func nextEvent(if fits: (QueuedEvent) -> Bool) -> QueuedEvent? {
        guard !flows.isEmpty, isTurnOfNewest || old.isEmpty else {
            return old.first.map(fits) == true ? old.popFirst() : nil
        }
        let flow = (isTurnOfNewest ? turns.newest : turns.oldest) % flows.count
        let group = isTurnOfNewest ? flows[flow].groups.count - 1 : 0
        guard let event = flows[flow].groups[group].first, fits(event) else { return nil }
        if isTurnOfNewest { turns.newest = flow + 1 } else { turns.oldest = flow + 1 }
        flows[flow].groups[group].removeFirst()
        if flows[flow].groups[group].isEmpty { flows[flow].groups.remove(at: group) }
        if flows[flow].groups.isEmpty { flows.remove(at: flow) }
        return event
    }
}

extension MailEvent {
    /// The approximate size of the event's JSON, in bytes.
    fileprivate var estimatedSize: Int {
        let labels =
            message.tags.reduce(0) { $0 + $1.utf8.count + 3 }
            + message.metadata.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count + 6 }
        return 500 + reply.utf8.count + linkOrListName.utf8.count + userAgent.utf8.count + labels
    }
}
