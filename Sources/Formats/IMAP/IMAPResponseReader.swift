/// Splits a server's bytes into responses. It scans each byte once, in whatever pieces they arrive.
package struct IMAPResponseReader: Sendable {
    /// The limit for all responses to one command.
    package static let maximumBytes = 4 << 20

    private var buffer: [UInt8] = []
    private var responseStart = 0
    /// These two lie beyond the buffer while a literal is incomplete.
    private var lineStart = 0
    private var scanned = 0

    package init() {}

    /// Frees the responses that were read, so that the next command has the whole limit.
    package mutating func beginCommand() {
        buffer.removeFirst(responseStart)
        (lineStart, scanned, responseStart) = (lineStart - responseStart, scanned - responseStart, 0)
    }

    package mutating func append(_ bytes: [UInt8]) throws(IMAPError) {
        guard buffer.count + bytes.count <= Self.maximumBytes else { throw Self.tooLarge }
        buffer += bytes
    }

    /// Nil until another response is complete.
    package mutating func next() throws(IMAPError) -> IMAPResponse? {
        while let line = nextLine() {
            if line.startIndex == responseStart {
                if let response = IMAPResponse(textLine: line) {
                    responseStart = lineStart
                    return response
                }
                guard line.starts(with: "* ".utf8) else {
                    throw IMAPError("the response is not IMAP: \(String(decoding: line.prefix(80), as: UTF8.self))")
                }
            }
            guard let count = Self.literalLength(endingLine: line) else {
                var parser = IMAPValueParser(buffer[responseStart..<line.endIndex].dropFirst(2))
                responseStart = lineStart
                return .data(try parser.values())
            }
            guard count <= Self.maximumBytes else { throw Self.tooLarge }
            lineStart += Int(count)
            scanned = lineStart
        }
        return nil
    }

    private mutating func nextLine() -> ArraySlice<UInt8>? {
        guard let end = buffer.dropFirst(scanned).firstIndex(of: 0x0a) else {
            scanned = max(scanned, buffer.count)
            return nil
        }
        let line = buffer[lineStart..<end]
        (lineStart, scanned) = (end + 1, end + 1)
        return line.last == 0x0d ? line.dropLast() : line
    }

    private static func literalLength(endingLine line: ArraySlice<UInt8>) -> UInt64? {
        guard line.last == UInt8(ascii: "}"), let brace = line.lastIndex(of: UInt8(ascii: "{")) else { return nil }
        return UInt64(String(decoding: line[brace...].dropFirst().dropLast(), as: UTF8.self))
    }

    private static let tooLarge = IMAPError("the server's response is larger than \(maximumBytes >> 20) MiB")
}
