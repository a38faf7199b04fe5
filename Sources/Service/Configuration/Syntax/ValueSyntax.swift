import EventLoop
import Primitives

/// A kind of value that a setting can have: how it is read, documented and compared.
struct ValueSyntax<Value: Sendable>: Sendable {
    /// The valid values, in Markdown.
    var validValues: String
    /// Reads a key that is present. Reports an invalid value, and returns nil for it.
    var read: @Sendable (Setting.ReadContext) -> Value?
    /// Writes a default in JSON5; nil if there is none.
    var formatAsJSON5: @Sendable (Value) -> String? = { _ in nil }
    /// The text whose checksum the nodes compare; nil for values that may differ between nodes.
    var checksumInput: (@Sendable (Value) -> String)? = { canonicalDescription($0) }
}

// MARK: - Numbers and units

extension ValueSyntax<Bool> {
    static var boolean: Self { Self(validValues: "", read: { $0.section.boolean($0.key) }, formatAsJSON5: { "\($0)" }) }
}

extension ValueSyntax<Int> {
    static func integer(_ range: ClosedRange<Int>) -> Self {
        Self(
            validValues: "\(range.lowerBound) to \(range.upperBound)", read: { $0.section.integer($0.key, in: range) },
            formatAsJSON5: { "\($0)" })
    }
}

extension ValueSyntax<Double> {
    static func number(_ range: ClosedRange<Double>) -> Self {
        Self(
            validValues: "\(range.lowerBound.configurationNotation) to \(range.upperBound.configurationNotation)",
            read: { $0.section.number($0.key, in: range) }, formatAsJSON5: { $0.configurationNotation })
    }
}

extension ValueSyntax<Duration> {
    static func duration(from minimum: Duration, to maximum: Duration) -> Self {
        Self(
            validValues: "`\(minimum.configurationNotation)` to `\(maximum.configurationNotation)`",
            read: { $0.section.duration($0.key, in: minimum...maximum) },
            formatAsJSON5: { quoted($0.configurationNotation) })
    }

    static var messageLifetime: Self {
        duration(from: Configuration.messageLifetimeRange.lowerBound, to: Configuration.messageLifetimeRange.upperBound)
    }
}

extension ValueSyntax<Duration?> {
    /// A duration, or nil for `"off"`. With an example, the error for a malformed value mentions both forms.
    static func durationOrOff(from minimum: Duration, to maximum: Duration, like example: String? = nil) -> Self {
        let duration = ValueSyntax<Duration>.duration(from: minimum, to: maximum)
        return Self(
            validValues: "\(duration.validValues), `off`",
            read: { source in
                if source.value?.text == "off" { return .some(nil) }
                if let example, let value = source.value, value.text.flatMap(Duration.init(text:)) == nil {
                    source.section.addError(
                        source.key,
                        "expected \"off\" or a duration such as \"\(example)\", got \(value.diagnosticDescription)")
                    return nil
                }
                return duration.read(source).map(Optional.some)
            }, formatAsJSON5: { quoted($0?.configurationNotation ?? "off") })
    }
}

extension ValueSyntax<[Duration]> {
    static var retryWaits: Self {
        Self(
            validValues: "up to 64 of `1s` to `7d`", read: { $0.section.retryWaits() },
            formatAsJSON5: { "[\($0.map { quoted($0.configurationNotation) }.joined(separator: ", "))]" })
    }
}

extension ValueSyntax<ByteCount> {
    static func size(from minimum: ByteCount, to maximum: ByteCount = .gibibytes(1 << 20), per unit: String = "")
        -> Self
    {
        Self(
            validValues: "`\(minimum.configurationNotation)\(unit)` to `\(maximum.configurationNotation)\(unit)`",
            read: { $0.section.size($0.key, in: minimum...maximum, per: unit) },
            formatAsJSON5: { quoted($0.configurationNotation + unit) })
    }
}

extension ValueSyntax<Rate?> {
    /// A rate without a unit of recipients or messages, such as `"300/m"`, or nil for `"off"`.
    static var rateOrOff: Self {
        let expectation = "\"off\" or a rate such as \"300/m\" (per s, m, h or d)"
        return Self(
            validValues: "rate, `off`",
            read: { source in
                guard let text = source.section.string(source.key, expectation) else { return nil }
                if text == "off" { return .some(nil) }
                guard let rate = Rate(text: text), !text.contains(where: { $0.isLetter && !"smhd".contains($0) }) else {
                    source.section.addError(source.key, "expected \(expectation), got \"\(text)\"")
                    return nil
                }
                return rate
            }, formatAsJSON5: { quoted($0?.description ?? "off") })
    }
}

