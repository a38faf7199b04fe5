internal import Glibc

/// Removes dot-stuffing, the extra dot that SMTP puts before a line that begins with a dot (RFC 5321 §4.5.2).
///
/// A line begins only at the start of the input and after CRLF, so this is the inverse of `DotStuffer` for any bytes.
/// Both accept their input in pieces of any size.
package struct DotUnstuffer: Hashable, Sendable {
    private var dotFinder = LeadingDotFinder()

    package init() {}

    package mutating func append(_ stuffed: UnsafeRawBufferPointer, to output: inout [UInt8]) {
        var from = 0
        while let dot = dotFinder.nextDot(in: stuffed) {
            output.append(contentsOf: stuffed[from..<dot])
            from = dot + 1
        }
        output.append(contentsOf: stuffed[from...])
    }
}

/// Adds dot-stuffing, which produces the wire form.
package struct DotStuffer: Hashable, Sendable {
    private var dotFinder = LeadingDotFinder()

    package mutating func append(_ plain: UnsafeRawBufferPointer, to output: inout [UInt8]) {
        var from = 0
        while let dot = dotFinder.nextDot(in: plain) {
            output.append(contentsOf: plain[from..<dot])
            output.append(0x2e)
            from = dot
        }
        output.append(contentsOf: plain[from...])
    }
}

/// Finds the dots that begin a line, piece by piece.
private struct LeadingDotFinder: Hashable, Sendable {
    // The last two bytes of the previous pieces. They start as CRLF, because the input begins with a new line.
    private var last: UInt8 = 0x0a
    private var lastButOne: UInt8 = 0x0d
    /// How far the current piece has been searched.
    private var position = 0

    /// The position of the next dot that begins a line. After it returns nil, pass the next piece.
    mutating func nextDot(in bytes: UnsafeRawBufferPointer) -> Int? {
        guard let base = bytes.baseAddress, !bytes.isEmpty else { return nil }
        if position == 0, bytes[0] == 0x2e, last == 0x0a, lastButOne == 0x0d {
            position = 1
            return 0
        }
        while position < bytes.count, let found = memchr(base + position, 0x0a, bytes.count - position) {
            let next = UnsafeRawPointer(found) - base + 1
            position = next
            guard next < bytes.count, bytes[next] == 0x2e, (next > 1 ? bytes[next - 2] : last) == 0x0d else { continue }
            position = next + 1
            return next
        }
        lastButOne = bytes.count > 1 ? bytes[bytes.count - 2] : last
        last = bytes[bytes.count - 1]
        position = 0
        return nil
    }
}

/// Adds and removes dot-stuffing for content that is entirely in memory.
package enum DotStuffing {
    package static func unstuffed(_ content: [UInt8]) -> [UInt8] {
        var output: [UInt8] = []
        output.reserveCapacity(content.count)
        var unstuffer = DotUnstuffer()
        content.withUnsafeBytes { unstuffer.append($0, to: &output) }
        return output
    }

    package static func stuffed(_ content: [UInt8]) -> [UInt8] {
        var output: [UInt8] = []
        output.reserveCapacity(content.count + content.count / 64)
        var stuffer = DotStuffer()
        content.withUnsafeBytes { stuffer.append($0, to: &output) }
        return output
    }
}
