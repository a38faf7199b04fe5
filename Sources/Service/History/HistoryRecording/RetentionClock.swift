internal import EventLoop
internal import Primitives
internal import Synchronization

/// Keeps a wrong clock from deleting history (`protocol.md`, 'Time').
package enum RetentionClock {
    private static let hasClockStepped = Atomic(false)

    /// The current time for expiring records. Nil until a majority agrees on the time, and for a while after a clock step.
    static func timeForDeletion(retention: Duration) -> WallTime? {
        Clock.agreedWall(
            grace: hasClockStepped.load(ordering: .acquiring) ? min(retention, WallTime.expiryGracePeriod) : .zero)
    }

    /// Call this before `Clock` adopts a time that differs from the one agreed before.
    package static func recordStep() { hasClockStepped.store(true, ordering: .releasing) }
}
