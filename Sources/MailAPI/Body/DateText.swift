internal import Primitives

enum DateText {
    /// `Fri, 25 Dec 2026 08:00:00 +0100` (RFC 5322 §3.3), with or without the day's name and the seconds.
    static func time(rfc5322 text: String) -> WallTime? {
        var words = text.split { $0 == " " || $0 == "," }.map(String.init)
        if let first = words.first, first.first?.isLetter == true { words.removeFirst() }
        guard words.count == 5, let day = Int(words[0]), let month = CivilTime.month(named: words[1]),
            let year = Int(words[2])
        else { return nil }
        let clock = words[3].utf8.count == 5 ? words[3] + ":00" : words[3]
        let zone = ["GMT", "UT", "UTC", "Z"].contains(words[4].uppercased()) ? "+0000" : words[4]
        func two(_ number: Int) -> String { number < 10 ? "0\(number)" : "\(number)" }
        return WallTime(
            rfc3339: "\(year)-\(two(month))-\(two(day))T\(clock)\(zone.prefix(3)):\(zone.dropFirst(3))")
    }
}
