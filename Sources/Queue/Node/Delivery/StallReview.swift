internal import Cluster
internal import Journal
internal import Primitives

/// The timing of `reviewStalls`.
struct StallReview: Sendable {
    private var last = Instant(nanoseconds: 0)
    /// When a job was last queued or started. Reviews become rarer while nothing happens.
    private var lastActivity = Instant(nanoseconds: 0)
    /// When the next pass over the waiting jobs may begin.
    private var nextPass = Instant(nanoseconds: 0)

    var next: Instant { last + min(max(.milliseconds(500), (last - lastActivity) / 32), .seconds(10)) }

    mutating func recordActivity(at now: Instant) { lastActivity = now }

    /// Returns false if no review is due.
    mutating func beginReview(at now: Instant) -> Bool {
        guard now >= next else { return false }
        last = now
        return true
    }

    /// Returns false if it is too soon: a large backlog that cannot move must not keep the loop busy.
    mutating func beginPass(over slots: Int, at now: Instant) -> Bool {
        guard now >= nextPass else { return false }
        nextPass = now + .microseconds(10) * slots
        return true
    }
}

typealias StalledConnection = (id: ConnectionID, lane: Int, wait: Duration)
