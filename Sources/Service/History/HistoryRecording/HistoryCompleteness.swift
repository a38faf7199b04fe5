internal import EventLoop
internal import Primitives
internal import Synchronization

/// Up to when the history has every committed frame: the start of the last pass over the journals that read all of them.
///
/// The history is *behind* while passes do not end. It is *in doubt* while they end, but cannot read frames that may be
/// committed, as in a journal without an owner. Queries report both. Only the former is a fault of the history.
final class HistoryCompleteness: Sendable {
    private struct State {
        var time = WallTime.epoch
        /// The start of the last pass that ended. It is later than `time` while the history is in doubt.
        var readUpTo = WallTime.epoch
        var isInDoubt = false
        /// Nil until a pass of this process has ended.
        var passBegan: Instant?
        var followingSince = Clock.instant()
    }

    private let state = Mutex(State())

    var time: WallTime { state.withLock { $0.time } }

    var readUpTo: WallTime { state.withLock { $0.readUpTo } }

    /// How long this process has been behind. The time in which the node was stopped does not count.
    var lag: Duration { state.withLock { Clock.instant() - max($0.passBegan ?? $0.followingSince, $0.followingSince) } }

    /// Like `time`, but nil if the history has everything that was committed before this moment.
    func time(ifBefore moment: Instant) -> WallTime? {
        state.withLock { !$0.isInDoubt && $0.passBegan.map { $0 >= moment } == true ? nil : $0.time }
    }

    /// Takes the time that an earlier process stored.
    func restore(_ stored: WallTime) {
        state.withLock { if $0.passBegan == nil { ($0.time, $0.readUpTo) = (stored, stored) } }
    }

    func recordPass(began: Now, isInDoubt: Bool) {
        state.withLock { state in
            (state.readUpTo, state.passBegan, state.isInDoubt) = (began.wall, began.instant, isInDoubt)
            if !isInDoubt { state.time = began.wall }
        }
    }

    /// Call this while the history is off, when nothing is late.
    func restartLag() { state.withLock { $0.followingSince = Clock.instant() } }
}
