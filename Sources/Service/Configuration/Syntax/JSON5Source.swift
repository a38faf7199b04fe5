/// Finds the lines, blanks and comments of a valid JSON5 text, by byte offsets.
struct JSON5Source: Sendable {
    let bytes: [UInt8]

    private func isBlank(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 }
    private func isLineBreak(_ byte: UInt8) -> Bool { byte == 0x0a || byte == 0x0d }

    /// The line break that the text uses first.
    var lineBreak: String {
        guard let start = bytes.firstIndex(where: isLineBreak), let end = nextLine(after: start) else { return "\n" }
        return String(decoding: bytes[start..<end], as: UTF8.self)
    }

    func lineStart(_ offset: Int) -> Int { bytes[..<offset].lastIndex(where: isLineBreak).map { $0 + 1 } ?? 0 }

    func startOfBlanks(before offset: Int) -> Int { bytes[..<offset].lastIndex { !isBlank($0) }.map { $0 + 1 } ?? 0 }

    func isFirstInLine(_ offset: Int) -> Bool { bytes[..<startOfBlanks(before: offset)].last.map(isLineBreak) ?? true }

    func indentation(at offset: Int) -> String {
        String(decoding: bytes[lineStart(offset)...].prefix(while: isBlank), as: UTF8.self)
    }

    /// The start of the next line; nil unless only blanks and a line break follow the offset.
    func nextLine(after offset: Int) -> Int? {
        let rest = bytes[offset...].drop(while: isBlank)
        guard rest.first.map(isLineBreak) == true else { return nil }
        return rest.startIndex + (rest.starts(with: [0x0d, 0x0a]) ? 2 : 1)
    }

    /// Extends a range by the white space that its removal makes needless.
    ///
    /// - Parameter previous: For the last entry of a list or object, the end of the entry before it.
    func includingAdjacentWhitespace(_ range: Range<Int>, after previous: Int? = nil) -> Range<Int> {
        let (start, rest) = (startOfBlanks(before: range.lowerBound), bytes[range.upperBound...].drop(while: isBlank))
        if let next = nextLine(after: range.upperBound) {
            return start..<(isFirstInLine(start) ? next : range.upperBound)
        }
        if let previous, rest.first != UInt8(ascii: "/"), comments(in: previous..<range.lowerBound).isEmpty {
            return previous..<range.upperBound
        }
        return range.lowerBound..<rest.startIndex
    }

    /// The comments in a range that starts outside of any string or comment.
    func comments(in range: Range<Int>) -> [Range<Int>] {
        var found: [Range<Int>] = []
        var position = range.lowerBound
        var quote: UInt8?
        while position < range.upperBound {
            let (start, byte) = (position, bytes[position])
            position += 1
            if quote != nil {
                if byte == UInt8(ascii: "\\") { position += 1 }
                if byte == quote { quote = nil }
            } else if byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "'") {
                quote = byte
            } else if byte == UInt8(ascii: "/") {
                position = endOfComment(at: start)
                found.append(start..<position)
            }
        }
        return found
    }

    private func endOfComment(at start: Int) -> Int {
        let body = bytes[start...].dropFirst(2)
        if bytes[start...].starts(with: "//".utf8) { return body.firstIndex(where: isLineBreak) ?? bytes.count }
        return body.indices.first { body[$0...].starts(with: "*/".utf8) }.map { $0 + 2 } ?? bytes.count
    }

    /// The comments in a range, each ending its line, as text that can take the range's place.
    func commentLines(in range: Range<Int>) -> [UInt8] {
        // The limit keeps a long indentation from being multiplied by the number of comments.
        let gap = lineBreak + indentation(at: range.lowerBound).prefix(32)
        return comments(in: range).flatMap { Array(bytes[$0]) + gap.utf8 }
    }
}
