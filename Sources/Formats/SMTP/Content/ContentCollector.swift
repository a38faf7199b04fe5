internal import CByteScan
internal import Primitives

/// Consumes the bytes after DATA in pieces of any size, and finds the end of the message (RFC 5321 §4.1.1.4, §4.5.2).
///
/// Only `CRLF . CRLF` ends a message. Servers that also accepted `LF . LF`, `LF . CRLF`, `CR . CR` and similar allowed
/// SMTP smuggling (CVE-2023-51764, -51765, -51766). A bare CR or LF is therefore an ordinary byte while the message
/// arrives. The next server might misread it, so the message is afterwards rejected (`550 5.6.11`) or repaired.
///
/// The content is kept in wire form: dot-stuffed, without the line of the final dot. One vectorised pass finds line
/// endings, NULs and 8-bit bytes.
///
/// BDAT content follows the same rules. It is dot-stuffed first, so that it cannot contain a final dot.
package struct ContentCollector: ~Copyable, Sendable {
    /// The line limit in octets, including CRLF but not a stuffing dot (RFC 5321 §4.5.3.1.6).
    package static let maximumLineLength = 1000
    /// A message with this many `Received` fields is rejected as a mail loop (§6.3).
    package static let maximumReceivedFields = 100
    /// The header size limit in bytes, needed because the header is edited in memory.
    package static let maximumHeaderSize = 4 << 20

    /// What happens to a message with a bare CR or LF, a NUL or an overlong line.
    package enum MalformedMailPolicy: String, Hashable, Sendable, CaseIterable {
        /// The content is kept for `MessageRepair`, and must not be relayed as it is.
        case repair
        case reject
    }

    private let malformedMailPolicy: MalformedMailPolicy
    private var toleratedDefects: Defects
    private let maximumSize: UInt64
    private var header: HeaderScan
    private var internationalizedFieldScan = InternationalizedFieldScan()
    private var summary = ContentSummary()
    private var defects = Defects()
    private var isComplete = false
    // The current, unfinished line: its length so far, and what its first and last bytes are.
    private var lineLength = 0
    private var beginsWithDot = false
    private var endsWithCR = false
    // The numbers of CRLFs and of CRs. They differ if the message has a bare CR.
    private var lineCount: UInt64 = 0
    private var carriageReturns: UInt64 = 0
    private var stuffedDots: UInt64 = 0
    private var octets: UInt64 = 0
    private var stuffer = DotStuffer()
    /// Converts a BINARYMIME message to text; nil for other messages.
    private var encoder: TransferEncoder?
    /// The octets that `encoder` added, which do not count towards the message's size.
    private var octetsAddedByEncoding = 0
    private let addressOnlyMarker = InPlaceAccessMarker()

    /// - Parameters:
    ///   - headerFields: The lower-case names of the fields whose values are collected.
    ///   - body: A binary message, which arrives in chunks, is converted to text.
    package init(
        maximumSize: UInt64, headerFields: [[UInt8]] = [], body: Envelope.BodyType = .eightBit,
        malformedMailPolicy: MalformedMailPolicy = .reject
    ) {
        self.maximumSize = maximumSize
        self.malformedMailPolicy = malformedMailPolicy
        toleratedDefects = malformedMailPolicy == .repair ? .repairable : []
        if body == .binary { encoder = TransferEncoder(.text) }
        header = HeaderScan(wantedFieldNames: headerFields)
    }

    /// Whether the message is already certain to be rejected. If so, the rest of its content is discarded.
    package var isRefused: Bool { !fatalDefects.isEmpty }

    /// The reply that will reject the message; nil if there is no reason so far.
    package var refusal: Reply? { fatalDefects.reply(maximumSize: maximumSize) }

    private var fatalDefects: Defects { defects.subtracting(toleratedDefects) }

    /// Accepts overlong header lines. Use it only for a message that is parsed and never relayed.
    package mutating func tolerateLongHeaderLines() { toleratedDefects.insert(.longHeaderLine) }

    /// Available once `feed` has reported that the message is complete, or after `finish`.
    package var result: ContentSummary {
        precondition(isComplete, "the message has not ended")
        return summary
    }

    /// Consumes bytes up to the end of the message, and appends the content. Any bytes left over are pipelined
    /// commands.
    package mutating func feed(
        _ bytes: UnsafeRawBufferPointer, into content: inout [UInt8]
    ) -> (consumed: Int, isComplete: Bool) {
        precondition(!isComplete, "the message has ended")
        guard bytes.count > 0 else { return (0, false) }
        let withheld = possibleFinalDotLength
        var start = 0
        var position = 0
        while let end = nextLineEnd(in: bytes, from: position) {
            position = end
            lineCount += 1
            if endLine(bytes, from: start, to: position) {
                isComplete = true
                break
            }
            if !header.isInHeader, internationalizedFieldScan.isInBodyText {
                position = skipPlainLines(bytes, from: position)
            }
            start = position
        }
        let consumed = isComplete ? position : bytes.count
        octets += UInt64(consumed)
        if isComplete {
            octets -= 3
        } else {
            recordPartialLine(bytes, from: start)
        }
        recordDefects()
        if !isRefused {
            // A trailing `.` or `. CR` is withheld until the next bytes show whether it is the final dot.
            let end = isComplete ? start : max(0, bytes.count - possibleFinalDotLength)
            if end > 0 {
                if withheld > 0 { content.append(contentsOf: ".\r".utf8.prefix(withheld)) }
                content.append(contentsOf: UnsafeRawBufferPointer(rebasing: bytes[..<end]))
            }
        }
        return (consumed, isComplete)
    }

    /// Consumes bytes of a BDAT chunk (RFC 3030 §2), all of which are content. Chunk boundaries do not affect the
    /// result.
    package mutating func feed(chunk bytes: UnsafeRawBufferPointer, into content: inout [UInt8]) {
        guard encoder != nil else { return dotStuffAndFeed(bytes, into: &content) }
        var text: [UInt8] = []
        encoder?.append(bytes, to: &text)
        octetsAddedByEncoding += text.count - bytes.count
        text.withUnsafeBytes { dotStuffAndFeed($0, into: &content) }
    }

    private mutating func dotStuffAndFeed(_ bytes: UnsafeRawBufferPointer, into content: inout [UInt8]) {
        var stuffed: [UInt8] = []
        stuffed.reserveCapacity(bytes.count + bytes.count / 32 + 1)
        stuffer.append(bytes, to: &stuffed)
        let end = stuffed.withUnsafeBytes { feed($0, into: &content) }
        precondition(!end.isComplete, "a stuffed line was taken for the final dot's")
    }

    /// Ends a BDAT message after its last chunk. An unterminated last line gets a CRLF, which must precede the final dot.
    package mutating func finish(into content: inout [UInt8]) {
        var rest: [UInt8] = []
        encoder?.finish(&rest)
        octetsAddedByEncoding += rest.count
        rest.withUnsafeBytes { dotStuffAndFeed($0, into: &content) }
        // Add no CRLF to a message that will be repaired: it may end in binary data, which the extra bytes would corrupt.
        if lineLength > 0, malformedMailPolicy == .reject || defects.isEmpty {
            let lineEnd: [UInt8] = [0x0d, 0x0a]
            lineEnd.withUnsafeBytes { dotStuffAndFeed($0, into: &content) }
        }
        isComplete = true
        recordDefects()
    }

    /// The length of the unfinished line if it could be the start of the final dot's line (`.` or `. CR`); otherwise 0.
    private var possibleFinalDotLength: Int {
        guard beginsWithDot else { return 0 }
        return lineLength == 1 || (lineLength == 2 && endsWithCR) ? lineLength : 0
    }

    /// Consumes the end of a line that may have begun in an earlier piece. Returns true for the final dot.
    private mutating func endLine(_ bytes: UnsafeRawBufferPointer, from start: Int, to end: Int) -> Bool {
        let length = lineLength + (end - start)
        let hasDot = lineLength > 0 ? beginsWithDot : bytes[start] == 0x2e
        if hasDot {
            if length == 3 {
                endsWithCR = false
                return true
            }
            stuffedDots += 1
        }
        if header.isInHeader {
            summary.headerSize += length
            header.endLine(UnsafeRawBufferPointer(rebasing: bytes[start..<end]), &summary)
        }
        internationalizedFieldScan.endLine(UnsafeRawBufferPointer(rebasing: bytes[start..<end]))
        if length > ContentCollector.maximumLineLength + (hasDot ? 1 : 0) {
            defects.insert(header.isInHeader ? .longHeaderLine : .longLine)
        }
        lineLength = 0
        beginsWithDot = false
        endsWithCR = false
        return false
    }

    /// Records the state of a line that continues in the next piece.
    private mutating func recordPartialLine(_ bytes: UnsafeRawBufferPointer, from start: Int) {
        guard start < bytes.count else { return }
        if lineLength == 0 { beginsWithDot = bytes[start] == 0x2e }
        lineLength += bytes.count - start
        endsWithCR = bytes[bytes.count - 1] == 0x0d
        if header.isInHeader { header.bufferPartialLine(UnsafeRawBufferPointer(rebasing: bytes[start...])) }
        internationalizedFieldScan.bufferPartialLine(UnsafeRawBufferPointer(rebasing: bytes[start...]))
    }

    private var size: UInt64 { UInt64(Int64(octets - stuffedDots) - Int64(octetsAddedByEncoding)) }

    /// Updates `defects` and, at the end of the message, completes the summary.
    private mutating func recordDefects() {
        if carriageReturns != lineCount + (endsWithCR ? 1 : 0) { defects.insert(.bareLineEnding) }
        // Up to 3 octets of an unfinished line may turn out to be the final dot or a stuffing dot.
        if size > maximumSize, isComplete || size - maximumSize > 3 { defects.insert(.tooBig) }
        if lineLength > ContentCollector.maximumLineLength + 1 {
            defects.insert(header.isInHeader ? .longHeaderLine : .longLine)
        }
        if summary.hopCount >= ContentCollector.maximumReceivedFields { defects.insert(.mailLoop) }
        // Check the header size only if there are no other defects: bare LFs make the whole message look like one header line.
        if summary.headerSize > ContentCollector.maximumHeaderSize, defects.isEmpty { defects.insert(.hugeHeader) }
        guard isComplete else { return }
        summary.needsRepair =
            malformedMailPolicy == .repair
            && (!defects.isEmpty || header.isMalformed || !summary.hasFrom
                || internationalizedFieldScan.hasFoundNonUTF8Field)
        summary.size = size
        summary.refusal = refusal
        summary.hasInternationalizedField = internationalizedFieldScan.hasFoundNonASCIIField
    }

    /// The fast path: counts and skips ordinary body lines. Returns the start of the first line that needs the full checks.
    private mutating func skipPlainLines(_ bytes: UnsafeRawBufferPointer, from first: Int) -> Int {
        let hasEightBit = summary.hasEightBit
        var (start, count) = (first, UInt64(0))
        while true {
            let end = bytes.firstControlByte(from: start, orEightBit: !hasEightBit)
            guard end < bytes.count - 1, bytes[end] == 0x0d, bytes[end + 1] == 0x0a, bytes[start] != 0x2e,
                bytes[start] != 0x2d,
                end &- start <= ContentCollector.maximumLineLength - 2
            else { break }
            start = end &+ 2
            count &+= 1
        }
        lineCount += count
        carriageReturns += count
        return start
    }

    /// The position after the next CRLF. Records the bare line endings, NULs and 8-bit bytes before it.
    @inline(__always)
    private mutating func nextLineEnd(in bytes: UnsafeRawBufferPointer, from start: Int) -> Int? {
        var position = start
        while true {
            let found = bytes.firstControlByte(from: position, orEightBit: !summary.hasEightBit)
            if found == bytes.count { return nil }
            position = found + 1
            if bytes[found] == 0x0d {
                carriageReturns += 1
                if position < bytes.count, bytes[position] == 0x0a { return position + 1 }
                continue
            }
            switch bytes[found] {
            case 0x0a where found == 0 && endsWithCR: return position
            case 0x0a: defects.insert(.bareLineEnding)
            case 0: defects.insert(.nulByte)
            case 0x80...: summary.hasEightBit = true
            default: break
            }
        }
    }
}

