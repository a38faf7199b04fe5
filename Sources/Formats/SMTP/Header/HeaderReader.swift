internal import Glibc

/// Splits a header that is in memory into its fields (RFC 5322 §2.2), up to the empty line. It copies nothing.
///
/// Use this type, or `HeaderSection` and `HeaderFields` which build on it, unless the header arrives in pieces or is unrepaired.
/// Those cases have their own readers (`HeaderScan`, `InternationalizedFieldScan`, `SignedFieldCollector`,
/// `PartHeader`, `RawField`), whose comments say why. All readers recognise the start of a field with `FieldName`.
package struct HeaderReader: Sequence, IteratorProtocol {
    package enum LineEndings { case crlf, crlfOrLF }

    /// A line and its continuation lines.
    package struct Field {
        /// Includes the last line ending.
        package let range: Range<Int>
        /// The text before the colon; empty if the first line has no colon or starts with white space.
        package let name: Range<Int>
        /// From after the colon to the end of `range`, still folded.
        package let value: Range<Int>
        /// False if the name is not valid, so that this is not a header field. The caller decides whether that ends the header.
        let isValid: Bool
    }

    private let bytes: [UInt8]
    private let endPosition: Int
    private let lineEndings: LineEndings
    /// The start of the next field, or of the empty line.
    private(set) var position: Int
    /// The position after the empty line, once the reader has reached that line.
    private(set) var bodyStart: Int?

    package init(_ bytes: [UInt8], in range: Range<Int>, lineEndings: LineEndings) {
        self.bytes = bytes
        self.lineEndings = lineEndings
        (position, endPosition) = (range.lowerBound, range.upperBound)
    }

    package mutating func next() -> Field? {
        guard position < endPosition else { return nil }
        let start = position
        let lineEnd = endOfLine(from: start)
        if bytes[lineEnd - 1] == 0x0a, lineEnd - start == (bytes[start] == 0x0d ? 2 : 1) {
            bodyStart = lineEnd
            return nil
        }
        position = lineEnd
        while position < endPosition, isBlank(bytes[position]) { position = endOfLine(from: position) }
        let range = start..<position
        if let (nameEnd, colon) = bytes.withUnsafeBytes({ FieldName.end(in: $0, from: start, to: lineEnd) }) {
            return Field(range: range, name: start..<nameEnd, value: colon + 1..<position, isValid: true)
        }
        guard !isBlank(bytes[start]), let colon = bytes[start..<lineEnd].firstIndex(of: 0x3a) else {
            return Field(range: range, name: start..<start, value: range, isValid: false)
        }
        return Field(range: range, name: start..<colon, value: colon + 1..<position, isValid: false)
    }

    /// The position after the next line ending, or the limit.
    func endOfLine(from start: Int) -> Int {
        // The pointer does not outlive the closure.
        bytes.withUnsafeBytes { text in
            var end = start
            while end < endPosition, let base = text.baseAddress,
                let lineFeed = memchr(base + end, 0x0a, endPosition - end)
            {
                end = UnsafeRawPointer(lineFeed) - base + 1
                if lineEndings == .crlfOrLF || (end - start >= 2 && text[end - 2] == 0x0d) { return end }
            }
            return endPosition
        }
    }
}

/// The name of a header field: printable ASCII without the colon that ends it (RFC 5322 §3.6.8).
enum FieldName {
    /// The end of the name and the position of the colon; white space may separate them (§4.5). Nil if the line is not a field.
    static func end(in line: UnsafeRawBufferPointer, from start: Int, to end: Int) -> (name: Int, colon: Int)? {
        var index = start
        while index < end, case let byte = line[index], byte > 0x20, byte < 0x7f, byte != 0x3a { index += 1 }
        let name = index
        while index < end, isBlank(line[index]) { index += 1 }
        guard name > start, index < end, line[index] == 0x3a else { return nil }
        return (name, index)
    }
}

/// Whether this is the `From ` line that separates messages in an mbox file. Some programs send it before the header.
func isMboxSeparator(_ line: UnsafeRawBufferPointer, from start: Int = 0) -> Bool {
    hasWord("FROM ", in: line, at: start) || hasWord(">FROM ", in: line, at: start)
}
