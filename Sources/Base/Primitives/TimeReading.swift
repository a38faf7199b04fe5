extension WallTime {
    /// Parses an RFC 3339 §5.6 time such as `2026-11-24T12:04:31.123Z` or `2026-11-24t13:04:31+01:00`; nil for anything
    /// else. A fraction of a second is truncated to milliseconds.
    package init?(rfc3339 text: some Collection<UInt8>) {
        let bytes = Array(text)
        guard bytes.count >= 20, bytes[10] | 0x20 == 0x74, bytes[4] == 0x2d, bytes[7] == 0x2d, bytes[13] == 0x3a,
            bytes[16] == 0x3a
        else { return nil }
        /// Parses the digits in `range`; nil if there is another character or the value is not allowed.
        func number(_ range: Range<Int>, _ allowed: ClosedRange<Int64>) -> Int64? {
            var value: Int64 = 0
            for byte in bytes[range] {
                guard byte >= 0x30, byte <= 0x39 else { return nil }
                value = value * 10 + Int64(byte - 0x30)
            }
            return allowed.contains(value) ? value : nil
        }
        // Second 60 is valid: it is a leap second.
        guard let year = number(0..<4, 0...9999), let month = number(5..<7, 1...12), let day = number(8..<10, 1...31),
            let hour = number(11..<13, 0...23), let minute = number(14..<16, 0...59),
            let second = number(17..<19, 0...60)
        else { return nil }
        let isLeapYear = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
        guard day <= (month == 2 ? (isLeapYear ? 29 : 28) : [4, 6, 9, 11].contains(month) ? 30 : 31) else { return nil }
        var position = 19
        var millisecond: Int64 = 0
        if bytes[position] == 0x2e {
            let end = bytes[20...].firstIndex { $0 < 0x30 || $0 > 0x39 } ?? bytes.count
            guard end > 20, end < bytes.count else { return nil }
            for index in 20..<23 { millisecond = millisecond * 10 + (index < end ? Int64(bytes[index] - 0x30) : 0) }
            position = end
        }
        var offset: Int64 = 0
        switch bytes[position] {
        case 0x5a, 0x7a: guard position + 1 == bytes.count else { return nil }
        case 0x2b, 0x2d:
            guard position + 6 == bytes.count, bytes[position + 3] == 0x3a,
                let hours = number(position + 1..<position + 3, 0...23),
                let minutes = number(position + 4..<position + 6, 0...59)
            else { return nil }
            offset = (hours * 60 + minutes) * (bytes[position] == 0x2b ? 1 : -1)
        default: return nil
        }
        // Civil date to days (Howard Hinnant, 'chrono-Compatible Low-Level Date Algorithms', 2014).
        let y = month <= 2 ? year - 1 : year
        let era = (y >= 0 ? y : y - 399) / 400
        let yearOfEra = y - era * 400
        let dayOfYear = (153 * (month + (month > 2 ? -3 : 9)) + 2) / 5 + day - 1
        let days = era * 146_097 + yearOfEra * 365 + yearOfEra / 4 - yearOfEra / 100 + dayOfYear - 719_468
        self.init(
            milliseconds: ((days * 24 + hour) * 60 + minute - offset) * 60_000 + second * 1000 + millisecond)
    }

    package init?(rfc3339 text: String) { self.init(rfc3339: text.utf8) }

    /// Like `init(rfc3339:)`, but a time without an offset is in UTC, and a date alone gets `timeOfDay`.
    package init?(partialRFC3339 text: String, timeOfDay: String = "00:00:00") {
        guard let time = Self(rfc3339: text) ?? Self(rfc3339: text + "Z") ?? Self(rfc3339: "\(text)T\(timeOfDay)Z")
        else { return nil }
        self = time
    }
}
