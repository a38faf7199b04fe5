package import Primitives

/// The cluster records that preserve daily counts and the start of warm-up plans across restarts.
///
/// `count/LIMIT/DAY/NODE` is an upper bound on that node's use, and only that node writes it. `warmup/SCOPE` is the
/// plan's first day; if two nodes write it at once, either value is acceptable.
///
/// A rolling limit is counted per UTC day too. Yesterday's use within the last 24 hours is subtracted from today's allowance.
extension Limits {
    /// Recorded counts are kept for at most `maximumRecordedLimits` limits, and `maximumNodesPerLimit` nodes per limit.
    /// Further records are ignored, and only the nodes' shares then enforce the limit.
    private static let maximumRecordedLimits = 4096
    private static let maximumNodesPerLimit = 256

    /// The cluster records `count/…` and `warmup/…` that are due. Pass each to `recordChanged` once it is stored.
    package mutating func recordsToWrite(at now: Now) -> [(key: String, value: [UInt8], expiry: WallTime)] {
        updateClock(now)
        if startedAt == nil { startedAt = now.instant }
        var records: [(key: String, value: [UInt8], expiry: WallTime)] = []
        for index in limiters.indices where limiters[index].kind == .day {
            guard let day = limiters[index].dailyUsage.day, let wallClockState else { continue }
            limiters[index].dailyUsage.record(hour: wallClockState.hour)
            let limiter = limiters[index]
            func write(_ record: DailyUsageRecord, day: Int) {
                records.append(("count/\(limiter.key)/\(day)/\(me)", record.encoded(), UTCDay.start(of: day + 2)))
            }
            if let final = limiters[index].unwrittenPreviousDayCount.take() { write(final.record, day: final.day) }
            let rate = limiter.rateMeter.rate(at: now.instant)
            let part = max(1, limiter.totalShares / 200 / max(1, knownNodeCount))
            let need = max(limiter.lastPublishedNeed, limiter.largestRefusedAmount)
            let waiting = max(limiter.lastPublishedDemand, need)
            let soon = max(Int(min(rate * 10, 1e9)), waiting)
            // Reserve little in advance, so that a crash wastes at most a twentieth of the limit, or one large transaction.
            let ahead = max(part, min(soon, limiter.largestReservation), need)
            let value = limiters[index].dailyUsage.takeReservationToWrite(
                ahead: ahead, allotment: max(limiter.share, limiter.dailyUsage.used),
                need: need, isIdle: waiting == 0, at: now.instant)
            guard let value, value > 0 else { continue }
            write(
                DailyUsageRecord(
                    usageUpperBound: value, cumulativeHourlyCounts: limiter.dailyUsage.cumulativeHourlyCounts), day: day
            )
        }
        records += warmupsToWrite(at: now)
        return records
    }

    /// Applies a cluster record that any node changed, or that was loaded at startup. `value` is nil for a removed
    /// record.
    package mutating func recordChanged(key: String, value: [UInt8]?, at now: Now) {
        updateClock(now)
        let parts = key.split(bytes: "/", omittingEmptySubsequences: false)
        let record = value.flatMap { try? DailyUsageRecord(reading: $0) }
        guard value == nil || record != nil else { return }
        if parts.count >= 4, parts[0] == "count", let day = Int(parts[parts.count - 2]) {
            let limit = parts[1..<parts.count - 2].joined(separator: "/")
            applyCountRecord(of: limit, day, String(parts[parts.count - 1]), record, at: now.instant)
        } else if parts.count >= 2, parts[0] == "warmup" {
            let scope = parts[1...].joined(separator: "/")
            guard let known = scopes.first(where: { $0.name == scope && $0.warmup != nil }) else { return }
            warmupStartDays[known.name] = record?.usageUpperBound
            updateWarmupLimits(at: now.instant)
        }
    }

    private mutating func applyCountRecord(
        of limit: String, _ day: Int, _ node: String, _ value: DailyUsageRecord?, at now: Instant
    ) {
        guard let today = wallClockState?.day, abs(day.clampedToDays - today) <= 2 else { return }
        guard dailyUsageRecords[limit] != nil || dailyUsageRecords.count < Limits.maximumRecordedLimits else { return }
        let isNewWriter = dailyUsageRecords[limit]?[day]?[node] == nil
        guard !isNewWriter || (dailyUsageRecords[limit]?[day]?.count ?? 0) < Limits.maximumNodesPerLimit else { return }
        if value == nil, isNewWriter { return }
        dailyUsageRecords[limit, default: [:]][day, default: [:]][node] = value
        guard let index = limiterIndexByKey[limit], limiters[index].kind == .day else { return }
        updateUsageElsewhere(index)
        if node == me, let value, limiters[index].dailyUsage.day == day {
            limiters[index].dailyUsage.applyOwnRecord(value)
            // The record is from this node's previous process, so recompute the equal share with that use included.
            if limiters[index].dailyUsage.writtenAt == nil { dailyEqualShares[index] = nil }
        }
        applyShare(index, at: now)
    }

