internal import Primitives

/// How many messages or recipients this node has sent today under a daily limit, and how many it has durably reserved.
///
/// The node's cluster record holds the reservation. The node sends more than that only after a higher reservation is on disk, so
/// after a crash the recorded value is at least the amount used.
struct DailyQuotaUsage: Hashable, Sendable {
    /// The minimum time between two writes of the reservation, unless mail is waiting for a higher one.
    static let writeInterval = Duration.seconds(3)
    /// A write is assumed to be durable after this time, even without a confirmation.
    private static let assumedDurableAfter = Duration.seconds(1)

    /// The number of the day since 1970, in UTC; nil before the wall clock is known.
    private(set) var day: Int?
    private(set) var used = 0
    private var durableReservation = 0
    private var pendingReservation: (value: Int, at: Instant)?
    private(set) var writtenAt: Instant?
    /// Whether this node wrote its reservation so recently that one written by a peer at the same time may not have arrived yet.
    private(set) var mayConflictWithPeer = false
    /// The count that a previous process of this node recorded. It is included in `used`.
    private var previousProcessCount = 0
    /// For each hour of the day so far, the last value of `used` that `record(hour:)` saw in that hour.
    private(set) var cumulativeHourlyCounts: [Int] = []

    mutating func begin(day: Int) {
        self = DailyQuotaUsage()
        self.day = day
    }

    /// Applies this node's own cluster record: either a previous process's count, or the confirmation of a pending
    /// write.
    mutating func applyOwnRecord(_ record: DailyUsageRecord) {
        if writtenAt == nil {
            if record.usageUpperBound > previousProcessCount { cumulativeHourlyCounts = record.cumulativeHourlyCounts }
            let value = max(record.usageUpperBound, previousProcessCount)
            used += value - previousProcessCount
            previousProcessCount = value
            durableReservation = max(durableReservation, value)
        } else if let pendingReservation, record.usageUpperBound >= pendingReservation.value {
            durableReservation = pendingReservation.value
            self.pendingReservation = nil
        }
    }

    /// The durable reservation, which `used` must not exceed.
    mutating func reserved(at now: Instant) -> Int {
        if let waiting = pendingReservation, now - waiting.at >= DailyQuotaUsage.assumedDurableAfter {
            durableReservation = waiting.value
            pendingReservation = nil
        }
        return durableReservation
    }

    mutating func consume(_ amount: Int) { used += amount }

    mutating func giveBack(_ amount: Int) {
        used = max(previousProcessCount, used - amount)
        for hour in cumulativeHourlyCounts.indices where cumulativeHourlyCounts[hour] > used {
            cumulativeHourlyCounts[hour] = used
        }
    }

    /// Attributes the use since the last call to this hour of the day.
    mutating func record(hour: Int) {
        while cumulativeHourlyCounts.count <= hour { cumulativeHourlyCounts.append(cumulativeHourlyCounts.last ?? 0) }
        cumulativeHourlyCounts[cumulativeHourlyCounts.count - 1] = used
    }

    /// The next reservation to write; nil if no write is due.
    ///
    /// - Parameters:
    ///   - ahead: The additional use expected during the next few writes; at least 1.
    ///   - allotment: This node's share, which caps the reservation.
    ///   - need: The size of the largest transaction that had to wait for this limit since the last call.
    mutating func takeReservationToWrite(ahead: Int, allotment: Int, need: Int, isIdle: Bool, at now: Instant) -> Int? {
        let age = writtenAt.map { now - $0 } ?? DailyQuotaUsage.writeInterval
        mayConflictWithPeer = age < DailyQuotaUsage.assumedDurableAfter
        let reserved = reserved(at: now)
        let isWaiting = !isIdle && used + max(1, need) > reserved
        guard pendingReservation == nil, age >= DailyQuotaUsage.writeInterval || isWaiting else { return nil }
        let next = max(used, min(used + ahead, allotment))
        if next < reserved {
            // Lower the reservation only when idle: other nodes cannot use the surplus anyway while this node is alive.
            guard isIdle, reserved - next > ahead else { return nil }
            durableReservation = next
        } else {
            guard next > reserved, isWaiting || used + (ahead + 1) / 2 > reserved else { return nil }
            pendingReservation = (next, now)
        }
        writtenAt = now
        mayConflictWithPeer = true
        return next
    }

    static func == (a: DailyQuotaUsage, b: DailyQuotaUsage) -> Bool {
        a.day == b.day && a.used == b.used && a.durableReservation == b.durableReservation
            && a.pendingReservation?.value == b.pendingReservation?.value
    }
    func hash(into hasher: inout Hasher) {
        hasher.combine(day)
        hasher.combine(used)
    }
}

/// Converts between wall times and UTC day numbers, counted from 1970-01-01.
enum UTCDay {
    private static let millisecondsPerDay: Int64 = 86_400_000

    static func number(of wall: WallTime) -> Int {
        Int((wall.milliseconds - (wall.milliseconds < 0 ? millisecondsPerDay - 1 : 0)) / millisecondsPerDay)
    }

    static func start(of day: Int) -> WallTime {
        let (product, overflow) = Int64(day).multipliedReportingOverflow(by: millisecondsPerDay)
        return WallTime(milliseconds: overflow ? (day < 0 ? .min : .max) : product)
    }
}
