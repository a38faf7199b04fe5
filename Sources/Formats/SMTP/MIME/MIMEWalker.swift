internal import Primitives

/// Walks through the parts of a stored message, and tracks the multiparts that are open (RFC 2046 §5.1.1).
///
/// The caller reads each header itself and calls `open` for a multipart, so it decides what to descend into and how deeply.
/// `TransferEncoder` is the only other MIME walker: it gets a message in pieces and cannot go back.
struct MIMEWalker<Context> {
    /// How to interpret a malformed delimiter.
    enum Strictness {
        /// Agrees with `TransferEncoder`. If nested multiparts share a boundary, the delimiter belongs to the innermost.
        case strict
        /// A shared boundary belongs to the outermost multipart. The line may be overlong, and text may follow a closing delimiter.
        case lenient
    }

    let message: RawMessage
    /// The start of the next line to read.
    var position: Int
    private let strictness: Strictness
    /// The open multiparts, innermost last.
    private var multiparts: [(delimiter: [UInt8], context: Context)] = []

    init(_ message: RawMessage, at position: Int, _ strictness: Strictness) {
        self.message = message
        self.position = position
        self.strictness = strictness
    }

    var depth: Int { multiparts.count }

    var isAtDelimiter: Bool { delimiter(RawLine(message, at: position)) != nil }

    /// Starts a multipart whose body begins at `position`. `readDelimiter` returns `context` for each of its parts.
    mutating func open(boundary: String, _ context: Context) {
        multiparts.append((Array("--\(boundary)".utf8), context))
    }

    /// Advances to the next delimiter, or to the end of the message.
    mutating func readLines(_ visit: (RawLine) -> Void) {
        for line in RawLine.all(message, in: position..<message.count) {
            guard delimiter(line) == nil else { return }
            visit(line)
            position = line.nextLineStart
        }
    }

    /// Like `readLines`, but much faster, because it does not examine the lines that cannot be delimiters.
    mutating func skipLines() {
        while position < message.count {
            // The pointer does not outlive the closure.
            position += message.piece(from: position).withUnsafeBytes { bytes in
                var start = 0
                while let end = bytes.firstIndex(of: 0x0a, from: start), bytes[start] != 0x2d { start = end + 1 }
                return start
            }
            // This line starts with a hyphen, or ends in a later piece.
            let line = RawLine(message, at: position)
            guard delimiter(line) == nil else { return }
            position = line.nextLineStart
        }
    }

    /// Consumes the delimiter at `position`, which ends all deeper multiparts; nil if there is none. `part` is nil for a
    /// closing delimiter.
    mutating func readDelimiter() -> (line: RawLine, part: Context?)? {
        let line = RawLine(message, at: position)
        guard let (level, isLast) = delimiter(line) else { return nil }
        position = line.nextLineStart
        multiparts.removeSubrange((isLast ? level : level + 1)...)
        return (line, isLast ? nil : multiparts[level].context)
    }

    /// If the line is a delimiter: the nesting level of its multipart, and whether it closes that multipart.
    private func delimiter(_ line: RawLine) -> (level: Int, isLast: Bool)? {
        guard strictness == .lenient || !line.isDefective, message[line.textRange.lowerBound] == 0x2d else {
            return nil
        }
        for index in multiparts.indices {
            let level = strictness == .strict ? depth - 1 - index : index
            if let isLast = closesMultipart(multiparts[level].delimiter, line.textRange) { return (level, isLast) }
        }
        return nil
    }

    private func closesMultipart(_ delimiter: [UInt8], _ line: Range<Int>) -> Bool? {
        if strictness == .strict { return message[line].closesMultipart(delimiter: delimiter) }
        guard message[line.prefix(delimiter.count)].elementsEqual(delimiter) else { return nil }
        let rest = line.dropFirst(delimiter.count)
        if message[rest.prefix(2)] == [0x2d, 0x2d] { return true }
        // Only white space may follow: otherwise the line may be a longer boundary that starts with this one.
        return message.pieces(in: rest).allSatisfy { $0.allSatisfy(isBlank) } ? false : nil
    }
}

extension ArraySlice<UInt8> {
    /// True if this line closes the multipart, false if it starts the next part, and nil if it is no delimiter (RFC 2046 §5.1.1).
    func closesMultipart(delimiter: [UInt8]) -> Bool? {
        guard starts(with: delimiter) else { return nil }
        let rest = dropFirst(delimiter.count)
        let isLast = rest.starts(with: [0x2d, 0x2d])
        return rest.dropFirst(isLast ? 2 : 0).allSatisfy(isBlank) ? isLast : nil
    }
}
