internal import CLinux
internal import CommandSupport
internal import Glibc

/// Standard input as lines of bytes.
struct SendmailInput {
    /// The size limit in bytes. `smtp.maximumMessageSize` cannot be higher, so no node accepts a larger message.
    static let maximumMessage = 1 << 30

    /// Bytes read since the last message. They are limited, so that endless input cannot exhaust memory.
    private var consumed = 0
    private var buffer = [UInt8](repeating: 0, count: 64 << 10)
    private var unread = 0..<0

    /// The next line with its line end; nil at the end of the input.
    mutating func line() throws(CommandFailure) -> [UInt8]? {
        var line: [UInt8] = []
        while line.last != 0x0a {
            if unread.isEmpty {
                let count = read(STDIN_FILENO, &buffer, buffer.count)
                if count == 0 { break }
                guard count > 0 || errno == EINTR else {
                    throw CommandFailure("standard input: \(String(cString: strerror(errno)))", code: EX_IOERR)
                }
                unread = 0..<max(count, 0)
            }
            let end = buffer[unread].firstIndex(of: 0x0a).map { $0 + 1 } ?? unread.upperBound
            consumed += end - unread.lowerBound
            guard consumed <= SendmailInput.maximumMessage else {
                throw CommandFailure("the message is larger than 1 GiB, and was not sent", code: EX_DATAERR)
            }
            line += buffer[unread.lowerBound..<end]
            unread = end..<unread.upperBound
        }
        return line.isEmpty ? nil : line
    }

    /// Reads up to the end of the input or, unless dots are ignored, a line with a single dot.
    mutating func message(ignoresDots: Bool) throws(CommandFailure) -> [UInt8] {
        let terminators = ignoresDots ? [] : [".", ".\n", ".\r\n"].map { Array($0.utf8) }
        var text: [UInt8] = []
        while let line = try line(), !terminators.contains(line) { text += line }
        return text
    }

    /// Reads the message after DATA and removes dot-stuffing. Only a dot between two `lineEnd`s ends the message, so
    /// that a bare LF in a user's text cannot smuggle commands.
    mutating func data(lineEnd: [UInt8]) throws(CommandFailure) -> [UInt8] {
        defer { consumed = 0 }
        var text: [UInt8] = []
        while let line = try line() {
            let startsLine = text.isEmpty || text.suffix(lineEnd.count).elementsEqual(lineEnd)
            let hasDot = startsLine && line.first == UInt8(ascii: ".")
            if hasDot, line.dropFirst().elementsEqual(lineEnd) { return text }
            text += line.dropFirst(hasDot || line.starts(with: "..".utf8) ? 1 : 0)
        }
        throw CommandFailure("the input ended before the final dot; the message was not sent", code: EX_PROTOCOL)
    }
}
