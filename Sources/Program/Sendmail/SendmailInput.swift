internal import CLinux
internal import CommandSupport
internal import Glibc

/// Standard input as lines of bytes.
struct SendmailInput {
    /// The size limit in bytes. `smtp.maximumMessageSize` cannot be higher, so no node accepts a larger message.
    static let maximumMessageSize = 1 << 30

    /// Bytes read since the last message. They are limited, so that endless input cannot exhaust memory.
    private var consumedByteCount = 0
    private var buffer = [UInt8](repeating: 0, count: 64 << 10)
    private var unreadRange = 0..<0

    /// The next line with its line end; nil at the end of the input.
    mutating func nextLine() throws(CommandFailure) -> [UInt8]? {
        var line: [UInt8] = []
        while line.last != 0x0a {
            if unreadRange.isEmpty {
                let count = read(STDIN_FILENO, &buffer, buffer.count)
                if count == 0 { break }
                guard count > 0 || errno == EINTR else {
                    throw CommandFailure("standard input: \(String(cString: strerror(errno)))", exitStatus: EX_IOERR)
                }
                unreadRange = 0..<max(count, 0)
            }
            let end = buffer[unreadRange].firstIndex(of: 0x0a).map { $0 + 1 } ?? unreadRange.upperBound
            consumedByteCount += end - unreadRange.lowerBound
            guard consumedByteCount <= SendmailInput.maximumMessageSize else {
                throw CommandFailure("the message is larger than 1 GiB, and was not sent", exitStatus: EX_DATAERR)
            }
            line += buffer[unreadRange.lowerBound..<end]
            unreadRange = end..<unreadRange.upperBound
        }
        return line.isEmpty ? nil : line
    }

    /// Reads up to the end of the input or, unless dots are ignored, a line with a single dot.
    mutating func readMessage(ignoresDots: Bool) throws(CommandFailure) -> [UInt8] {
        let terminators = ignoresDots ? [] : [".", ".\n", ".\r\n"].map { Array($0.utf8) }
        var text: [UInt8] = []
        while let line = try nextLine(), !terminators.contains(line) { text += line }
        return text
    }

    /// Reads the message after DATA and removes dot-stuffing. Only a dot between two `lineEnd`s ends the message, so
    /// that a bare LF in a user's text cannot smuggle commands.
    mutating func readSMTPData(lineEnd: [UInt8]) throws(CommandFailure) -> [UInt8] {
        defer { consumedByteCount = 0 }
        var text: [UInt8] = []
        while let line = try nextLine() {
            let startsLine = text.isEmpty || text.suffix(lineEnd.count).elementsEqual(lineEnd)
            let hasDot = startsLine && line.first == UInt8(ascii: ".")
            if hasDot, line.dropFirst().elementsEqual(lineEnd) { return text }
            text += line.dropFirst(hasDot || line.starts(with: "..".utf8) ? 1 : 0)
        }
        throw CommandFailure("the input ended before the final dot; the message was not sent", exitStatus: EX_PROTOCOL)
    }
}
