internal import Primitives

extension Reply {
    /// The length limit for a reply line in octets, including the code and CRLF (RFC 5321 §4.5.3.1.5).
    private static let maximumLineLength = 512
    /// The most octets of a reply line that are not text: `250-`, the longest enhanced code (`5.999.999 `) and CRLF.
    private static let maximumLineOverhead = 16

    package func append(to output: inout [UInt8]) { writeLines { output += $0 } }

    /// Serializes the reply: each line has the code, the enhanced code (RFC 2034 §4) and a CRLF. Control characters in
    /// the text become `?`, so that no text can forge a reply.
    package func writeLines(_ write: (UnsafeRawBufferPointer) -> Void) {
        text.withUnsafeBytes { text in
            let hasControl = text.hasControlCharacter
            var position = 0
            repeat {
                let isOneLine = !hasControl && text.count <= Reply.maximumLineLength - Reply.maximumLineOverhead
                let end = isOneLine ? text.count : Reply.endOfLine(in: text, from: position)
                let next = end < text.count && text[end] == 0x0a ? end + 1 : end
                withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 2 * Reply.maximumLineLength) { room in
                    var output = TextSink(room)
                    appendCode(isLast: next >= text.count, hasText: end > position, to: &output)
                    let line = UnsafeRawBufferPointer(rebasing: text[position..<end])
                    if hasControl {
                        for byte in line { output.append(Reply.isControl(byte) ? 0x3f : byte) }
                    } else {
                        output.append(line)
                    }
                    output.append("\r\n")
                    write(UnsafeRawBufferPointer(start: room.baseAddress, count: output.count))
                }
                position = next
            } while position < text.count
        }
    }

    private static func isControl(_ byte: UInt8) -> Bool { byte < 0x20 || byte == 0x7f }

    private func appendCode(isLast: Bool, hasText: Bool, to output: inout TextSink) {
        output.append(decimal: UInt64(clamping: code) / 100)
        output.append(decimal: UInt64(clamping: code) % 100, width: 2)
        output.append(isLast ? 0x20 : 0x2d)
        guard let enhanced else { return }
        output.append(decimal: UInt64(enhanced.class))
        output.append(0x2e)
        output.append(decimal: UInt64(enhanced.subject))
        output.append(0x2e)
        output.append(decimal: UInt64(enhanced.detail))
        if hasText { output.append(0x20) }
    }

    /// The end of the line that begins at `start`: the next newline, or the last character boundary within the length
    /// limit.
    private static func endOfLine(in text: UnsafeRawBufferPointer, from start: Int) -> Int {
        let rest = text[start...]
        let room = maximumLineLength - maximumLineOverhead
        return rest.prefix(room + 1).firstIndex(of: 0x0a) ?? rest.characterSafePrefix(room).endIndex
    }
}
