import EventLoop
import Primitives
import SMTP

/// One object of the configuration file. It returns typed values, and reports invalid values and unknown or reserved
/// keys.
///
/// Each getter returns nil if the key is missing or its value is invalid, so that the caller keeps its default.
struct ConfigurationSection {
    let path: String
    let position: JSON5.TextPosition
    let report: ConfigurationReport
    /// The object's keys, in the order of the file.
    let keys: [String]
    private let members: [String: JSON5.Member]

    /// Reports every key that is not in `keys`.
    init?(_ value: JSON5, at path: String, keys: [String], _ report: ConfigurationReport) {
        self.init(anyKeysOf: value, at: path, report)
        for key in self.keys where !keys.contains(key) {
            if let best = closestMatch(key, of: keys) {
                addError(key, "unknown key; did you mean \(best)?")
            } else {
                addError(key, "unknown key; known here: \(keys.joined(separator: ", "))")
            }
        }
    }

    /// For an object whose keys the operator chooses, such as user names.
    init?(anyKeysOf value: JSON5, at path: String, _ report: ConfigurationReport) {
        guard case .object(let members) = value.kind else {
            report.addError(path, value.position, "expected an object {…}, got \(value.diagnosticDescription)")
            return nil
        }
        self.path = path
        self.position = value.position
        self.report = report
        keys = members.map(\.key)
        self.members = Dictionary(zip(keys, members)) { first, _ in first }
    }

    func path(_ key: String) -> String { path.isEmpty ? key : "\(path).\(key)" }

    func value(_ key: String) -> JSON5? { members[key]?.value }

    /// The position of a key, or of the section if the key is missing.
    func position(of key: String) -> JSON5.TextPosition { members[key]?.position ?? position }

    func addError(_ key: String, _ text: String) { report.addError(path(key), position(of: key), text) }

    func addWarning(_ key: String, _ text: String) { report.addWarning(path(key), position(of: key), text) }

    func require(_ key: String, _ expectation: String) {
        if value(key) == nil { addError(key, "missing: expected \(expectation)") }
    }

    func section(_ key: String, keys: [String]) -> ConfigurationSection? {
        value(key).flatMap { ConfigurationSection($0, at: path(key), keys: keys, report) }
    }

    // MARK: Plain values

    /// Reads a string, which must not be empty.
    func string(_ key: String, _ expectation: String = "a quoted string") -> String? {
        value(key).flatMap { string($0, path(key), expectation) }
    }

    private func string(_ value: JSON5, _ path: String, _ expectation: String) -> String? {
        guard case .string(let text) = value.kind, !text.isEmpty else {
            report.addError(path, value.position, "expected \(expectation), got \(value.diagnosticDescription)")
            return nil
        }
        return text
    }

    /// Reports the key's value if `convert` returns nil for it.
    private func read<Value>(_ key: String, _ expectation: String, _ convert: (JSON5.Kind) -> Value?) -> Value? {
        guard let value = value(key) else { return nil }
        if let converted = convert(value.kind) { return converted }
        report.addError(path(key), value.position, "expected \(expectation), got \(value.diagnosticDescription)")
        return nil
    }

    func boolean(_ key: String) -> Bool? {
        read(key, "true or false") { if case .boolean(let flag) = $0 { flag } else { nil } }
    }

    func integer(_ key: String, in range: ClosedRange<Int>) -> Int? {
        read(key, "a whole number from \(range.lowerBound) to \(range.upperBound)") {
            if case .number(let number) = $0, let whole = Int(exactly: number), range ~= whole { whole } else { nil }
        }
    }

    func number(_ key: String, in range: ClosedRange<Double>) -> Double? {
        read(key, "a number from \(range.lowerBound) to \(range.upperBound)") {
            if case .number(let number) = $0, range.contains(number) { number } else { nil }
        }
    }

    /// Reads a string that must be the raw value of one of these cases.
    func choice<T: RawRepresentable<String>>(_ key: String, of all: [T]) -> T? {
        read(key, "one of " + all.map { "\"\($0.rawValue)\"" }.joined(separator: ", ")) { kind in
            if case .string(let text) = kind { all.first { $0.rawValue == text } } else { nil }
        }
    }

    // MARK: Values with units

    func duration(_ key: String, in range: ClosedRange<Duration>) -> Duration? {
        value(key).flatMap { duration($0, at: path(key), in: range) }
    }

    func duration(_ value: JSON5, at path: String, in range: ClosedRange<Duration>) -> Duration? {
        guard case .string(let text) = value.kind, let duration = Duration(text: text) else {
            report.addError(
                path, value.position,
                "expected a duration such as \"30s\" or \"2h\", got \(value.diagnosticDescription)")
            return nil
        }
        guard range.contains(duration) else {
            let bounds = "\(range.lowerBound.shortDescription) to \(range.upperBound.shortDescription)"
            report.addError(path, value.position, "expected a duration from \(bounds), got \"\(text)\"")
            return nil
        }
        return duration
    }

