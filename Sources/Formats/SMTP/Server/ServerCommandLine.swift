internal import Glibc

/// Finds command lines in the input buffer without copying them. Only CRLF ends a line (RFC 5321 §2.3.8): if a bare LF
/// did, this server and a stricter peer could see different commands in the same bytes.
///
/// A line that contains a bare CR or LF is returned like any other, and the session rejects it as a whole.
package struct CommandLineScanner: Hashable, Sendable {
    package enum LineScanResult: Hashable, Sendable {
        /// A command without its CRLF; the next one begins at `next`.
        case line(Range<Int>, next: Int)
        /// A line longer than `maximumLength` ended before `next`. Call `ServerSession.refuse(.overlong)`.
        case overlong(next: Int)
        /// The input ends with a bare LF, so the client is probably waiting for a reply and will never send CRLF. Call
        /// `ServerSession.refuse(.bareLineFeed)`, which closes the session.
        case bareLineFeed(next: Int)
        /// More input is needed. The bytes before `next` can be discarded.
        case incomplete(next: Int)
    }

    /// The line limit, including CRLF. Our extensions add less than 100 octets to MAIL's 512 (RFC 5321 §4.5.3.1.4); the rest is a
    /// margin for clients that exceed the limit.
    package static let maximumLength = 2048
    /// The line limit on listeners that offer AUTH. It applies to that command and to each SASL response (RFC 4954 §4).
    package static let maximumAuthenticationLength = 12_288

    private let maximumLength: Int
    /// The rest of an overlong line is still to come.
    private var isDiscarding = false

    package init(maximumLength: Int = CommandLineScanner.maximumLength) { self.maximumLength = maximumLength }

    /// Looks for the first line of `buffer[start...]`.
    package mutating func next(in buffer: UnsafeRawBufferPointer, from start: Int) -> LineScanResult {
        var index = start
        while let lineFeed = firstLineFeed(in: buffer, from: index) {
            index = lineFeed + 1
            guard lineFeed > start, buffer[lineFeed - 1] == 0x0d else { continue }
            if isDiscarding || index - start > maximumLength {
                isDiscarding = false
                return .overlong(next: index)
            }
            return .line(start..<lineFeed - 1, next: index)
        }
        if isDiscarding || buffer.count - start > maximumLength {
            isDiscarding = true
            // A CR at the very end may be half of the CRLF that we look for.
            let keeps = buffer.count > start && buffer[buffer.count - 1] == 0x0d ? 1 : 0
            return .incomplete(next: buffer.count - keeps)
        }
        if index > start, index == buffer.count { return .bareLineFeed(next: index) }
        return .incomplete(next: start)
    }

    private func firstLineFeed(in buffer: UnsafeRawBufferPointer, from start: Int) -> Int? {
        guard let base = buffer.baseAddress, start < buffer.count else { return nil }
        guard let found = memchr(base + start, 0x0a, buffer.count - start) else { return nil }
        return UnsafeRawPointer(found) - base
    }
}
