internal import Primitives
internal import Routing

/// The timing of `reviewStalls`.
struct StallReviewTimer: Sendable {
    private var lastReview = Instant(nanoseconds: 0)
    /// When a job was last queued or started. Reviews become rarer while nothing happens.
    private var lastActivity = Instant(nanoseconds: 0)
    /// When the next pass over the waiting jobs may begin.
    private var nextCongestionPass = Instant(nanoseconds: 0)

    var nextReview: Instant {
        // Every turn of the loop asks for this, and dividing a `Duration` takes 128-bit arithmetic.
        let interval = Duration.nanoseconds((lastReview.nanoseconds - lastActivity.nanoseconds) / 32)
        return lastReview + min(max(.milliseconds(500), interval), .seconds(10))
    }

    mutating func recordActivity(at now: Instant) { lastActivity = now }

    /// Returns false if no review is due.
    mutating func beginReview(at now: Instant) -> Bool {
        guard now >= nextReview else { return false }
        lastReview = now
        return true
    }

    /// Returns false if it is too soon: a large backlog that cannot move must not keep the loop busy.
    mutating func beginCongestionPass(over slots: Int, at now: Instant) -> Bool {
        guard now >= nextCongestionPass else { return false }
        nextCongestionPass = now + .microseconds(10) * slots
        return true
    }
}

typealias StalledConnection = (id: ConnectionID, lane: UpstreamID, wait: Duration)