    /// Updates the limiter's `usageFromYesterday` and `usageElsewhere` from the records.
    mutating func updateUsageElsewhere(_ index: Int) {
        guard let wallClockState else { return }
        let days = dailyUsageRecords[limiters[index].key] ?? [:]
        let yesterday = limiters[index].isRolling ? days[wallClockState.day - 1] ?? [:] : [:]
        let before = limiters[index].availableShares
        limiters[index].usageFromYesterday = yesterday.values.reduce(0) { $0 + $1.usage(fromHour: wallClockState.hour) }
        limiters[index].usageElsewhere = days[wallClockState.day, default: [:]].reduce(
            limiters[index].usageFromYesterday
        ) {
            $1.key == me ? $0 : $0 + $1.value.usageUpperBound
        }
        // Give this node only its equal part of the change in `availableShares`, because unreachable nodes may be using
        // their parts.
        let change = limiters[index].availableShares / knownNodeCount - before / knownNodeCount
        dailyEqualShares[index] = dailyEqualShares[index].map { max(0, $0 + change) }
    }

    // MARK: Days

    var dayEnd: Instant? {
        wallClockState.map { clock in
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
        guard let wallClockState else {
            self.wallClockState = (offset, day, hour)
            beginDay(at: now.instant)
            return
        }
        // A clock that is set back slightly must not restart yesterday's counts.
        let isTurned = day > wallClockState.day || day < wallClockState.day - 1
        self.wallClockState =
            isTurned || day == wallClockState.day ? (offset, day, hour) : (offset, wallClockState.day, 0)
        if isTurned {
            beginDay(at: now.instant)
        } else if self.wallClockState?.hour != wallClockState.hour {
            for index in limiters.indices where limiters[index].isRolling { updateUsageElsewhere(index) }
            applyShares(at: now.instant)
        }
    }

    mutating func rollOverDay(at now: Instant) {
        guard let wallClockState, let dayEnd, now >= dayEnd else { return }
        updateClock(
            Now(
                instant: now,
                wall: WallTime(milliseconds: now.nanoseconds / 1_000_000) + .milliseconds(wallClockState.offset)))
    }

    private mutating func beginDay(at now: Instant) {
        guard let today = wallClockState?.day else { return }
        dailyEqualShares = [:]
        for (limit, days) in dailyUsageRecords { dailyUsageRecords[limit] = days.filter { abs($0.key - today) <= 2 } }
        dailyUsageRecords = dailyUsageRecords.filter { !$0.value.isEmpty }
        for index in limiters.indices where limiters[index].kind == .day { loadDailyUsage(of: index, day: today) }
        updateWarmupLimits(at: now)
        updateShareMode(at: now)
    }

    /// Starts a limiter's count for the day from the values in the cluster records.
    mutating func loadDailyUsage(of index: Int, day: Int) {
        let key = limiters[index].key
        let count = limiters[index].dailyUsage
        if limiters[index].isRolling, count.day == day - 1, count.used > 0 || count.writtenAt != nil {
            // Replace yesterday's reservation by the exact count, or the unused reservation would count against today's limit.
            limiters[index].unwrittenPreviousDayCount = (
                day - 1,
                DailyUsageRecord(usageUpperBound: count.used, cumulativeHourlyCounts: count.cumulativeHourlyCounts)
            )
        }
        limiters[index].dailyUsage.begin(day: day)
        updateUsageElsewhere(index)
        if let value = dailyUsageRecords[key]?[day]?[me] { limiters[index].dailyUsage.applyOwnRecord(value) }
    }

    // MARK: Warm-up

    private mutating func warmupsToWrite(at now: Now) -> [(key: String, value: [UInt8], expiry: WallTime)] {
        // Wait 10 s after the start, so that an existing record from another node arrives before this node writes one.
        guard let wallClockState, let startedAt, now.instant - startedAt >= .seconds(10) else { return [] }
        var records: [(key: String, value: [UInt8], expiry: WallTime)] = []
        for scope in scopes where scope.warmup.map({ $0.plan.since == nil }) ?? false {
            guard warmupStartDays[scope.name] == nil, warmupsWritten.insert(scope.name).inserted else { continue }
            var writer = ByteWriter()
            writer.writeVarint(UInt64(max(0, wallClockState.day)))
            records.append(("warmup/\(scope.name)", writer.bytes, now.wall + .days(36_500)))
        }
        return records
    }

    mutating func updateWarmupLimits(at now: Instant) {
        guard let today = wallClockState?.day else { return }
        for scope in scopes {
            guard let (limiter, plan) = scope.warmup else { continue }
            let first = plan.since.map { UTCDay.number(of: $0) } ?? warmupStartDays[scope.name] ?? today
            limiters[limiter].limit = plan.limit(onDay: today - first)
            applyShare(limiter, at: now)
        }
    }
}

extension Int {
    /// Clamps a day number so that subtracting two of them cannot overflow.
    fileprivate var clampedToDays: Int { Swift.min(Swift.max(self, -10_000_000), 10_000_000) }
}
