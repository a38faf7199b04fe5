internal import Primitives

/// Builds the lines of a report in dot-stuffed wire form. For any input, each output line ends with CRLF, is at most
/// `maximumLine` long, and has no control byte but TAB.
struct ReportText {
    /// Stays below the 998 octets of RFC 5322 §2.1.1, which leaves room for a stuffing dot.
    static let maximumLine = 990
    /// Paragraphs and fields are wrapped at this column if they have a space.
    static let width = 78

    private(set) var bytes: [UInt8] = []

    /// Writes a line of Baton's own text, with an address or other untrusted UTF-8 between `before` and `after`.
    mutating func writeLine(_ before: String, _ address: [UInt8] = [], _ after: String = "") {
        var line: [UInt8] = []
        Self.append(before.utf8, keepingUTF8: false, limit: 200, to: &line)
        Self.append(address, keepingUTF8: true, limit: 700, to: &line)
        Self.append(after.utf8, keepingUTF8: false, limit: 80, to: &line)
        appendStuffedLine(line[...])
    }

    /// Writes any text, including untrusted text, wrapped at spaces.
    mutating func writeParagraph(_ text: String, indent: Int = 0) {
        let blanks = [UInt8](repeating: 0x20, count: indent)
        wrap(text, first: blanks, rest: blanks)
    }

    /// Writes untrusted text with `> ` before each line, so that no line passes for a MIME boundary or for our own text.
    mutating func writeQuote(_ text: String) {
        for quoted in text.unicodeScalars.split(separator: "\n", omittingEmptySubsequences: false) {
            var rest = quoted
            repeat {
                // 175 scalars of up to four bytes each fit into the 700 bytes that `line` allows.
                writeLine("> ", Array(String(rest.prefix(175)).utf8))
                rest = rest.dropFirst(175)
            } while !rest.isEmpty
        }
    }

    /// Writes a header field whose value may be untrusted, folded at spaces.
    mutating func writeField(_ name: String, _ value: String) {
        wrap(value, first: Array("\(name): ".utf8), rest: Array("    ".utf8))
    }

    mutating func append(wire: [UInt8]) { bytes.append(contentsOf: wire) }

    private mutating func wrap(_ text: String, first: [UInt8], rest: [UInt8]) {
        var line = first
        var isEmpty = true
        for word in text.utf8.split(whereSeparator: { $0 == 0x20 || $0 == 0x09 || $0 == 0x0a || $0 == 0x0d }) {
            if !isEmpty, line.count + 1 + word.count > Self.width {
                appendStuffedLine(line[...])
                line = rest
                isEmpty = true
            }
            if !isEmpty { line.append(0x20) }
            Self.append(word, keepingUTF8: false, limit: Self.maximumLine - rest.count - first.count, to: &line)
            isEmpty = false
        }
        appendStuffedLine(line[...])
    }

    private mutating func appendStuffedLine(_ line: ArraySlice<UInt8>) {
        if line.first == 0x2e { bytes.append(0x2e) }
        bytes.append(contentsOf: line)
        bytes.append(text: "\r\n")
    }

    /// Appends the piece, replacing each byte that is not allowed in a message with `?`. The piece is truncated to `limit` bytes,
    /// at a character boundary.
    static func append(
        _ piece: some Collection<UInt8>, keepingUTF8: Bool, limit: Int, to line: inout [UInt8]
    ) {
        let start = line.count
        for byte in piece {
            switch byte {
            case 0x09, 0x20..<0x7f: line.append(byte)
            case 0x80...: line.append(keepingUTF8 ? byte : 0x3f)
            default: line.append(0x3f)
            }
        }
        guard line.count - start > limit else { return }
        line.removeSubrange(line[start...].characterSafePrefix(limit).endIndex...)
    }
}

/// Encodes text as `quoted-printable` (RFC 2045 §6.7). Input and output are dot-stuffed.
func quotedPrintable(wire text: [UInt8]) -> [UInt8] {
    var encoded: [UInt8] = []
    var lines = QuotedPrintableEncoder()
    DotStuffing.unstuffed(text).withUnsafeBytes { lines.append($0, to: &encoded) }
    lines.finish(&encoded)
    return DotStuffing.stuffed(encoded)
}
