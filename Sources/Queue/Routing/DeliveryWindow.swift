package import Primitives

/// The days and local times at which a route may deliver.
package struct DeliveryWindow: Hashable, Sendable {
    /// The time zone's offset from UTC, in effect from `from` on.
    package struct UTCOffsetChange: Hashable, Sendable {
        package var from: WallTime
        package var seconds: Int

        package init(from: WallTime, seconds: Int) {
            self.from = from
            self.seconds = seconds
        }
    }

    private static let minutesPerDay = 24 * 60

    /// In minutes after local midnight. If `closes` is before `opens`, the window extends past midnight. Equal values
    /// mean 24 hours.
    package var opens: Int
    package var closes: Int
    /// The weekdays on which the window opens; 0 is Sunday.
    package var days: Set<Int>
    /// Sorted by time. The first offset also applies to all earlier times.
    package var offsets: [UTCOffsetChange]

    package init(opens: Int, closes: Int, days: Set<Int>, offsets: [UTCOffsetChange]) {
        self.opens = opens
        self.closes = closes
        self.days = days
        self.offsets = offsets
    }

    /// When the window opens next; nil while it is open.
    ///
    /// The window is open whenever the local clock shows a time in it, so a repeated hour counts twice. If a clock change
    /// skips the whole window, it opens at the change and stays open for its usual length.
    package func nextOpening(after now: WallTime) -> WallTime? {
        var next = offsets.firstIndex { $0.from > now } ?? offsets.count
        var time = now
        // One iteration for each period in which the UTC offset is constant.
        while true {
            let offset = offsets.isEmpty ? 0 : offsets[max(0, next - 1)].seconds
            guard let local = localOpening(closingAfter: time + .seconds(offset)) else { return now + .days(1) }
            let opening = replacesSkippedWindow(time, change: next - 1) ? time : max(time, local + .seconds(-offset))
            if next == offsets.count || opening < offsets[next].from { return opening == now ? nil : opening }
            time = offsets[next].from
            next += 1
        }
    }

    private var length: Duration {
        .minutes(Int64(closes - opens + (closes > opens ? 0 : DeliveryWindow.minutesPerDay)))
    }

    /// The start of the first window that closes after `local`, in local time. Nil if `days` is empty.
    private func localOpening(closingAfter local: WallTime) -> WallTime? {
        let civil = local.civil
        let sinceMidnight = ((civil.hour * 60 + civil.minute) * 60 + civil.second) * 1000 + civil.millisecond
        let midnight = WallTime(milliseconds: local.milliseconds - Int64(sinceMidnight))
        for ahead in -1...7 where days.contains((civil.weekday + ahead + 7) % 7) {
            let opening = midnight + .minutes(Int64(ahead * DeliveryWindow.minutesPerDay + opens))
            if opening + length > local { return opening }
        }
        return nil
    }

    /// Whether the clock change at `offsets[change]` skipped a whole window, and the replacement window is still open at `time`.
    private func replacesSkippedWindow(_ time: WallTime, change: Int) -> Bool {
        guard change > 0, time < offsets[change].from + length else { return false }
        let gapStart = offsets[change].from + .seconds(offsets[change - 1].seconds)
        let gapEnd = offsets[change].from + .seconds(offsets[change].seconds)
        return localOpening(closingAfter: gapStart).map { $0 >= gapStart && $0 + length <= gapEnd } ?? false
    }
}
