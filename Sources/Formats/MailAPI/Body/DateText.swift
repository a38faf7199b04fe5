internal import Primitives

enum DateText {
    /// The obsolete zone names of RFC 5322 §4.3, and `UTC`.
    private static let offsetsByZoneName = [
        "GMT": "+0000", "UT": "+0000", "UTC": "+0000", "Z": "+0000", "EST": "-0500", "EDT": "-0400", "CST": "-0600",
        "CDT": "-0500", "MST": "-0700", "MDT": "-0600", "PST": "-0800", "PDT": "-0700",
    ]

    /// Converts Unix time, clamped to the range that a date can hold.
    static func time(unix seconds: Int) -> WallTime {
        WallTime(milliseconds: Int64(min(max(seconds, 0), 1 << 37)) * 1000)
    }

    /// Parses `Fri, 25 Dec 2026 08:00:00 +0100` (RFC 5322 §3.3). The weekday, seconds and a comment are optional.
    static func time(rfc5322 text: String) -> WallTime? {
        var words = text.prefix { $0 != "(" }.split { $0 == " " || $0 == "," }.map(String.init)
        if let first = words.first, first.first?.isLetter == true { words.removeFirst() }
        guard words.count == 5, let day = Int(words[0]), let month = CivilTime.month(named: words[1]),
            let year = Int(words[2])
        else { return nil }
        let clock = words[3].utf8.count == 5 ? words[3] + ":00" : words[3]
        let zone = DateText.offsetsByZoneName[words[4].uppercased()] ?? words[4]
        func two(_ number: Int) -> String { number < 10 ? "0\(number)" : "\(number)" }
        return WallTime(
            rfc3339: "\(year)-\(two(month))-\(two(day))T\(clock)\(zone.prefix(3)):\(zone.dropFirst(3))")
    }
}
