/// A line of an unrepaired message. It ends at an LF; any CRs directly before that are part of the line ending.
struct RawLine {
    /// Without the line ending.
    let text: Range<Int>
    /// Where the next line starts.
    let next: Int
    /// It contains a NUL or a lone CR, or is longer than SMTP allows.
    let isDefective: Bool

    init(_ message: [UInt8], at start: Int) {
        var (end, firstControl) = (start, Int.max)
        // The vectorized scan needs a pointer; it stays within the array.
        message.withUnsafeBytes { bytes in
            while true {
                end = bytes.firstUnusual(from: end, orEightBit: false)
                guard end < bytes.count, bytes[end] != 0x0a else { return }
                if bytes[end] == 0 || bytes[end] == 0x0d { firstControl = min(firstControl, end) }
                end += 1
            }
        }
        next = min(end + 1, message.count)
        while end > start, message[end - 1] == 0x0d { end -= 1 }
        text = start..<end
        isDefective = firstControl < end || text.count > FoldedField.maximumLineLength
    }

    /// The lines that start in this range.
    static func all(_ message: [UInt8], in range: Range<Int>) -> some Sequence<RawLine> {
        sequence(state: range.lowerBound) { position in
            guard position < range.upperBound else { return nil }
            let line = RawLine(message, at: position)
            position = line.next
            return line
        }
    }
}
