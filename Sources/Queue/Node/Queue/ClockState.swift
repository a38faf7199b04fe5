internal import Primitives

/// Decides whether the wall clock is safe for irreversible actions: expiry, deletion and scheduled sends (`protocol.md`, 'Time').
struct ClockState: Sendable {
    private static let recheckInterval = Duration.seconds(5)

    /// False from the start until a majority of the nodes' clocks have agreed.
    private(set) var isAgreed = true
    /// Whether the wall clock jumped before the nodes had agreed on the time, which makes the due times from start-up wrong.
    private(set) var wasCorrected = false
    private let began: Instant
    private var steppedAt: Instant?
    private var origin: WallTime

    init(at now: Now) { (began, origin) = (now.instant, now.origin) }

    mutating func setAgreed(_ isAgreed: Bool) { self.isAgreed = isAgreed }

    /// Returns the size of the jump, if the wall clock has jumped since the last call. Slow drift is never reported as a jump.
    mutating func observe(_ now: Now) -> Duration? {
        let before = origin
        origin = now.origin
        guard !origin.agrees(with: before) else { return nil }
        steppedAt = now.instant
        if !isAgreed { wasCorrected = true }
        return origin - before
    }

    /// Whether an age limit may be enforced. A grace period follows each start or clock jump, so that mail is retried first.
    func mayEnforce(_ limit: Duration, _ now: Now) -> Bool {
        isAgreed && now.instant - began >= min(limit, WallTime.expiryGracePeriod)
            && steppedAt.map { now.instant - $0 >= WallTime.expiryGracePeriod } ?? true
    }

    /// Rechecks an action planned for wall time `time` when its monotonic timer fires. Returns a new due time, or nil to proceed.
    func postponement(of time: WallTime, _ now: Now) -> Instant? {
        guard isAgreed else { return now.instant + ClockState.recheckInterval }
        return wasCorrected && time > now.wall ? now.instant + (time - now.wall) : nil
    }
}
