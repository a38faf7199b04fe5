/// Searching and splitting by UTF-8 bytes.
///
/// The standard `String` methods compare grapheme clusters. They miss a delimiter that is followed by a combining mark or preceded
/// by a prepend character such as U+0600, and the LF of a CRLF (UAX #29). Other programs' parsers find those delimiters, so use
/// these methods for any text that may be non-ASCII.
extension String {
    /// The first occurrence of a non-empty pattern. The generic `firstRange(of:)` is too slow for message bodies.
    package func firstRange(bytes pattern: String, from start: Index) -> Range<Index>? {
        guard let first = pattern.utf8.first else { return nil }
        var index = start
        while let offset = withBytes({ $0[utf8.distance(from: startIndex, to: index)...].firstIndex(of: first) }) {
            index = utf8.index(startIndex, offsetBy: offset)
            if utf8[index...].starts(with: pattern.utf8) {
                return index..<utf8.index(index, offsetBy: pattern.utf8.count)
            }
            index = utf8.index(after: index)
        }
        return nil
    }

    package func contains(bytes pattern: String) -> Bool { firstRange(bytes: pattern, from: startIndex) != nil }

    package func hasPrefix(bytes prefix: String) -> Bool { utf8.starts(with: prefix.utf8) }

    /// The rest of the text, or nil if it does not start with `prefix`.
    package func removing(prefix: String) -> String? {
        hasPrefix(bytes: prefix) ? String(decoding: utf8.dropFirst(prefix.utf8.count), as: UTF8.self) : nil
    }

    /// The rest of the text, or nil if it does not end with `suffix`.
    package func removing(suffix: String) -> String? {
        guard utf8.suffix(suffix.utf8.count).elementsEqual(suffix.utf8) else { return nil }
        return String(decoding: utf8.dropLast(suffix.utf8.count), as: UTF8.self)
    }

    package func split(bytes separator: String, maxSplits: Int = .max, omittingEmptySubsequences: Bool = true)
        -> [String]
    {
        var parts: [String] = []
        var start = startIndex
        while true {
            let found = parts.count < maxSplits ? firstRange(bytes: separator, from: start) : nil
            let part = utf8[start..<(found?.lowerBound ?? endIndex)]
            if !part.isEmpty || !omittingEmptySubsequences { parts.append(String(decoding: part, as: UTF8.self)) }
            guard let found else { return parts }
            start = found.upperBound
        }
    }

    package func split(atFirst delimiter: Unicode.Scalar) -> (before: String, after: String)? {
        mayContain(delimiter) ? unicodeScalars.firstIndex(of: delimiter).map(halves) : nil
    }

    package func split(atLast delimiter: Unicode.Scalar) -> (before: String, after: String)? {
        mayContain(delimiter) ? unicodeScalars.lastIndex(of: delimiter).map(halves) : nil
    }

    package func replacing(bytes pattern: String, with replacement: String) -> String {
        split(bytes: pattern, omittingEmptySubsequences: false).joined(separator: replacement)
    }

    package func trimmingScalars(where matches: (Unicode.Scalar) -> Bool) -> String {
        guard let first = unicodeScalars.first, let last = unicodeScalars.last, matches(first) || matches(last) else {
            return self
        }
        let rest = unicodeScalars.drop(while: matches)
        return rest.lastIndex { !matches($0) }.map { String(rest[...$0]) } ?? ""
    }

    /// Rules out an ASCII delimiter without decoding the text.
    private func mayContain(_ delimiter: Unicode.Scalar) -> Bool {
        !delimiter.isASCII || withBytes { $0.hasByte { $0.maskOfBytes(equalTo: UInt8(delimiter.value)) } }
    }

    private func halves(around index: Index) -> (before: String, after: String) {
        (String(unicodeScalars[..<index]), String(unicodeScalars[index...].dropFirst()))
    }
}
