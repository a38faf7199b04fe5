internal import Primitives

/// Decides whether the wall clock is safe for irreversible actions: expiry, deletion and scheduled sends (`protocol.md`, 'Time').
struct ClockState: Sendable {
    private static let recheckInterval = Duration.seconds(5)

    /// False from the start until a majority of the nodes' clocks have agreed.
    private(set) var isAgreedByMajority = true
    /// Whether the wall clock jumped before the nodes had agreed on the time, which makes the due times from start-up wrong.
    private(set) var steppedBeforeAgreement = false
    private let began: Instant
    private var steppedAt: Instant?
    private var wallTimeAtMonotonicZero: WallTime
    private var originBeforeSetbacks: WallTime?

    init(at now: Now) { (began, wallTimeAtMonotonicZero) = (now.instant, now.monotonicOrigin) }

    mutating func setAgreed(_ isAgreed: Bool) { self.isAgreedByMajority = isAgreed }

    /// Whether the wall clock has been set back by over a second, which need not be a jump. Call it before `detectStep`.
    mutating func detectSetback(_ now: Now) -> Bool {
        guard now.monotonicOrigin.milliseconds + 1000 < wallTimeAtMonotonicZero.milliseconds else { return false }
        originBeforeSetbacks = max(wallTimeAtMonotonicZero, originBeforeSetbacks ?? .epoch)
        return true
    }

    /// How far the wall clock has been set back in all. For mail that arrived between two steps, that is too much.
    func setback(at now: Now) -> Duration { originBeforeSetbacks.map { max(.zero, $0 - now.monotonicOrigin) } ?? .zero }

    /// Returns the size of the jump, if the wall clock has jumped since the last call. Slow drift is never reported as a jump.
    mutating func detectStep(_ now: Now) -> Duration? {
        let before = wallTimeAtMonotonicZero
        wallTimeAtMonotonicZero = now.monotonicOrigin
        guard !wallTimeAtMonotonicZero.agrees(with: before) else { return nil }
        steppedAt = now.instant
        if !isAgreedByMajority { steppedBeforeAgreement = true }
        return wallTimeAtMonotonicZero - before
    }

    /// Whether an age limit may be enforced. A grace period follows each start or clock jump, so that mail is retried first.
    func mayEnforceAgeLimit(_ limit: Duration, _ now: Now) -> Bool {
        isAgreedByMajority && now.instant - began >= min(limit, WallTime.expiryGracePeriod)
            && steppedAt.map { now.instant - $0 >= WallTime.expiryGracePeriod } ?? true
    }

    /// Rechecks an action planned for wall time `time` when its monotonic timer fires. Returns a new due time, or nil to proceed.
    func postponement(of time: WallTime, _ now: Now) -> Instant? {
        guard isAgreedByMajority else { return now.instant + ClockState.recheckInterval }
        return steppedBeforeAgreement && time > now.wall ? now.instant + (time - now.wall) : nil
    }
}
