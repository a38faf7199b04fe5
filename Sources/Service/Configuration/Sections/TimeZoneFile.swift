internal import Platform
internal import Primitives
internal import Routing

/// Reads a time zone's UTC offsets from the system's time zone database (TZif, RFC 9636).
enum TimeZoneFile {
    private static let folder = "/usr/share/zoneinfo"
    /// How many years of future transitions are computed. The configuration is reloaded long before they run out.
    private static let precomputedYearCount = 20

    /// The zone's current offset and its future ones; nil if there is no such zone.
    static func offsets(of name: String, from now: WallTime) -> [DeliveryWindow.UTCOffsetChange]? {
        if name == "UTC" { return [DeliveryWindow.UTCOffsetChange(from: now, seconds: 0)] }
        let isName = name.split(separator: "/", omittingEmptySubsequences: false).allSatisfy { part in
            !part.isEmpty && part.first != "." && part.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f }
        }
        guard isName, let bytes = SmallFile.read("\(folder)/\(name)") else { return nil }
        return offsets(bytes, from: now)
    }

    static func offsets(_ bytes: [UInt8], from now: WallTime) -> [DeliveryWindow.UTCOffsetChange]? {
        guard let first = Header(bytes, at: 0), first.version >= 0x32,
            let second = Header(bytes, at: first.end(timeSize: 4)),
            bytes.count >= second.end(timeSize: 8)
        else { return nil }
        var all = second.transitions(bytes)
        let footer = String(decoding: bytes[second.end(timeSize: 8)...], as: UTF8.self)
        if let rule = ZoneRule(footer.filter { !$0.isNewline }) {
            let last = all.last?.from ?? WallTime(milliseconds: 0)
            let year = max(last, now).civil.year
            if all.isEmpty || rule.daylightOffset == nil {
                all.append(.init(from: max(last, WallTime(milliseconds: 0)), seconds: rule.standardOffset))
            }
            all += (year - 1...year + precomputedYearCount).flatMap { rule.transitions(in: $0) }.filter {
                $0.from > last
            }
        }
        guard let present = all.lastIndex(where: { $0.from <= now }) ?? all.indices.first else { return nil }
        return Array(all[present...])
    }

    /// The header of a data block (RFC 9636 §3.1).
    private struct Header {
        var start: Int
        var version: UInt8
        /// In the RFC's order: isutcnt, isstdcnt, leapcnt, timecnt, typecnt, charcnt.
        var recordCounts: [Int]

        init?(_ bytes: [UInt8], at start: Int) {
            guard bytes.count >= start + 44, bytes[start...].starts(with: "TZif".utf8) else { return nil }
            self.start = start
            version = bytes[start + 4]
            recordCounts = (0..<6).map { TimeZoneFile.integer(bytes, start + 20 + $0 * 4, size: 4) }
            guard recordCounts.allSatisfy({ (0...100_000).contains($0) }), recordCounts[4] > 0 else { return nil }
        }

        func end(timeSize: Int) -> Int {
            start + 44 + recordCounts[3] * (timeSize + 1) + recordCounts[4] * 6 + recordCounts[5] + recordCounts[2]
                * (timeSize + 4) + recordCounts[1]
                + recordCounts[0]
        }

        func transitions(_ bytes: [UInt8]) -> [DeliveryWindow.UTCOffsetChange] {
            let times = start + 44
            let kinds = times + recordCounts[3] * 8
            let types = kinds + recordCounts[3]
            return (0..<recordCounts[3]).compactMap { index in
                let kind = Int(bytes[kinds + index])
                guard kind < recordCounts[4] else { return nil }
                let time = TimeZoneFile.integer(bytes, times + index * 8, size: 8)
                return DeliveryWindow.UTCOffsetChange(
                    from: WallTime(milliseconds: Int64(time.multipliedReportingOverflow(by: 1000).partialValue)),
                    seconds: TimeZoneFile.integer(bytes, types + kind * 6, size: 4))
            }
        }
    }

    private static func integer(_ bytes: [UInt8], _ start: Int, size: Int) -> Int {
        let value = bytes[start..<start + size].reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        return size == 4 ? Int(Int32(truncatingIfNeeded: value)) : Int(Int64(bitPattern: value))
    }
}

