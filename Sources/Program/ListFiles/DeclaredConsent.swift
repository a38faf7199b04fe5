internal import Primitives

/// The values in `--consent COLUMN=VALUES`: those of the people who want mail, or after a `!` those of the others.
struct DeclaredConsent {
    private let patterns: [String]
    private let patternsMatchRefusals: Bool
    private let consentIfAgreed, consentIfRefused: Consent

    /// - Parameters:
    ///   - texts: What each option for the column has after its `=`.
    ///   - values: The column's values, which may themselves contain `|` or `!`.
    init(_ texts: [String], among values: [String], of content: ImportFile.RecordKind) {
        patternsMatchRefusals = texts.allSatisfy { $0.hasPrefix(bytes: "!") && !values.contains($0) }
        let lists = patternsMatchRefusals ? texts.compactMap { $0.removing(prefix: "!") } : texts
        patterns = lists.flatMap {
            $0.isEmpty || values.contains($0) ? [$0] : $0.split(bytes: "|", omittingEmptySubsequences: false)
        }
        .map { $0.trimmingScalars { $0 == " " }.lowercased() }
        // If a blank or a no allows mail, the column records objections, and says nothing about an opt-in.
        let isOptOut = patternsMatchRefusals || patterns.allSatisfy { $0.isEmpty || WordSet.no.has($0) }
        consentIfAgreed = isOptOut ? .unstated : .subscribed
        consentIfRefused = isOptOut || content != .contacts ? .unsubscribed : .neverSubscribed
    }

    func consent(_ value: String) -> Consent {
        let isListed = patterns.contains { Self.matches($0, value) }
        guard isListed == patternsMatchRefusals else { return value.isEmpty ? .unstated : consentIfAgreed }
        if value.isEmpty { return .neverSubscribed }
        return WordSet.unsubscribed.has(ConsentRule.normalizedValue(value)) ? .unsubscribed : consentIfRefused
    }

    func names(_ value: String) -> Bool { patterns.contains(value.lowercased()) }

    /// The given values that no cell has, and whether that is all of them.
    func unmatchedPatterns(among values: [String]) -> (values: [String], isAll: Bool) {
        let unused = patterns.filter { pattern in !values.contains { Self.matches(pattern, $0) } }
        return (unused, unused.count == patterns.count)
    }

    private static func matches(_ pattern: String, _ value: String) -> Bool {
        if pattern == "*" { return !ConsentRule.normalizedValue(value).isEmpty }
        guard let part = pattern.removing(prefix: "*")?.removing(suffix: "*"), !part.isEmpty else {
            return value.lowercased() == pattern
        }
        return value.lowercased().contains(bytes: part)
    }
}
