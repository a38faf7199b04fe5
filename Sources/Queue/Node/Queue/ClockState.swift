internal import Primitives

/// How far the node trusts its wall time for what cannot be undone: expiry, deletion and scheduled sends (`protocol.md`, 'Time').
struct ClockState: Sendable {
    private static let recheckInterval = Duration.seconds(5)

    /// False from the start until a majority of the nodes' clocks have agreed.
    var isAgreed = true
    /// The time stepped before it was agreed, so the due times that were computed at the start are wrong.
    private(set) var wasCorrected = false
    private let began: Instant
    private var steppedAt: Instant?
    private var origin: WallTime

    init(at now: Now) { (began, origin) = (now.instant, now.origin) }

    /// Returns the size of the step, if the wall clock has stepped since the last call. Slow drift never adds up to a step.
    mutating func observe(_ now: Now) -> Duration? {
        let before = origin
        origin = now.origin
        guard !origin.agrees(with: before) else { return nil }
        steppedAt = now.instant
        if !isAgreed { wasCorrected = true }
        return origin - before
    }

    /// Whether a message's age may be held against this limit. After a start or a step it first gets real retries.
    func mayEnforce(_ limit: Duration, _ now: Now) -> Bool {
        isAgreed && now.instant - began >= min(limit, WallTime.gracePeriod)
            && steppedAt.map { now.instant - $0 >= WallTime.gracePeriod } ?? true
    }

    /// For an action that is planned for `time` and due by the monotonic clock: until when it must wait, or nil to proceed.
    func postponement(of time: WallTime, _ now: Now) -> Instant? {
        guard isAgreed else { return now.instant + ClockState.recheckInterval }
        return wasCorrected && time > now.wall ? now.instant + (time - now.wall) : nil
    }
}
