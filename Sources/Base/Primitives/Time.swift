/// A point in time on the monotonic clock that includes suspended time (`CLOCK_BOOTTIME`), in nanoseconds.
///
/// Leases, deadlines and schedules of the running process use it. It is meaningless on another machine or after a
/// reboot. The type is public and inlinable, because every event compares a dozen instants.
public struct Instant: Hashable, Comparable, Sendable {
    /// Nanoseconds since the clock's arbitrary origin.
    public var nanoseconds: Int64

    /// Creates the instant this many nanoseconds after the clock's origin.
    @inlinable public init(nanoseconds: Int64) { self.nanoseconds = nanoseconds }

    /// An instant later than any other.
    @inlinable public static var distantFuture: Instant { Instant(nanoseconds: .max) }

    /// Whether two instants are equal.
    @inlinable public static func == (a: Instant, b: Instant) -> Bool { a.nanoseconds == b.nanoseconds }

    /// Whether `a` is earlier than `b`.
    @inlinable public static func < (a: Instant, b: Instant) -> Bool { a.nanoseconds < b.nanoseconds }

    /// Adds a duration, saturating instead of overflowing.
    @inlinable public static func + (a: Instant, b: Duration) -> Instant {
        let (sum, overflow) = a.nanoseconds.addingReportingOverflow(b.nanoseconds)
        return overflow ? (b.nanoseconds < 0 ? Instant(nanoseconds: .min) : .distantFuture) : Instant(nanoseconds: sum)
    }

    /// The time from `b` to `a`, saturating instead of overflowing.
    @inlinable public static func - (a: Instant, b: Instant) -> Duration {
        let (difference, overflow) = a.nanoseconds.subtractingReportingOverflow(b.nanoseconds)
        return .nanoseconds(overflow ? (a < b ? .min : .max) : difference)
    }
}

/// Milliseconds since 1970-01-01T00:00:00Z by the wall clock, which may step.
///
/// It is used for timestamps and retry schedules, but never to decide journal ownership (`protocol.md`, 'Names').
public struct WallTime: Hashable, Comparable, Sendable {
    /// Milliseconds since the Unix epoch.
    public var milliseconds: Int64

    /// Creates the time this many milliseconds after the Unix epoch.
    @inlinable public init(milliseconds: Int64) { self.milliseconds = milliseconds }

    package static var epoch: WallTime { WallTime(milliseconds: 0) }
    /// The largest difference at which two wall clocks are considered to agree. A larger jump of one clock is a *step*.
    private static let maximumSkewMilliseconds: UInt64 = 60_000
    /// After a node starts or its clock steps, mail and events are retried for this long before they may expire.
    package static var expiryGracePeriod: Duration { .seconds(600) }

    /// Whether `a` is earlier than `b`.
    @inlinable public static func < (a: WallTime, b: WallTime) -> Bool { a.milliseconds < b.milliseconds }

    /// Adds a duration, saturating instead of overflowing.
    public static func + (a: WallTime, b: Duration) -> WallTime {
        let (sum, overflow) = a.milliseconds.addingReportingOverflow(b.milliseconds)
        return WallTime(milliseconds: overflow ? (b.milliseconds < 0 ? .min : .max) : sum)
    }

    /// The time from `b` to `a`. It saturates, so that a wildly wrong wall clock cannot cause a trap.
    public static func - (a: WallTime, b: WallTime) -> Duration {
        let (difference, overflow) = a.milliseconds.subtractingReportingOverflow(b.milliseconds)
        return .milliseconds(overflow ? (a < b ? .min : .max) : difference)
    }

    /// Whether the two times differ by at most a minute.
    package func agrees(with other: WallTime) -> Bool {
        let (difference, overflow) = milliseconds.subtractingReportingOverflow(other.milliseconds)
        return !overflow && difference.magnitude <= WallTime.maximumSkewMilliseconds
    }
}

/// Simultaneous readings of the monotonic clock and the wall clock. Take them after the event being handled has occurred.
package struct Now: Hashable, Sendable {
    package var instant: Instant
    package var wall: WallTime

    package init(instant: Instant, wall: WallTime) {
        self.instant = instant
        self.wall = wall
    }

    /// The wall time at which the monotonic clock read zero. It changes only when the wall clock is set.
    package var monotonicOrigin: WallTime {
        let (difference, overflow) = wall.milliseconds.subtractingReportingOverflow(instant.nanoseconds / 1_000_000)
        return overflow ? wall : WallTime(milliseconds: difference)
    }
}

