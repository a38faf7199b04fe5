internal import Glibc
package import Primitives

/// The system's clocks. Each call reads them again, which takes about 20 ns and no system call.
package enum Clock {
    package static func now() -> Now { Now(instant: instant(), wall: wall()) }

    /// Reads `CLOCK_BOOTTIME`, which is monotonic and includes suspended time.
    package static func instant() -> Instant { Instant(nanoseconds: read(CLOCK_BOOTTIME)) }

    package static func wall() -> WallTime { WallTime(milliseconds: read(CLOCK_REALTIME) / 1_000_000) }

    private static func read(_ clock: clockid_t) -> Int64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }
}
