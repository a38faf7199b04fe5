internal import Glibc
package import Primitives
internal import Synchronization

/// The process's clocks. Each call reads them again, which takes about 20 ns and no system call.
///
/// The wall time is the system clock's time, unless that disagrees with a majority of the nodes (`protocol.md`, 'Time').
package enum Clock {
    /// The `Now.monotonicOrigin` of the time that a majority last agreed on, in milliseconds.
    private static let agreedOriginMilliseconds = Atomic(unsetSentinel)
    /// The monotonic time, in nanoseconds, of the first agreement on the wall time, or of the latest jump in the agreed time.
    private static let agreedSinceNanoseconds = Atomic(unsetSentinel)
    private static let unsetSentinel = Int64.min

    package static func now() -> Now {
        let system = systemNow()
        let origin = agreedOriginMilliseconds.load(ordering: .acquiring)
        if origin == unsetSentinel || system.monotonicOrigin.agrees(with: WallTime(milliseconds: origin)) {
            return system
        }
        return Now(
            instant: system.instant, wall: WallTime(milliseconds: origin) + .nanoseconds(system.instant.nanoseconds))
    }

    /// Reads `CLOCK_BOOTTIME`, which is monotonic and includes suspended time.
    package static func instant() -> Instant { Instant(nanoseconds: read(CLOCK_BOOTTIME)) }

    package static func wall() -> WallTime { now().wall }

    /// This machine's own time, not adjusted to match the other nodes. Nodes compare these readings to detect a wrong clock.
    package static func systemNow() -> Now {
        Now(instant: instant(), wall: WallTime(milliseconds: read(CLOCK_REALTIME) / 1_000_000))
    }

    /// The wall time to use for deleting expired data. Nil until a majority has agreed on the time, and for `grace` after the
    /// first agreement or a jump in the agreed time.
    package static func agreedWall(grace: Duration = .zero) -> WallTime? {
        // Load in the reverse order of the stores in `adopt`, so that a new origin is never seen with the old
        // `agreedSinceNanoseconds`.
        let isAgreed = agreedOriginMilliseconds.load(ordering: .acquiring) != unsetSentinel
        let now = now()
        return isAgreed && instant() >= Instant(nanoseconds: agreedSinceNanoseconds.load(ordering: .acquiring)) + grace
            ? now.wall : nil
    }

    /// Adopts the wall time that a majority agrees on. That time advances with the monotonic clock until the next call.
    package static func adopt(origin: WallTime) {
        if !origin.agrees(with: WallTime(milliseconds: agreedOriginMilliseconds.load(ordering: .acquiring))) {
            agreedSinceNanoseconds.store(instant().nanoseconds, ordering: .releasing)
        }
        agreedOriginMilliseconds.store(origin.milliseconds, ordering: .releasing)
    }

    private static func read(_ clock: clockid_t) -> Int64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }
}
