internal import Configuration
internal import NodeServices
internal import Primitives

/// One option of a command, as its help shows it.
struct OptionSpec: Equatable, Sendable {
    /// The option's name without the leading dashes.
    var name: String
    /// The placeholder for the option's value in the help; nil for a flag.
    var valuePlaceholder: String?
    var help: String

    init(_ name: String, _ value: String? = nil, _ help: String) {
        self.name = name
        self.valuePlaceholder = value
        self.help = help
    }

    /// The option as the help shows it, such as `--limit 100`.
    var usage: String { "--\(name)" + (valuePlaceholder.map { " \($0)" } ?? "") }
}

/// A command's parsed arguments: `--name value`, `--name=value`, `--flag` and positional ones; `--` ends the options.
struct Arguments: Sendable {
    private var values: [String: [String]] = [:]
    private(set) var positionals: [String] = []
    /// Tracks whether any request of the command has changed something; nil without `--ensure`.
    private(set) var ensureTracker: EnsureMode?

    init(_ words: some Collection<String>, _ options: [OptionSpec]) throws(UsageError) {
        var rest = Array(words)[...]
        var takesOptions = true
        while let word = rest.popFirst() {
            guard takesOptions, word.hasPrefix("-"), word != "-" else {
                positionals.append(word)
                continue
            }
            if word == "--" {
                takesOptions = false
                continue
            }
            let parts = word.split(bytes: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let name = String(parts[0].drop { $0 == "-" })
            guard word.hasPrefix("--"), let option = options.first(where: { $0.name == name }) else {
                let hint = closestMatch(name, of: options.map(\.name)).map { "; did you mean --\($0)?" } ?? ""
                throw UsageError("unknown option \(word)\(hint)")
            }
            if option.valuePlaceholder == nil {
                guard parts.count == 1 else { throw UsageError("--\(name) takes no value") }
                values[name, default: []].append("")
            } else {
                guard var value = parts.count == 2 ? parts[1] : rest.popFirst() else {
                    throw UsageError("--\(name) needs a value: \(option.valuePlaceholder ?? "")")
                }
                // A time that is pasted without quotes arrives as several words.
                while let next = rest.first, TimeText.isTime("\(value) \(next)") { value += " \(rest.removeFirst())" }
                values[name, default: []].append(value)
            }
        }
        if has("ensure") { ensureTracker = EnsureMode(isDryRun: has("dry-run")) }
    }

    func has(_ name: String) -> Bool { values[name] != nil }

    func text(_ name: String) -> String? { values[name]?.last }

    /// All values of an option that may be repeated.
    func texts(_ name: String) -> [String] { values[name] ?? [] }

    /// The parsed value of an option; nil if it is not given. Throws if `parse` returns nil.
    func value<Value>(_ name: String, expected: String, _ parse: (String) -> Value?) throws(UsageError) -> Value? {
        guard let text = text(name) else { return nil }
        guard let value = parse(text) else { throw UsageError("--\(name): expected \(expected), got \(text)") }
        return value
    }

    func integer(_ name: String, in range: ClosedRange<Int>) throws(UsageError) -> Int? {
        let bounds = "from \(range.lowerBound)" + (range.upperBound == .max ? "" : " to \(range.upperBound)")
        return try value(name, expected: "a whole number \(bounds)") {
            Int($0).flatMap { range.contains($0) ? $0 : nil }
        }
    }

    func duration(_ name: String) throws(UsageError) -> Duration? {
        try value(name, expected: "a duration such as 2h") { Duration(text: $0) }
    }

    /// Takes each parameter from the option of the same name, such as `messageId` from `--message-id`.
    func query<Name>(_ names: Name...) -> Query<Name> {
        var query: Query<Name> = [:]
        for name in names {
            query[name] = text(name.rawValue.map { $0.isUppercase ? "-" + $0.lowercased() : String($0) }.joined())
        }
        return query
    }

    /// Prints a command's result: as JSON with `--json`, otherwise through `text`.
    func printResult(_ result: some Encodable, text: () throws -> Void) throws {
        if has("json") { printResult(json: try JSONText.bytes(result)) } else { try text() }
    }

    func printResult(json: [UInt8]) { Output.write(ensureTracker?.wrap(json) ?? json) }

    /// Returns the positional arguments; throws if their number is outside `range`.
    func positionals(_ range: ClosedRange<Int>, _ expectation: String) throws(UsageError) -> [String] {
        if positionals.count > max(range.upperBound, 20) {
            throw UsageError("expected \(expectation): at most \(range.upperBound), got \(positionals.count)")
        }
        guard range.contains(positionals.count) else {
            let got = positionals.isEmpty ? "nothing" : positionals.joined(separator: " ")
            throw UsageError("expected \(expectation), got \(got)")
        }
        return positionals
    }
}
