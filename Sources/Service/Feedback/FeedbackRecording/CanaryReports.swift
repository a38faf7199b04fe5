package import Feedback
internal import Primitives
internal import Synchronization

/// Keeps the reports on canaries away from the history, webhooks and the router, and holds them for the canaries. Thread-safe.
package final class CanaryReports: Sendable {
    /// What is known of one upstream's recent canaries.
    package struct Expectation: Sendable {
        package var remoteIDs: Set<String> = []
        /// Whether a canary's `250` is not known here yet, so that any event may turn out to be about it.
        package var lacksRemoteID = false

        package init() {}
    }

    private struct State {
        var expectations: [String: Expectation] = [:]
        var held: [(event: ReportedEvent, upstream: String)] = []
    }

    private static let maximumHeld = 10_000

    private let state = Mutex(State())

    /// Returns the events that are not certainly about a canary.
    func divert(_ events: [ReportedEvent], from upstream: String) -> [ReportedEvent] {
        state.withLock { state in
            let expected = state.expectations[upstream]
            return events.filter { event in
                let isCanary = event.canaryID != nil || expected?.remoteIDs.contains(event.remoteID) == true
                if isCanary || expected?.lacksRemoteID == true, state.held.count < Self.maximumHeld {
                    state.held.append((event, upstream))
                }
                return !isCanary
            }
        }
    }

    /// Replaces the expectations, which are keyed by upstream, and returns the events on canaries.
    package func take(expecting expectations: [String: Expectation]) -> [(event: ReportedEvent, upstream: String)] {
        func isCanary(_ event: ReportedEvent, _ upstream: String) -> Bool {
            event.canaryID != nil || expectations[upstream]?.remoteIDs.contains(event.remoteID) == true
        }
        return state.withLock { state in
            state.expectations = expectations
            defer { state.held.removeAll { isCanary($0, $1) || expectations[$1]?.lacksRemoteID != true } }
            return state.held.filter(isCanary)
        }
    }
}
