internal import Primitives

/// The options of `send` and `sink`: `--name value`, `--name=value` and `--flag`, checked against a list of known names.
struct OptionReader {
    private var values: [String: [String]] = [:]
    private(set) var firstError: String?

    /// `flags` take no value; every other known name takes one and may be repeated.
    init(_ arguments: [String], known: Set<String>, flags: Set<String>) {
        var rest = arguments[...]
        while let argument = rest.popFirst() {
            guard argument.hasPrefix("--") else {
                firstError = "unexpected '\(argument)'"
                return
            }
            let parts = argument.dropFirst(2).split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let name = String(parts[0])
            if flags.contains(name), parts.count == 1 {
                values[name, default: []].append("")
            } else if known.contains(name) {
                guard let value = parts.count == 2 ? String(parts[1]) : rest.popFirst() else {
                    firstError = "--\(name) needs a value"
                    return
                }
                values[name, default: []].append(value)
            } else {
                firstError = "unknown option '--\(name)'"
                return
            }
        }
    }

    func has(_ name: String) -> Bool { values[name] != nil }

    func texts(_ name: String) -> [String] { values[name] ?? [] }

    func text(_ name: String) -> String? { values[name]?.last }

    mutating func integer(_ name: String, default fallback: Int, atLeast least: Int = 0, atMost most: Int = .max) -> Int
    {
        guard let text = text(name) else { return fallback }
        if let value = Int(text), (least...most).contains(value) { return value }
        recordInvalidValue(name, text, "a whole number from \(least)" + (most == .max ? "" : " to \(most)"))
        return fallback
    }

    mutating func size(_ name: String, default fallback: Int) -> Int {
        guard let text = text(name) else { return fallback }
        if let value = ByteCount(text: text), value.bytes < 1 << 32 { return Int(value.bytes) }
        recordInvalidValue(name, text, "a size such as 4KiB")
        return fallback
    }

    mutating func duration(_ name: String) -> Duration? {
        guard let text = text(name) else { return nil }
        if let value = Duration(text: text), value <= .days(365) { return value }
        recordInvalidValue(name, text, "a duration such as 50ms, up to 365d")
        return nil
    }

    /// Parses a rate such as `200/s` or `6000/m`. A bare number is per second.
    mutating func ratePerSecond(_ name: String) -> Double? {
        guard let text = text(name) else { return nil }
        if let value = Rate(text: text.contains("/") ? text : text + "/s") { return value.perSecond }
        recordInvalidValue(name, text, "a rate such as 200/s")
        return nil
    }

    /// Records an error if both options are given. Only the first error is reported.
    mutating func allowOnlyOne(_ first: String, _ second: String) {
        if has(first), has(second) { firstError = firstError ?? "give either --\(first) or --\(second), not both" }
    }

    mutating func recordInvalidValue(_ name: String, _ text: String, _ expected: String) {
        firstError = firstError ?? "--\(name): '\(text)' is not \(expected)"
    }
}
