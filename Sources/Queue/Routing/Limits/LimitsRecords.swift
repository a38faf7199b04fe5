package import Primitives

/// The cluster records that preserve daily counts and the start of warm-up plans across restarts.
///
/// `count/LIMIT/DAY/NODE` is an upper bound on that node's use, and only that node writes it. `warmup/SCOPE` is the
/// plan's first day; if two nodes write it at once, either value is acceptable.
///
/// A rolling limit is counted per UTC day too. Yesterday's use within the last 24 hours is subtracted from today's allowance.
extension Limits {
    /// Recorded counts are kept for at most `maximumCounters` limits, and `maximumWriters` nodes per limit. Further records are
    /// ignored, and only the nodes' shares then enforce the limit.
    private static let maximumCounters = 4096
    private static let maximumWriters = 256

    /// The cluster records `count/…` and `warmup/…` that are due. Pass each to `recordChanged` once it is stored.
    package mutating func recordsToWrite(at now: Now) -> [(key: String, value: [UInt8], expiry: WallTime)] {
        updateClock(now)
        if startedAt == nil { startedAt = now.instant }
        var records: [(key: String, value: [UInt8], expiry: WallTime)] = []
        for index in limiters.indices where limiters[index].kind == .day {
            guard let day = limiters[index].count.day, let clock else { continue }
            limiters[index].count.record(hour: clock.hour)
            let limiter = limiters[index]
            func write(_ record: CountRecord, day: Int) {
                records.append(("count/\(limiter.key)/\(day)/\(me)", record.encoded(), UTCDay.start(of: day + 2)))
            }
            if let final = limiters[index].finalCount.take() { write(final.record, day: final.day) }
            let rate = limiter.usage.rate(at: now.instant)
            let part = max(1, limiter.total / 200 / max(1, knownNodeCount))
            let waiting = max(limiter.lastPublishedDemand, limiter.largestRefusedAmount)
            let soon = max(Int(min(rate * 10, 1e9)), waiting)
            // Reserve little in advance, so that a crash wastes at most a twentieth of the limit, or one large transaction.
            let ahead = max(part, min(soon, limiter.largestReservation), limiter.largestRefusedAmount)
            let value = limiters[index].count.takeReservationToWrite(
                ahead: ahead, allotment: max(limiter.share, limiter.count.used), need: limiter.largestRefusedAmount,
                isIdle: waiting == 0, at: now.instant)
            guard let value, value > 0 else { continue }
            write(CountRecord(value: value, cumulativeHourlyCounts: limiter.count.cumulativeHourlyCounts), day: day)
        }
        records += warmupsToWrite(at: now)
        return records
    }

    /// Applies a cluster record that any node changed, or that was loaded at startup. `value` is nil for a removed
    /// record.
    package mutating func recordChanged(key: String, value: [UInt8]?, at now: Now) {
        updateClock(now)
        let parts = key.split(bytes: "/", omittingEmptySubsequences: false)
        let record = value.flatMap { try? CountRecord(reading: $0) }
        guard value == nil || record != nil else { return }
        if parts.count >= 4, parts[0] == "count", let day = Int(parts[parts.count - 2]) {
            let limit = parts[1..<parts.count - 2].joined(separator: "/")
            applyCountRecord(of: limit, day, String(parts[parts.count - 1]), record, at: now.instant)
        } else if parts.count >= 2, parts[0] == "warmup" {
            let scope = parts[1...].joined(separator: "/")
            guard let known = scopes.first(where: { $0.name == scope && $0.warmup != nil }) else { return }
            warmupStarts[known.name] = record?.value
            planWarmups(at: now.instant)
        }
    }

    private mutating func applyCountRecord(
        of limit: String, _ day: Int, _ node: String, _ value: CountRecord?, at now: Instant
    ) {
        guard let today = clock?.day, abs(day.clampedToDays - today) <= 2 else { return }
        guard counts[limit] != nil || counts.count < Limits.maximumCounters else { return }
        let isNewWriter = counts[limit]?[day]?[node] == nil
        guard !isNewWriter || (counts[limit]?[day]?.count ?? 0) < Limits.maximumWriters else { return }
        if value == nil, isNewWriter { return }
        counts[limit, default: [:]][day, default: [:]][node] = value
        guard let index = limiterOfKey[limit], limiters[index].kind == .day else { return }
        updateUsageElsewhere(index)
        if node == me, let value, limiters[index].count.day == day {
            limiters[index].count.applyOwnRecord(value)
            // The record is from this node's previous process, so recompute the equal share with that use included.
            if limiters[index].count.writtenAt == nil { dailyEqualShares[index] = nil }
        }
        applyShare(index, at: now)
    }

