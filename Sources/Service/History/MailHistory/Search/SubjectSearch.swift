/// The SQL condition for words of a subject.
///
/// The full-text index splits subjects at spaces and at most combining marks. That suits Latin, Greek and Cyrillic, but not
/// scripts without spaces (Thai, Japanese) or with vowel signs (Hindi). Subjects with such scripts are searched for substrings.
enum SubjectSearch {
    /// The letters and marks of the scripts that the full-text index does not suit, without symbols and emoji.
    private static let unindexedScriptRanges: [ClosedRange<Unicode.Scalar>] = [
        "\u{0590}"..."\u{1DFF}", "\u{2C00}"..."\u{D7FF}", "\u{F900}"..."\u{FDFF}", "\u{FE70}"..."\u{FFEF}",
        "\u{10000}"..."\u{1EFFF}", "\u{20000}"..."\u{3FFFF}",
    ]

    /// Matches subjects in those scripts. SQLite uses the partial index `by_other_script` only if a query repeats this exactly.
    static let hasUnindexedScriptSQL =
        "subject GLOB '*[" + unindexedScriptRanges.map { "\($0.lowerBound)-\($0.upperBound)" }.joined() + "]*'"

    /// The SQL condition that requires every word of the text. Nil if the text has no words.
    static func condition(_ text: String) -> (sql: String, values: [Database.Value])? {
        let words = text.unicodeScalars.split { !isWordCharacter($0) }.map { Array($0) }
            .filter { $0.contains { !isCombiningMark($0) || isUnindexedScript($0) } }
        guard !words.isEmpty else { return nil }
        let substrings = ([hasUnindexedScriptSQL] + words.map { _ in "subject GLOB ?" }).joined(separator: " AND ")
        let patterns = words.map { Database.Value.containing(String(String.UnicodeScalarView($0))) }
        if words.joined().contains(where: isUnindexedScript) { return (substrings, patterns) }
        // The index ignores diacritics. Quoting keeps a word from being parsed as an FTS5 operator.
        let prefixes = words.map { "\"\(String(String.UnicodeScalarView($0.filter { !isCombiningMark($0) })))\"*" }
        return (
            """
            subject IS NOT NULL AND key IN (
                SELECT rowid FROM subjects WHERE subjects MATCH ? UNION ALL SELECT key FROM mail WHERE \(substrings))
            """,
            [.text(prefixes.joined(separator: " "))] + patterns
        )
    }

    private static func isUnindexedScript(_ scalar: Unicode.Scalar) -> Bool {
        unindexedScriptRanges.contains { $0.contains(scalar) }
    }

    private static func isCombiningMark(_ scalar: Unicode.Scalar) -> Bool {
        [.nonspacingMark, .spacingMark].contains(scalar.properties.generalCategory)
    }

    private static func isWordCharacter(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.properties.generalCategory {
        case .uppercaseLetter, .lowercaseLetter, .titlecaseLetter, .modifierLetter, .otherLetter, .decimalNumber,
            .letterNumber, .otherNumber, .privateUse:
            true
        default: isCombiningMark(scalar) && !scalar.properties.isVariationSelector
        }
    }
}
