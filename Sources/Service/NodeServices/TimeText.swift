package import Primitives

/// Parses a time as operators write it: `7d`, `2026-12-01`, `2026-12-01T12:00Z`, or as Baton prints it. All are in UTC.
package enum TimeText {
    package static let expectedFormats =
        "a duration such as 7d, a date such as 2026-12-01, or a time such as 2026-12-01T12:00Z"

    /// Parses a future time; a duration counts from now. Nil if the text is malformed, or the time has passed.
    package static func futureTime(_ text: String, from now: WallTime) -> WallTime? {
        let end = Duration(text: text).map { now + $0 } ?? time(text)
        return end.flatMap { $0 > now ? $0 : nil }
    }

    /// `2d` means two days ago. Nil if the text is malformed, or the time is in the future.
    package static func pastTime(_ text: String, before now: WallTime) -> WallTime? {
        let daysAgo = ["today": Duration.zero, "yesterday": .days(-1)][text.lowercased()]
        let day = daysAgo.map { String((now + $0).rfc3339.prefix(10)) }
        let start = Duration(text: text).map { now + (Duration.zero - $0) } ?? time(day ?? text)
        return start.flatMap { $0 <= now ? $0 : nil }
    }

    package static func isTime(_ text: String) -> Bool { time(text) != nil }

    private static func time(_ given: String) -> WallTime? {
        var text = given
        if let (day, clock) = (given.removing(suffix: " UTC") ?? given).split(atFirst: " ") {
            text = "\(day)T\(clock.removing(suffix: "Z") ?? clock)Z"
        }
        let whole =
            switch text.utf8.count {
            case 10: text + "T00:00:00.000Z"
            case 17: "\(text.dropLast()):00.000Z"
            case 20: "\(text.dropLast()).000Z"
            default: text
            }
        guard text.utf8.count == 10 || text.hasSuffix("Z") else { return nil }
        return WallTime(rfc3339: whole)
    }
}
