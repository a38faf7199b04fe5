internal import Primitives

/// Parses dates in common written formats, provided that they are unambiguous.
package enum WrittenDate {
    package struct Ambiguous: Error { var text: String }

    /// Converts dates such as `2027/03/01`, `1 March 2027`, `1.3.2027` and `13/3/2027` to YYYY-MM-DD, and Unix times to
    /// RFC 3339. Other text is returned unchanged, for the caller to validate.
    package static func standard(_ text: String) throws(Ambiguous) -> String {
        if (9...10).contains(text.utf8.count), let seconds = Int64(text), seconds > 0 {
            return WallTime(milliseconds: seconds * 1000).rfc3339
        }
        // `2026-11-24 12:04:31`, as databases write it.
        let parts = text.split(separator: " ")
        if parts.count == 2, text.utf8.count == 19, parts[0].utf8.count == 10, parts[1].contains(":") {
            return "\(parts[0].replacing("/", with: "-"))T\(parts[1]).000Z"
        }
        let words = text.lowercased().split { " ,-/.".contains($0) }.map(String.init)
        guard words.count == 3 else { return text }
        if let month = CivilTime.month(named: words[1].prefix(3)) {
            return date(words[2], month, words[0]) ?? text
        }
        if let month = CivilTime.month(named: words[0].prefix(3)) {
            return date(words[2], month, words[1]) ?? text
        }
        guard let first = Int(words[0]), let second = Int(words[1]) else { return text }
        if words[0].count == 4 { return date(words[0], second, words[2]) ?? text }
        // With dots the day is first; with slashes it depends on the country.
        if text.contains(".") || first > 12 || first == second { return date(words[2], second, words[0]) ?? text }
        guard let other = date(words[2], first, words[1]) else { return text }
        if second > 12 { return other }
        throw Ambiguous(
            text: "\(text) may be \(date(words[2], second, words[0]) ?? "") or \(other); write it as YYYY-MM-DD")
    }

    private static func date(_ year: String, _ month: Int, _ day: String) -> String? {
        guard year.utf8.count == 4, Int(year) != nil, (1...12).contains(month), let day = Int(day),
            (1...31).contains(day)
        else { return nil }
        func two(_ number: Int) -> String { number < 10 ? "0\(number)" : "\(number)" }
        return "\(year)-\(two(month))-\(two(day))"
    }
}
