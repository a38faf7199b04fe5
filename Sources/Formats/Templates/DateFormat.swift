internal import Primitives

/// SendGrid's `formatDate`, in English.
struct DateFormat {
    private static let months = [
        "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November",
        "December",
    ]
    private static let weekdays = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"]
    private static let maximumFormatLength = 256

    private let time: CivilTime
    /// The zone offset, in minutes east of UTC.
    private let utcOffsetMinutes: Int

    /// - Parameters:
    ///   - value: ISO 8601, or seconds or milliseconds since 1970.
    ///   - utcOffsetMinutes: `-0800` or `-08:00`; empty for UTC.
    init(_ value: TemplateValue, utcOffsetMinutes: String) throws(TemplateError) {
        let text = String(value.text.prefix(64))
        // A number from 1e11 on is taken as milliseconds; as seconds it would be after the year 5000.
        let epoch = value.numeric.flatMap { abs($0) < 1e15 ? Int64(abs($0) < 1e11 ? $0 * 1000 : $0) : nil }
        guard let instant = epoch.map({ WallTime(milliseconds: $0) }) ?? WallTime(partialRFC3339: text) else {
            throw TemplateError(
                "formatDate: expected Unix time or a time such as 2026-12-24T08:00:00Z, got \"\(text)\"")
        }
        guard let zone = utcOffsetMinutes.isEmpty ? 0 : Int(utcOffsetMinutes.replacing(bytes: ":", with: "")),
            (-1400...1400).contains(zone),
            abs(zone % 100) < 60
        else {
            throw TemplateError("formatDate: expected an offset such as -0800, got \"\(utcOffsetMinutes.prefix(64))\"")
        }
        self.utcOffsetMinutes = zone / 100 * 60 + zone % 100
        time = (instant + .minutes(Int64(self.utcOffsetMinutes))).civil
    }

    func text(_ format: String) throws(TemplateError) -> String {
        guard format.utf8.count <= DateFormat.maximumFormatLength else {
            throw TemplateError("formatDate: the format has more than \(DateFormat.maximumFormatLength) bytes")
        }
        let tokens = tokens
        var (rest, result) = (Array(format.utf8)[...], [UInt8]())
        while let byte = rest.first {
            let token = tokens.first { rest.starts(with: $0.key.utf8) }
            result += token.map { Array($0.value.utf8) } ?? [byte]
            rest = rest.dropFirst(token?.key.utf8.count ?? 1)
        }
        return String(decoding: result, as: UTF8.self)
    }

    /// The format tokens and their values. A longer token comes before its prefixes, because the first match is used.
    private var tokens: KeyValuePairs<String, String> {
        func two(_ number: Int) -> String { String(String(100 + number % 100).dropFirst()) }
        let (month, weekday) = (DateFormat.months[time.month - 1], DateFormat.weekdays[time.weekday])
        let (hour, zone) = (
            (time.hour + 11) % 12 + 1, (utcOffsetMinutes < 0 ? "-" : "+") + two(abs(utcOffsetMinutes) / 60)
        )
        return [
            "YYYY": "\(time.year)", "YY": two(time.year), "MMMM": month, "MMM": String(month.prefix(3)),
            "MM": two(time.month), "M": "\(time.month)", "DD": two(time.day), "D": "\(time.day)", "dddd": weekday,
            "ddd": String(weekday.prefix(3)), "hh": two(hour), "h": "\(hour)", "HH": two(time.hour),
            "H": "\(time.hour)",
            "mm": two(time.minute), "m": "\(time.minute)", "ss": two(time.second), "s": "\(time.second)",
            "A": time.hour < 12 ? "AM" : "PM", "ZZ": zone + two(abs(utcOffsetMinutes) % 60),
            "Z": "\(zone):\(two(abs(utcOffsetMinutes) % 60))",
        ]
    }
}