/// The rule for times after the file's last transition, such as `CET-1CEST,M3.5.0,M10.5.0/3` (RFC 9636 §3.3; POSIX,
/// 'TZ').
struct ZoneRule {
    private struct TransitionDate {
        var month: Int
        /// The week of the month, where 5 means the last one.
        var week: Int
        var weekday: Int
        /// Seconds after midnight.
        var secondsAfterMidnight: Int

        init?(_ text: Substring) {
            let parts = text.split(separator: "/")
            guard let first = parts.first, first.first == "M" else { return nil }
            let numbers = first.dropFirst().split(separator: ".").compactMap { Int($0) }
            guard numbers.count == 3, (1...12).contains(numbers[0]), (1...5).contains(numbers[1]),
                (0...6).contains(numbers[2])
            else { return nil }
            (month, week, weekday) = (numbers[0], numbers[1], numbers[2])
            secondsAfterMidnight = parts.count > 1 ? ZoneRule.seconds(parts[1]) ?? 7200 : 7200
        }

        func midnight(in year: Int) -> WallTime? {
            func two(_ number: Int) -> String { number < 10 ? "0\(number)" : "\(number)" }
            guard let first = WallTime(rfc3339: "\(year)-\(two(month))-01T00:00:00Z") else { return nil }
            var day = first + .days(Int64((weekday - first.civil.weekday + 7) % 7 + (week - 1) * 7))
            while day.civil.month != month { day = day + .days(-7) }
            return day
        }
    }

    /// The offset of standard time, in seconds east of UTC.
    let standardOffset: Int
    /// The offset of daylight saving time; nil if the zone has none.
    let daylightOffset: Int?
    private var daylightStart: TransitionDate?
    private var daylightEnd: TransitionDate?

    init?(_ text: String) {
        let parts = text.split(separator: ",")
        guard let names = parts.first else { return nil }
        var rest = names
        guard ZoneRule.skipAbbreviation(&rest), let standard = ZoneRule.takeOffset(&rest) else { return nil }
        self.standardOffset = -standard
        guard ZoneRule.skipAbbreviation(&rest), parts.count == 3 else {
            daylightOffset = nil
            return
        }
        daylightOffset = ZoneRule.takeOffset(&rest).map { -$0 } ?? self.standardOffset + 3600
        daylightStart = TransitionDate(parts[1])
        daylightEnd = TransitionDate(parts[2])
    }

    func transitions(in year: Int) -> [DeliveryWindow.UTCOffsetChange] {
        guard let daylightOffset, let daylightStart, let daylightEnd, let spring = daylightStart.midnight(in: year),
            let autumn = daylightEnd.midnight(in: year)
        else { return [] }
        return [
            DeliveryWindow.UTCOffsetChange(
                from: spring + .seconds(Int64(daylightStart.secondsAfterMidnight - standardOffset)),
                seconds: daylightOffset),
            DeliveryWindow.UTCOffsetChange(
                from: autumn + .seconds(Int64(daylightEnd.secondsAfterMidnight - daylightOffset)),
                seconds: standardOffset),
        ].sorted { $0.from < $1.from }
    }

    /// Skips a zone abbreviation such as `CET` or `<+03>`. Returns false if there is none.
    private static func skipAbbreviation(_ text: inout Substring) -> Bool {
        let before = text.count
        if text.first == "<" {
            text = text.drop { $0 != ">" }.dropFirst()
        } else {
            text = text.drop { $0.isLetter }
        }
        return text.count < before
    }

    private static func takeOffset(_ text: inout Substring) -> Int? {
        let offset = text.prefix { $0.isNumber || $0 == ":" || $0 == "-" || $0 == "+" }
        text = text.dropFirst(offset.count)
        return seconds(offset)
    }

    /// Parses an offset or time such as `-1`, `3:30` or `+02:00:00`.
    private static func seconds(_ text: Substring) -> Int? {
        let parts = text.drop { $0 == "-" || $0 == "+" }.split(separator: ":").compactMap { Int($0) }
        guard let hours = parts.first else { return nil }
        let size = hours * 3600 + (parts.count > 1 ? parts[1] * 60 : 0) + (parts.count > 2 ? parts[2] : 0)
        return text.first == "-" ? -size : size
    }
}
