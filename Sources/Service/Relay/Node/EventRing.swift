internal import EventLoop
package import Logging
internal import Node
package import Primitives
internal import Synchronization

/// A ring buffer of recent events for `baton events`, such as takeovers and upstream failures. It omits per-message events.
package final class EventRing: Sendable {
    package struct Event: Sendable {
        /// Counts from 1 at each start of the process.
        package var sequence: UInt64
        package var time: WallTime
        package var node: String
        package var name: String
        package var fields: [LogWriter.Field]
    }

    package static let capacity = 10_000

    private struct State: Sendable {
        var events = Deque<Event>()
        var lastSequence: UInt64 = 0
    }

    private let node: String
    private let state = Mutex(State())

    init(node: String) { self.node = node }

    // MARK: Thread-safe access

    /// Returns events oldest first. A sequence number beyond the last one is from an earlier process, and selects all events.
    package func events(after sequence: UInt64, limit: Int = EventRing.capacity) -> [Event] {
        state.withLock { state in
            let after = sequence > state.lastSequence ? 0 : sequence
            let count = min(UInt64(state.events.count), state.lastSequence - after)
            let first = state.events.count - Int(count)
            return (first..<state.events.count).prefix(max(0, limit)).map { state.events[$0] }
        }
    }

    package func add(_ name: StaticString, _ fields: [LogWriter.Field] = []) {
        let now = Clock.wall()
        state.withLock { state in
            state.lastSequence += 1
            state.events.append(
                Event(sequence: state.lastSequence, time: now, node: node, name: name.description, fields: fields))
            if state.events.count > EventRing.capacity { _ = state.events.popFirst() }
        }
    }

    func add(_ logEvent: LogEvent) {
        guard logEvent.belongsInEventRing else { return }
        let (name, fields) = logEvent.nameAndFields
        add(name, fields)
    }
}

extension LogEvent {
    fileprivate var belongsInEventRing: Bool {
        switch self {
        case .accepted, .result, .done, .suppressed, .resent: false
        default: true
        }
    }
}
