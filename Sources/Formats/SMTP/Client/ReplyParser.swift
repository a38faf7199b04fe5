internal import Primitives
internal import Glibc

/// Parses a server's replies from the incoming bytes (RFC 5321 §4.2), one `Reply` at a time.
///
/// The input is untrusted. Harmless deviations of real servers are accepted: a bare LF ends a line, `250` needs no
/// text, and any second digit is allowed (`571` is common). Anything that could match a reply to the wrong command is
/// an error: a line that is not a reply, or a line or reply beyond the limits. The parser cannot be used after an
/// error.
package struct ReplyParser: Sendable {
    /// The line limit in bytes. RFC 5321 §4.5.3.1.5 allows 512, but replies that include a URL can exceed that.
    package static let maximumLineLength = 4096
    package static let maximumLines = 128

    package enum Malformed: Error, Hashable, Sendable, CustomStringConvertible {
        case lineTooLong, tooManyLines
        /// Holds the start of a line that is not a reply line.
        case notAReply([UInt8])
        /// A line with another code than the first line of the same reply.
        case codesDiffer(Int, Int)

        package var description: String {
            switch self {
            case .lineTooLong: "a reply line longer than \(ReplyParser.maximumLineLength) bytes"
            case .tooManyLines: "a reply of more than \(ReplyParser.maximumLines) lines"
            case .notAReply(let line): "not an SMTP reply: '\(String(decoding: line.map(printable), as: UTF8.self))'"
            case .codesDiffer(let first, let other): "a reply with two codes, \(first) and \(other)"
            }
        }
    }

    /// The beginning of a line whose end has not arrived.
    private var partialLine: [UInt8] = []
    /// The code of the reply being parsed; 0 before its first line.
    private var code = 0
    private var lineCount = 0
    private var codeWithIgnoredText: Int?
    private var enhanced: EnhancedCode?
    private var text: [UInt8] = []

    package init() {}

    /// Consumes bytes up to the end of one reply, or all of them if the reply is incomplete. Call it again with the remaining bytes
    /// until it returns no reply.
    ///
    /// - Parameter routine: A reply with this code is returned without its text, which the caller does not need.
    package mutating func next(_ bytes: UnsafeRawBufferPointer, routine: Int? = nil) throws(Malformed) -> (
        consumed: Int, reply: Reply?
    ) {
        if lineCount == 0 { self.codeWithIgnoredText = routine }
        var start = 0
        while let end = Self.lineEnd(in: bytes, from: start) {
            let isLast: Bool
            if partialLine.isEmpty {
                isLast = try consume(UnsafeRawBufferPointer(rebasing: bytes[start..<end]))
            } else {
                try bufferPartialLine(UnsafeRawBufferPointer(rebasing: bytes[start..<end]))
                let line = partialLine
                partialLine.removeAll(keepingCapacity: true)
                isLast = try line.withUnsafeBytes { bytes in Result { () throws(Malformed) in try consume(bytes) } }
                    .get()
            }
            start = end + 1
            if isLast { return (start, finish()) }
        }
        try bufferPartialLine(UnsafeRawBufferPointer(rebasing: bytes[start...]))
        return (bytes.count, nil)
    }

    private static func lineEnd(in bytes: UnsafeRawBufferPointer, from start: Int) -> Int? {
        guard let base = bytes.baseAddress, start < bytes.count else { return nil }
        return memchr(base + start, 0x0a, bytes.count - start).map { UnsafeRawPointer($0) - base }
    }

    private mutating func bufferPartialLine(_ piece: UnsafeRawBufferPointer) throws(Malformed) {
        guard partialLine.count + piece.count <= Self.maximumLineLength else { throw .lineTooLong }
        partialLine.append(contentsOf: piece)
    }

    /// Parses one line without its LF. Returns true if it is the reply's last line.
    private mutating func consume(_ bytes: UnsafeRawBufferPointer) throws(Malformed) -> Bool {
        var end = bytes.count
        if end > 0, bytes[end - 1] == 0x0d { end -= 1 }
        guard end <= Self.maximumLineLength else { throw .lineTooLong }
        guard lineCount < Self.maximumLines else { throw .tooManyLines }
        guard end >= 3, (0x32...0x35).contains(bytes[0]), isDigit(bytes[1]), isDigit(bytes[2]),
            end == 3 || bytes[3] == 0x20 || bytes[3] == 0x2d
        else { throw .notAReply(Array(bytes.prefix(min(end, 60)))) }
        let here = Int(bytes[0] - 0x30) * 100 + Int(bytes[1] - 0x30) * 10 + Int(bytes[2] - 0x30)
        guard code == 0 || code == here else { throw .codesDiffer(code, here) }
        code = here
        if code != codeWithIgnoredText { addText(UnsafeRawBufferPointer(rebasing: bytes[min(4, end)..<end])) }
        lineCount += 1
        return end == 3 || bytes[3] == 0x20
    }

    /// Appends a line's text, moving a leading enhanced code (on every line, by RFC 2034 §4) to `enhanced`.
    private mutating func addText(_ line: UnsafeRawBufferPointer) {
        var words = line
        if let (found, length) = Self.enhancedCode(line), Int(found.class) == code / 100 {
            if lineCount == 0 { enhanced = found }
            if found == enhanced { words = UnsafeRawBufferPointer(rebasing: line[min(length + 1, line.count)...]) }
        }
        if lineCount > 0, text.count < Reply.maximumTextLength { text.append(0x0a) }
        let kept = words[..<min(words.count, Reply.maximumTextLength - text.count)]
        if lineCount == 0 { text = Array(copying: kept) } else { text += UnsafeRawBufferPointer(rebasing: kept) }
    }

    private mutating func finish() -> Reply {
        let reply = Reply(code, enhanced, text: text)
        code = 0
        lineCount = 0
        enhanced = nil
        text = []
        return reply
    }

    /// Parses the enhanced status code at the start of a text, and returns its length. The first check quickly rejects most texts.
    private static func enhancedCode(_ line: UnsafeRawBufferPointer) -> (EnhancedCode, length: Int)? {
        guard line.count >= 5, line[1] == 0x2e, line[0] == 0x32 || line[0] == 0x34 || line[0] == 0x35 else {
            return nil
        }
        var numbers: (UInt16, UInt16) = (0, 0)
        var index = 2
        for isDetail in [false, true] {
            var value: UInt16 = 0
            let start = index
            while index < line.count, index - start < 3, isDigit(line[index]) {
                value = value * 10 + UInt16(line[index] - 0x30)
                index += 1
            }
            guard index > start else { return nil }
            if isDetail {
                numbers.1 = value
                guard index == line.count || line[index] == 0x20 || line[index] == 0x09 else { return nil }
            } else {
                numbers.0 = value
                guard index < line.count, line[index] == 0x2e else { return nil }
                index += 1
            }
        }
        return (EnhancedCode(line[0] - 0x30, numbers.0, numbers.1), index)
    }
}

private func printable(_ byte: UInt8) -> UInt8 { (0x20..<0x7f).contains(byte) ? byte : 0x3f }