extension Duration {
    /// Whole nanoseconds, saturating at ±292 years.
    @inlinable public var nanoseconds: Int64 { divided(by: 1_000_000_000) }

    /// Whole milliseconds, saturating.
    @inlinable public var milliseconds: Int64 { divided(by: 1_000_000_000_000_000) }

    /// Converts to a unit given in attoseconds. It is ten times faster than `components`, and is called several times per event.
    @inlinable @inline(__always)
    func divided(by unit: Int64) -> Int64 {
        let all = attoseconds
        // Most durations are under nine seconds, so they fit in 64 bits and avoid a 128-bit division.
        let low = Int64(truncatingIfNeeded: all)
        return Int128(low) == all ? low / unit : Int64(clamping: all / Int128(unit))
    }

    package var inSeconds: Double { Double(nanoseconds) / 1e9 }

    package static func minutes(_ count: Int64) -> Duration { .seconds(count * 60) }
    package static func hours(_ count: Int64) -> Duration { .seconds(count * 3600) }
    package static func days(_ count: Int64) -> Duration { .seconds(count * 86400) }
}

extension WallTime {
    /// The civil date and time in UTC of this instant (proleptic Gregorian calendar, years 0 to 9999; clamped beyond).
    package var civil: CivilTime {
        let clamped = min(max(milliseconds, -62_167_219_200_000), 253_402_300_799_999)
        let millisecond = Int(((clamped % 1000) + 1000) % 1000)
        let seconds = (clamped - Int64(millisecond)) / 1000
        var days = seconds / 86400
        var rest = seconds % 86400
        if rest < 0 {
            rest += 86400
            days -= 1
        }
        // Days to civil date (Howard Hinnant, 'chrono-Compatible Low-Level Date Algorithms', 2014).
        let z = days + 719_468
        let era = (z >= 0 ? z : z - 146_096) / 146_097
        let dayOfEra = z - era * 146_097
        let yearOfEra = (dayOfEra - dayOfEra / 1460 + dayOfEra / 36_524 - dayOfEra / 146_096) / 365
        let dayOfYear = dayOfEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
        let m = (5 * dayOfYear + 2) / 153
        let month = m < 10 ? m + 3 : m - 9
        return CivilTime(
            year: Int(yearOfEra + era * 400 + (month <= 2 ? 1 : 0)), month: Int(month),
            day: Int(dayOfYear - (153 * m + 2) / 5 + 1),
            hour: Int(rest / 3600), minute: Int(rest % 3600 / 60), second: Int(rest % 60), millisecond: millisecond,
            weekday: Int(((days + 4) % 7 + 7) % 7))
    }

    /// The time in RFC 3339 format: `2026-11-24T12:04:31.123Z`.
    package var rfc3339: String {
        let c = civil
        return "\(padded(c.year, 4))-\(padded(c.month, 2))-\(padded(c.day, 2))T\(timeOfDayText)Z"
    }

    /// The time of day in UTC: `12:04:31.123`.
    package var timeOfDayText: String {
        let c = civil
        return "\(padded(c.hour, 2)):\(padded(c.minute, 2)):\(padded(c.second, 2)).\(padded(c.millisecond, 3))"
    }

    /// The time as a mail header date: `Tue, 24 Nov 2026 12:04:31 +0000` (RFC 5322 §3.3).
    package var rfc5322: String {
        let c = civil
        return "\(c.weekdayName), \(c.day) \(c.monthName) \(padded(c.year, 4)) "
            + "\(padded(c.hour, 2)):\(padded(c.minute, 2)):\(padded(c.second, 2)) +0000"
    }
}

/// A date and time of day in UTC. `weekday` is 0 for Sunday.
package struct CivilTime: Hashable, Sendable {
    package var year, month, day, hour, minute, second, millisecond, weekday: Int

    private static let weekdays: [StaticString] = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"]
    private static let months: [StaticString] = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ]

    package var weekdayName: StaticString { CivilTime.weekdays[weekday] }
    package var monthName: StaticString { CivilTime.months[month - 1] }

    /// 1 to 12 for a three-letter English month name in any case.
    package static func month(named name: some StringProtocol) -> Int? {
        months.firstIndex { $0.description.lowercased() == name.lowercased() }.map { $0 + 1 }
    }
}

private func padded(_ value: Int, _ width: Int) -> String {
    let digits = String(value)
    return digits.utf8.count >= width ? digits : String(repeating: "0", count: width - digits.utf8.count) + digits
}
