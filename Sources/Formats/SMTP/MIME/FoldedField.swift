/// Folds header lines before spaces (RFC 5322 §2.2.3).
package enum FoldedField {
    /// The preferred and the maximum length of a header line (§2.1.1).
    package static let lineLength = 76
    package static let maximumLineLength = ContentCollector.maximumLineLength - 2

    /// Appends folded text to a line that has already begun, such as `Subject: `.
    package static func append(_ text: some Collection<UInt8>, to bytes: inout [UInt8]) {
        var length = bytes.count - (bytes.lastIndex(of: 0x0a).map { $0 + 1 } ?? 0)
        var isFirst = true
        for word in Array(text).split(separator: 0x20, omittingEmptySubsequences: false) {
            if !isFirst {
                // Avoid folding after a space, because some programs strip trailing white space.
                let limit = bytes.last == 0x20 ? maximumLineLength : lineLength
                if length + 1 + word.count > limit, !word.isEmpty {
                    bytes += [0x0d, 0x0a]
                    length = 0
                }
                bytes.append(0x20)
                length += 1
            }
            bytes += word
            length += word.count
            isFirst = false
        }
    }

    /// Folds the lines that are longer than SMTP allows: before white space, or failing that by inserting a space.
    static func foldingLongLines(_ field: [UInt8]) -> [UInt8] {
        var result: [UInt8] = []
        for line in RawLine.all(RawMessage(field), in: field.indices) {
            var rest = field[line.textRange]
            var indent: [UInt8] = []
            while indent.count + rest.count > maximumLineLength {
                let piece = rest[..<foldingPoint(in: rest.prefix(maximumLineLength - 1))]
                // Drop a piece that is only white space: some parsers take such a line for the end of the header.
                if !piece.allSatisfy(isBlank) { result += indent + piece + [0x0d, 0x0a] }
                rest = rest[piece.endIndex...]
                indent = rest.first.map(isBlank) == true ? [] : [0x20]
            }
            if rest.count == line.textRange.count || !rest.allSatisfy(isBlank) {
                result += indent + rest + field[line.textRange.upperBound..<line.nextLineStart]
            }
        }
        return result
    }

    private static func foldingPoint(in text: ArraySlice<UInt8>) -> Int {
        let words = text.drop(while: isBlank)
        if let blank = words.lastIndex(where: isBlank) { return blank }
        // Break after `,`, `;` or `>`, where lists of addresses, parameters and message IDs allow white space.
        return words.lastIndex { ",;>".utf8.contains($0) }.map { $0 + 1 } ?? text.endIndex
    }
}
