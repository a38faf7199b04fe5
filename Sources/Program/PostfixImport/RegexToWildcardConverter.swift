/// Converts regular expressions to patterns with `*`. Supports literals, anchors, `.*`, and groups of alternatives.
package enum RegexToWildcardConverter {
    package struct Alternative: Hashable {
        /// A pattern with `*`, in lower case.
        package var pattern: String
        /// The part of `pattern` that the first group matches; nil without a group.
        package var firstCaptureGroup: String?
    }

    private static let maximumAlternatives = 64
    private static let maximumLength = 1000
    /// The expressions that become `*`. `.+` is treated like `.*`, because no part of an address is empty.
    private static let wildcardExpressions = [".*?", ".+?", ".*", ".+", "[^@]*", "[^@]+", "\\S*", "\\S+"]

    /// The patterns that together match what the expression matches; nil if there are none. An unescaped dot is taken
    /// literally, which is nearly always what its author meant.
    package static func alternatives(of expression: String) -> [Alternative]? {
        guard expression.utf8.count <= maximumLength else { return nil }
        if expression == "." { return [Alternative(pattern: "*")] }
        var rest = Array(expression.unicodeScalars)[...]
        var result: [Alternative] = []
        while true {
            let start = rest.first == "^" ? "" : "*"
            if start.isEmpty { rest.removeFirst() }
            guard let found = parseSequence(&rest, depth: 0) else { return nil }
            let end = rest.first == "$" ? "" : "*"
            if end.isEmpty { rest.removeFirst() }
            let isFirst = result.isEmpty
            for alternative in found {
                var pattern = ""
                for scalar in (start + alternative.pattern + end).unicodeScalars
                where scalar != "*" || pattern.unicodeScalars.last != "*" { pattern.unicodeScalars.append(scalar) }
                result.append(
                    Alternative(pattern: pattern, firstCaptureGroup: isFirst ? alternative.firstCaptureGroup : nil))
            }
            guard let separator = rest.popFirst() else { return result }
            guard separator == "|" else { return nil }
        }
    }

    /// Reads up to `|`, `)`, a `$` outside groups, or the end.
    private static func parseSequence(_ rest: inout ArraySlice<Unicode.Scalar>, depth: Int) -> [Alternative]? {
        var result = [Alternative(pattern: "")]
        while let first = rest.first, first != "|", first != ")", first != "$" || depth > 0 {
            guard
                let choices = first == "("
                    ? parseGroup(&rest, depth: depth + 1) : parseAtom(&rest).map({ [Alternative(pattern: $0)] }),
                result.count * choices.count <= maximumAlternatives
            else { return nil }
            result = result.flatMap { head in
                choices.map {
                    Alternative(
                        pattern: head.pattern + $0.pattern,
                        firstCaptureGroup: head.firstCaptureGroup ?? $0.firstCaptureGroup)
                }
            }
        }
        return result
    }

    private static func parseGroup(_ rest: inout ArraySlice<Unicode.Scalar>, depth: Int) -> [Alternative]? {
        var patterns: [String] = []
        while let opener = rest.popFirst(), opener != ")" {
            guard depth <= 8, let choices = parseSequence(&rest, depth: depth), !rest.isEmpty else { return nil }
            patterns += choices.map(\.pattern)
        }
        if rest.first == "?" {
            rest.removeFirst()
            patterns.append("")
        }
        return patterns.map { Alternative(pattern: $0, firstCaptureGroup: $0) }
    }

    private static func parseAtom(_ rest: inout ArraySlice<Unicode.Scalar>) -> String? {
        if let wildcard = wildcardExpressions.first(where: { rest.starts(with: $0.unicodeScalars) }) {
            rest.removeFirst(wildcard.unicodeScalars.count)
            return "*"
        }
        guard let first = rest.popFirst(), !"^$*+?[]{}".unicodeScalars.contains(first) else { return nil }
        guard first == "\\" else { return String(first).lowercased() }
        guard let escaped = rest.popFirst(), ".@+-_/=: []()".unicodeScalars.contains(escaped) else { return nil }
        return String(escaped)
    }
}