extension UnsafeRawBufferPointer {
    /// The position of the next byte that is 0x0d (CR) or lower or, with `orEightBit`, 0x80 or higher; `count` if there is none.
    @inline(__always)
    func firstControlByte(from start: Int, orEightBit: Bool) -> Int {
        // Two separate calls, because constant bounds compile to fewer instructions.
        orEightBit
            ? baton_first_outside(baseAddress, start, count, 0x0e, 0x7f)
            : baton_first_outside(baseAddress, start, count, 0x0e, 0xff)
    }
}

/// Why a message is refused at its end.
private struct Defects: OptionSet, Sendable {
    let rawValue: UInt8
    static let tooBig = Defects(rawValue: 1)
    static let bareLineEnding = Defects(rawValue: 2)
    static let nulByte = Defects(rawValue: 4)
    static let longLine = Defects(rawValue: 8)
    static let mailLoop = Defects(rawValue: 16)
    static let longHeaderLine = Defects(rawValue: 32)
    static let hugeHeader = Defects(rawValue: 64)
    static let repairable: Defects = [.bareLineEnding, .nulByte, .longLine, .longHeaderLine]

    /// The rejection for the defect with the highest precedence.
    func reply(maximumSize: UInt64) -> Reply? {
        if contains(.bareLineEnding) { return .bareLineEnding }
        if contains(.nulByte) { return .nullByte }
        if contains(.tooBig) { return .messageTooBig(limit: maximumSize) }
        if contains(.longHeaderLine) { return .longHeaderLine }
        if contains(.longLine) { return .longLine }
        if contains(.hugeHeader) { return .hugeHeader }
        if contains(.mailLoop) { return .mailLoop }
        return nil
    }
}

extension Reply {
    fileprivate static let bareLineEnding = Reply(
        550, 5, 6, 11, "The message has a bare CR or LF; end its lines with CRLF and send it again")
    /// NUL is obsolete in mail (RFC 5322 §4), and a next server that drops it would see a final dot in `CRLF NUL .
    /// CRLF`.
    fileprivate static let nullByte = Reply(550, 5, 6, 0, "The message has a NUL byte; encode it as MIME requires")
    fileprivate static let longLine = Reply(
        550, 5, 6, 0, "The message has a line longer than 998 octets; encode it as quoted-printable or base64")
    fileprivate static let longHeaderLine = Reply(
        550, 5, 6, 0, "A header line is longer than 998 octets; fold it before a space")
    fileprivate static let hugeHeader = Reply(
        552, 5, 3, 4, "The message header is larger than \(ContentCollector.maximumHeaderSize >> 20) MiB; shorten it")
    fileprivate static let mailLoop = Reply(
        554, 5, 4, 6, "The message has passed through 100 servers: mail is routed in a loop")
}