    /// The waits between delivery attempts; nil if the key is missing or invalid.
    func retryWaits() -> [Duration]? {
        guard let items = list("retry") else { return nil }
        let range = Duration.seconds(1)...Duration.days(7)
        let waits = items.compactMap { duration($0.value, at: $0.path, in: range) }
        if items.isEmpty { addError("retry", "expected at least one duration, got none") }
        if items.count > 64 { addError("retry", "expected at most 64 durations, got \(items.count)") }
        return waits.isEmpty ? nil : waits
    }

    func size(_ key: String, in range: ClosedRange<ByteCount>, per unit: String = "") -> ByteCount? {
        guard let value = value(key) else { return nil }
        guard case .string(let text) = value.kind, text.hasSuffix(unit),
            let size = ByteCount(text: String(text.dropLast(unit.count)))
        else {
            report.addError(
                path(key), value.position,
                "expected a size such as \"50MiB\(unit)\", got \(value.diagnosticDescription)")
            return nil
        }
        guard range.contains(size) else {
            let bounds = "\(range.lowerBound) to \(range.upperBound)"
            report.addError(path(key), value.position, "expected a size from \(bounds), got \"\(text)\"")
            return nil
        }
        return size
    }

    /// Reads `HOST:PORT`. Unlike `hostPort`, it also accepts a host name, for addresses that other nodes connect to.
    func hostPortOrName(_ key: String, _ expectation: String) -> HostPort? {
        guard let text = string(key, expectation) else { return nil }
        guard let parsed = HostPort(text: text) else {
            addError(key, "expected \(expectation), got \"\(text)\"")
            return nil
        }
        return parsed
    }

    func hostPort(_ key: String) -> HostPort? {
        guard let text = string(key, "an address and port such as \"127.0.0.1:7480\"") else { return nil }
        guard let parsed = HostPort(text: text), parsed.isNumeric else {
            addError(key, "expected an address and port such as \"127.0.0.1:7480\" or \"[::1]:7480\", got \"\(text)\"")
            return nil
        }
        return parsed
    }

    func asciiAddress(_ key: String) -> Address? { value(key).flatMap { asciiAddress($0, at: path(key)) } }

    func asciiAddress(_ value: JSON5, at path: String) -> Address? {
        if case .string(let text) = value.kind, let address = Address(ascii: text) { return address }
        report.addError(
            path, value.position,
            "expected a mail address in ASCII, such as \"ann@example.com\", got \(value.diagnosticDescription)")
        return nil
    }

    // MARK: Lists

    func list(_ key: String) -> [(value: JSON5, path: String)]? {
        let items: [JSON5]? = read(key, "a list […]") { if case .array(let items) = $0 { items } else { nil } }
        return items?.enumerated().map { ($1, "\(path(key))[\($0)]") }
    }

    /// Reads a list of strings. A single string counts as a list of one.
    func strings(_ key: String, _ expectation: String = "a quoted string") -> [(
        text: String, value: JSON5, path: String
    )]? {
        value(key).flatMap { strings(in: $0, at: path(key), expectation) }
    }

    /// Reads a list of strings, and reports those for which `parse` returns nil.
    func values<Value>(_ key: String, _ expectation: String, _ parse: (String) -> Value?) -> [Value] {
        (strings(key, expectation) ?? []).compactMap { item in
            if let value = parse(item.text) { return value }
            report.addError(item.path, item.value.position, "expected \(expectation), got \"\(item.text)\"")
            return nil
        }
    }

    /// Warns of `!pattern` in lists that have no exceptions. It is no error, because released versions accept it.
    func warnOfNegatedPatterns(in keys: String...) {
        for key in keys {
            guard let value = value(key) else { continue }
            let items = if case .array(let items) = value.kind { items } else { [value] }
            guard let item = items.first(where: { $0.text?.hasPrefix(bytes: "!") == true }) else { continue }
            addWarning(
                key,
                "\(item.diagnosticDescription) excludes nothing: this list has no exceptions; list only what should match"
            )
        }
    }

    /// Reads a list of numeric IP addresses, without ports.
    func ipAddresses(_ key: String, _ expectation: String) -> [String] {
        values(key, expectation) { IPAddress($0) == nil ? nil : $0 }
    }

    func addressRanges(_ key: String, _ expectation: String) -> [AddressRange] {
        values(key, expectation) { AddressRange($0) }
    }

    func strings(
        in value: JSON5, at path: String, _ expectation: String
    ) -> [(text: String, value: JSON5, path: String)]? {
        if case .string(let text) = value.kind, !text.isEmpty { return [(text, value, path)] }
        guard case .array(let items) = value.kind else {
            report.addError(path, value.position, "expected a list […], got \(value.diagnosticDescription)")
            return nil
        }
        return items.enumerated().compactMap { index, item in
            let place = "\(path)[\(index)]"
            return string(item, place, expectation).map { ($0, item, place) }
        }
    }
}