    /// Updates the limiter's `carried` and `elsewhere` from the records.
    mutating func updateUsageElsewhere(_ index: Int) {
        guard let clock else { return }
        let days = counts[limiters[index].key] ?? [:]
        let yesterday = limiters[index].isRolling ? days[clock.day - 1] ?? [:] : [:]
        let before = limiters[index].available
        limiters[index].usageFromYesterday = yesterday.values.reduce(0) { $0 + $1.use(fromHour: clock.hour) }
        limiters[index].usageElsewhere = days[clock.day, default: [:]].reduce(limiters[index].usageFromYesterday) {
            $1.key == me ? $0 : $0 + $1.value.value
        }
        // Give this node only its equal part of the change in `available`, because unreachable nodes may be using their parts.
        let change = limiters[index].available / knownNodeCount - before / knownNodeCount
        dailyEqualShares[index] = dailyEqualShares[index].map { max(0, $0 + change) }
    }

    // MARK: Days

    var dayEnd: Instant? {
        clock.map { clock in
            let end = UTCDay.start(of: clock.day + 1).milliseconds
            return Instant(nanoseconds: 0) + .milliseconds(end.subtractingReportingOverflow(clock.offset).partialValue)
        }
    }

    /// Tracks the wall clock, and starts a new day's counts when the UTC date changes.
    mutating func updateClock(_ now: Now) {
        let offset = now.wall.milliseconds.subtractingReportingOverflow(now.instant.nanoseconds / 1_000_000)
            .partialValue
        let day = UTCDay.number(of: now.wall)
        let hour = Int((now.wall.milliseconds % 86_400_000 + 86_400_000) / 3_600_000 % 24)
        guard let clock else {
            self.clock = (offset, day, hour)
            beginDay(at: now.instant)
            return
        }
        // A clock that is set back slightly must not restart yesterday's counts.
        let isTurned = day > clock.day || day < clock.day - 1
        self.clock = isTurned || day == clock.day ? (offset, day, hour) : (offset, clock.day, 0)
        if isTurned {
            beginDay(at: now.instant)
        } else if self.clock?.hour != clock.hour {
            for index in limiters.indices where limiters[index].isRolling { updateUsageElsewhere(index) }
            applyShares(at: now.instant)
        }
    }

    mutating func rollOverDay(at now: Instant) {
        guard let clock, let dayEnd, now >= dayEnd else { return }
        updateClock(
            Now(
                instant: now,
                wall: WallTime(milliseconds: now.nanoseconds / 1_000_000) + .milliseconds(clock.offset)))
    }

    private mutating func beginDay(at now: Instant) {
        guard let today = clock?.day else { return }
        dailyEqualShares = [:]
        for (limit, days) in counts { counts[limit] = days.filter { abs($0.key - today) <= 2 } }
        counts = counts.filter { !$0.value.isEmpty }
        for index in limiters.indices where limiters[index].kind == .day { beginCount(of: index, day: today) }
        planWarmups(at: now)
        updateShareMode(at: now)
    }

    /// Starts a limiter's count for the day from the values in the cluster records.
    mutating func beginCount(of index: Int, day: Int) {
        let key = limiters[index].key
        let count = limiters[index].count
        if limiters[index].isRolling, count.day == day - 1, count.used > 0 || count.writtenAt != nil {
            // Replace yesterday's reservation by the exact count, or the unused reservation would count against today's limit.
            limiters[index].finalCount = (
                day - 1, CountRecord(value: count.used, cumulativeHourlyCounts: count.cumulativeHourlyCounts)
            )
        }
        limiters[index].count.begin(day: day)
        updateUsageElsewhere(index)
        if let value = counts[key]?[day]?[me] { limiters[index].count.applyOwnRecord(value) }
    }

    // MARK: Warm-up

    private mutating func warmupsToWrite(at now: Now) -> [(key: String, value: [UInt8], expiry: WallTime)] {
        // Wait 10 s after the start, so that an existing record from another node arrives before this node writes one.
        guard let clock, let startedAt, now.instant - startedAt >= .seconds(10) else { return [] }
        var records: [(key: String, value: [UInt8], expiry: WallTime)] = []
        for scope in scopes where scope.warmup.map({ $0.plan.since == nil }) ?? false {
            guard warmupStarts[scope.name] == nil, warmupsWritten.insert(scope.name).inserted else { continue }
            var writer = ByteWriter()
            writer.writeVarint(UInt64(max(0, clock.day)))
            records.append(("warmup/\(scope.name)", writer.bytes, now.wall + .days(36_500)))
        }
        return records
    }

    mutating func planWarmups(at now: Instant) {
        guard let today = clock?.day else { return }
        for scope in scopes {
            guard let (limiter, plan) = scope.warmup else { continue }
            let first = plan.since.map { UTCDay.number(of: $0) } ?? warmupStarts[scope.name] ?? today
            limiters[limiter].limit = plan.limit(onDay: today - first)
            applyShare(limiter, at: now)
        }
    }
}

extension Int {
    /// Clamps a day number so that subtracting two of them cannot overflow.
    fileprivate var clampedToDays: Int { Swift.min(Swift.max(self, -10_000_000), 10_000_000) }
}
