package import Primitives

/// Distinguishes a client that is pausing between messages or requests from one that has nothing more to send.
package struct ClientIdleDetector: Sendable {
    /// After this much silence a client counts as idle, however long its earlier pauses were.
    package static let maximumIdleThreshold = Duration.seconds(10)
    private static let minimumIdleThreshold = Duration.seconds(3)

    private var longestPause = Duration.zero

    package init() {}

    package mutating func recordPause(_ pause: Duration) {
        if pause < ClientIdleDetector.maximumIdleThreshold { longestPause = max(longestPause, pause) }
    }

    /// Whether the client has been silent for twice its longest pause, limited to the range from `minimumIdleThreshold`
    /// to `maximumIdleThreshold`.
    package func isIdle(since: Instant, at now: Instant) -> Bool {
        now - since
            >= min(
                max(longestPause * 2, ClientIdleDetector.minimumIdleThreshold), ClientIdleDetector.maximumIdleThreshold)
    }
}
