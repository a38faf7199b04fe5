/// A line of an unrepaired message. It ends at an LF; any CRs directly before that are part of the line ending.
struct RawLine {
    /// Without the line ending.
    let textRange: Range<Int>
    let nextLineStart: Int
    /// Whether the line contains a NUL or a lone CR, or is longer than SMTP allows.
    let isDefective: Bool

    init(_ message: RawMessage, at start: Int) {
        var (end, firstControl) = (start, Int.max)
        while end < message.count {
            let piece = message.piece(from: end)
            // The vectorized scan needs a pointer; it stays within the piece.
            let length = piece.withUnsafeBytes { bytes in
                var index = 0
                while true {
                    index = bytes.firstControlByte(from: index, orEightBit: false)
                    guard index < bytes.count, bytes[index] != 0x0a else { return index }
                    if bytes[index] == 0 || bytes[index] == 0x0d { firstControl = min(firstControl, end + index) }
                    index += 1
                }
            }
            end += length
            if length < piece.count { break }
        }
        nextLineStart = min(end + 1, message.count)
        while end > start, message[end - 1] == 0x0d { end -= 1 }
        textRange = start..<end
        isDefective = firstControl < end || textRange.count > FoldedField.maximumLineLength
    }

    static func all(_ message: RawMessage, in range: Range<Int>) -> some Sequence<RawLine> {
        sequence(state: range.lowerBound) { position in
            guard position < range.upperBound else { return nil }
            let line = RawLine(message, at: position)
            position = line.nextLineStart
            return line
        }
    }
}