// MARK: - Text and addresses

extension ValueSyntax<String> {
    /// A string that is not empty.
    static var text: Self {
        Self(validValues: "text", read: { $0.section.string($0.key) }, formatAsJSON5: { $0.isEmpty ? nil : quoted($0) })
    }

    static func text(
        _ values: String, expecting expectation: String, where isValid: @escaping @Sendable (String) -> Bool
    ) -> Self {
        Self(
            validValues: values,
            read: { source in
                guard let text = source.section.string(source.key) else { return nil }
                if isValid(text) { return text }
                source.section.addError(source.key, "expected \(expectation), got \"\(text)\"")
                return nil
            }, formatAsJSON5: text.formatAsJSON5)
    }

    static func emptyOr(_ syntax: Self) -> Self {
        Self(
            validValues: "\(syntax.validValues), `\"\"`", read: { $0.value?.text == "" ? "" : syntax.read($0) },
            formatAsJSON5: quoted)
    }

    static func path(_ values: String = "path", expecting expectation: String = "a quoted string") -> Self {
        Self(
            validValues: values,
            read: { source in source.section.string(source.key, expectation).map { resolve($0, source.directory) } },
            formatAsJSON5: quoted, checksumInput: nil)
    }
}

extension ValueSyntax<String?> {
    static func file(_ values: String = "file") -> Self { .optional(.path(values)) }
}

extension ValueSyntax<HostPort?> {
    static var listenAddress: Self {
        .optional(.init(validValues: "address and port", read: { $0.section.hostPort($0.key) }, checksumInput: nil))
    }
}

extension ValueSyntax where Value: RawRepresentable<String> {
    static func choice(_ cases: [Value]) -> Self {
        Self(
            validValues: cases.map { "`\($0.rawValue)`" }.joined(separator: ", "),
            read: { $0.section.choice($0.key, of: cases) }, formatAsJSON5: { quoted($0.rawValue) })
    }

    static func choice() -> Self where Value: CaseIterable { choice(Array(Value.allCases)) }
}

// MARK: - Optionals and lists

extension ValueSyntax {
    /// For a property that is nil unless the key is set.
    static func optional<Wrapped>(_ wrapped: ValueSyntax<Wrapped>) -> Self where Value == Wrapped? {
        var syntax = Self(
            validValues: wrapped.validValues, read: { wrapped.read($0).map(Optional.some) },
            formatAsJSON5: { $0.flatMap(wrapped.formatAsJSON5) },
            checksumInput: nil)
        if let text = wrapped.checksumInput { syntax.checksumInput = { $0.map(text) ?? "" } }
        return syntax
    }

    /// A list of strings whose order has no effect. `parse` returns nil for an invalid item.
    static func list<Item>(
        _ values: String, expecting expectation: String, parse: @escaping @Sendable (String) -> Item?
    ) -> Self where Value == [Item] {
        Self(
            validValues: values, read: { $0.section.values($0.key, expectation, parse) },
            checksumInput: { canonicalDescription(unordered: $0) })
    }
}

extension ValueSyntax<[AddressRange]> {
    static func networks(expecting expectation: String = "an address or a network such as \"10.0.0.0/8\"") -> Self {
        list("addresses, networks", expecting: expectation) { AddressRange($0) }
    }
}

extension ValueSyntax<Set<String>> {
    static var userNames: Self {
        Self(
            validValues: "names of API keys and users",
            read: { Set($0.section.values($0.key, "the name of an API key or a user") { $0 }) })
    }
}

// MARK: - Values in the configuration's notation

private func quoted(_ text: String) -> String { "\"\(text)\"" }

extension Double {
    fileprivate var configurationNotation: String { Int(exactly: self).map { "\($0)" } ?? "\(self)" }
}

extension Duration {
    fileprivate var configurationNotation: String {
        let units: KeyValuePairs = ["d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1]
        return inLargestUnit(Int(nanoseconds / 1_000_000), of: units) ?? "0s"
    }
}

extension ByteCount {
    fileprivate var configurationNotation: String {
        inLargestUnit(Int(bytes), of: ["TiB": 1 << 40, "GiB": 1 << 30, "MiB": 1 << 20, "KiB": 1 << 10]) ?? "\(bytes)B"
    }
}

private func inLargestUnit(_ count: Int, of units: KeyValuePairs<String, Int>) -> String? {
    units.first { count > 0 && count.isMultiple(of: $0.value) }.map { "\(count / $0.value)\($0.key)" }
}
