internal import Primitives
internal import Glibc

/// Changes the transfer encoding of those parts of a message that can't go as they came, while it passes (RFC 2045 §6). All else
/// stays as it is, byte for byte.
///
/// What holds other parts is never encoded itself (§6.4): the parts within it are. Memory is bounded whatever comes: of a header
/// its last fields wait for its end, and of a part its beginning, which shows whether it has to change.
package struct TransferEncoder: Sendable {
    package enum Purpose: Hashable, Sendable {
        /// It came with `BODY=BINARYMIME` (RFC 3030 §3): parts that are `binary` become base64. What says of itself that it is text
        /// stays as it is, and is held to the rules of text.
        case text
        /// For a server without 8BITMIME or SMTPUTF8: everything that has a 7-bit form gets it, even if a signature breaks.
        case sevenBit
        /// Before signing (RFC 6376 §5.3): the same, except for parts that the author signed and non-ASCII local parts.
        case signing
    }

    /// Parts within parts; what is deeper is taken for text.
    static let maximumDepth = 32
    /// What waits of a header or of a part, in bytes.
    package static let defaultWindow = 64 << 10
    /// So much of a line is looked at at once: more than is allowed of text.
    private static let maximumLine = 2048
    /// A delimiter: `--`, 70 characters, `--`, and white space that gateways add (RFC 2046 §5.1.1).
    private static let maximumDelimiter = 256

    private enum Place: Hashable {
        case header
        /// Text that stays as it is.
        case kept
        /// The beginning of a part, which waits in `waiting`.
        case beginning
        case base64, quotedPrintable
        /// Encoded already, and perhaps with bytes that no encoding has.
        case encoded
        /// Before the first part and behind the last one: nobody reads it (RFC 2046 §5.1.1).
        case aside
    }

    private struct Multipart: Hashable {
        /// `--boundary`
        var delimiter: [UInt8]
        /// Its parts are messages unless they say otherwise (RFC 2046 §5.1.5).
        var isDigest: Bool
    }

    private let purpose: Purpose
    private let window: Int
    private var place = Place.header
    /// Those that are open, the innermost last.
    private var multiparts: [Multipart] = []
    /// The beginning of the present line, as long as it may be a delimiter or belongs to a header.
    private var held: [UInt8] = []
    private var isHolding = true
    private var lastByte: UInt8 = 0
    private var header: PartHeader
    /// The empty line behind the header, if there is one, and what has come of the part.
    private var waiting: [UInt8] = []
    private var separator: [UInt8] = []
    private var base64 = Base64Lines()
    private var quotedPrintable = QuotedPrintableLines()

    /// A header field is still not ASCII.
    var hasInternationalizedField: Bool { header.hasInternationalizedField }

    package init(_ purpose: Purpose, window: Int = defaultWindow) {
        self.purpose = purpose
        self.window = window
        header = PartHeader(isPart: false, purpose)
    }

    package mutating func append(_ bytes: UnsafeRawBufferPointer, to output: inout [UInt8]) {
        guard let base = bytes.baseAddress else { return }
        var start = 0
        while start < bytes.count {
            let lineFeed = memchr(base + start, 0x0a, bytes.count - start)
            let end = lineFeed.map { UnsafeRawPointer($0) - base + 1 } ?? bytes.count
            let before = end - start > 1 ? bytes[end - 2] : lastByte
            lastByte = bytes[end - 1]
            consume(
                UnsafeRawBufferPointer(rebasing: bytes[start..<end]), endsLine: lineFeed != nil && before == 0x0d,
                &output)
            start = end
        }
    }

    /// The message has come to its end, perhaps within a line.
    package mutating func finish(_ output: inout [UInt8]) {
        if place != .base64 || delimiter(of: held + [0x0d, 0x0a]) != nil {
            if !held.isEmpty {
                held += [0x0d, 0x0a]
                endLine(&output)
            }
        } else {
            held.withUnsafeBytes { pass($0, &output) }
        }
        if place == .base64 { base64.appendLineEnd(&output) }
        endPart(&output)
    }

    private mutating func consume(_ piece: UnsafeRawBufferPointer, endsLine: Bool, _ output: inout [UInt8]) {
        guard isHolding else {
            pass(piece, &output)
            isHolding = endsLine
            return
        }
        if endsLine, held.isEmpty, place != .header, piece[0] != 0x2d { return pass(piece, &output) }
        held.append(contentsOf: piece)
        if endsLine { return endLine(&output) }
        guard !mayMatter else { return }
        isHolding = false
        held.withUnsafeBytes { pass($0, &output) }
        held = []
    }

    /// Whether the line that is held may turn out to be more than content.
    private var mayMatter: Bool {
        // A part is judged by whole lines, however they come.
        if place == .header || place == .beginning { return held.count <= Self.maximumLine }
        return !multiparts.isEmpty && held.count <= Self.maximumDelimiter && held.prefix(2).allSatisfy { $0 == 0x2d }
    }

    private mutating func endLine(_ output: inout [UInt8]) {
        let line = held
        held.removeAll(keepingCapacity: true)
        if let (level, isLast) = delimiter(of: line) {
            endPart(&output)
            output += line
            multiparts.removeSubrange((isLast ? level : level + 1)...)
            place = isLast ? .aside : .header
            header = header.next(isPart: true)
        } else if place == .header {
            takeHeader(line, &output)
        } else {
            line.withUnsafeBytes { pass($0, &output) }
        }
    }

    /// Which of the open multiparts this line divides or ends.
    private func delimiter(of line: [UInt8]) -> (level: Int, isLast: Bool)? {
        guard line.starts(with: [0x2d, 0x2d]) else { return nil }
        for level in multiparts.indices.reversed() {
            if let isLast = line.dropLast(2).closes(delimiter: multiparts[level].delimiter) { return (level, isLast) }
        }
        return nil
    }

    // MARK: Content

    private mutating func pass(_ bytes: UnsafeRawBufferPointer, _ output: inout [UInt8]) {
        switch place {
        case .header: header.append(bytes, to: &output)
        case .kept: output.append(contentsOf: bytes)
        case .base64: base64.append(bytes, to: &output)
        case .quotedPrintable: quotedPrintable.append(bytes, to: &output)
        case .beginning:
            waiting.append(contentsOf: bytes)
            if isEightBit(bytes) {
                encode(&output)
            } else if waiting.count > window {
                // What follows may be anything. Who says that it is 7-bit is believed where a mistake does no harm.
                if purpose == .sevenBit || header.isEightBit { encode(&output) } else { keep(&output) }
            }
        case .encoded where isEightBit(bytes):
            // Whoever decodes it passes them over (RFC 2045 §6.8).
            output.append(contentsOf: bytes.lazy.filter { $0 < 0x80 })
        case .aside where purpose == .sevenBit && isEightBit(bytes):
            output.append(contentsOf: bytes.lazy.map { $0 < 0x80 ? $0 : 0x3f })
        case .encoded, .aside: output.append(contentsOf: bytes)
        }
    }

    private func isEightBit(_ bytes: UnsafeRawBufferPointer) -> Bool { !bytes.isASCII }

    private mutating func endPart(_ output: inout [UInt8]) {
        switch place {
        case .header: header.end(&output)
        case .beginning: keep(&output)
        case .base64: base64.finish(&output)
        case .quotedPrintable: quotedPrintable.finish(&output)
        case .kept, .encoded, .aside: break
        }
    }

    /// The part can go as it is.
    private mutating func keep(_ output: inout [UInt8]) {
        correctEncoding()
        header.end(&output)
        output += separator
        output += waiting
        waiting = []
        place = .kept
    }

    private mutating func encode(_ output: inout [UInt8]) {
        let isText = ["text/", "message/", "multipart/"].contains { header.type.type.hasPrefix($0) }
        let isReadable = isText && purpose != .text
        place = isReadable ? .quotedPrintable : .base64
        header.encoding = isReadable ? "quoted-printable" : "base64"
        if purpose != .text { header.describe(waiting) }
        header.end(&output)
        output.append(text: "\r\n")
        let text = waiting
        waiting = []
        text.withUnsafeBytes { pass($0, &output) }
    }

    // MARK: Headers

    private mutating func takeHeader(_ line: [UInt8], _ output: inout [UInt8]) {
        if line.count == 2 { return endHeader(line, &output) }
        if header.consume(line, &output) { return }
        // As every receiver must, it takes the first line that is no field for the body's first.
        endHeader([], &output)
        if place == .header { return takeHeader(line, &output) }
        line.withUnsafeBytes { pass($0, &output) }
    }

    /// - Parameter separator: The empty line, if there is one.
    private mutating func endHeader(_ separator: [UInt8], _ output: inout [UInt8]) {
        header.read(isInDigest: multiparts.last?.isDigest == true, &output)
        self.separator = separator
        let type = header.type
        if type.type.hasPrefix("multipart/"), multiparts.count < Self.maximumDepth, !mustStay(type) {
            endComposite(&output)
            multiparts.append(
                Multipart(
                    delimiter: Array("--\(type.parameter("boundary") ?? "")".utf8),
                    isDigest: type.type == "multipart/digest"))
            place = .aside
        } else if type.type == "message/rfc822" || (type.type == "message/global" && purpose == .text),
            !header.isEncoded
        {
            endComposite(&output)
            header = header.next(isPart: false)
            place = .header
        } else if purpose == .text {
            if header.encoding == "binary" { encode(&output) } else { endKept(.kept, &output) }
        } else if mustStay(type) {
            endKept(.kept, &output)
        } else if header.encoding == "quoted-printable" {
            quotedPrintable = QuotedPrintableLines(isEncoded: true)
            endKept(.quotedPrintable, &output)
        } else if header.encoding == "base64" {
            endKept(.encoded, &output)
        } else {
            place = .beginning
        }
    }

    /// Its author signed it: any change would break that (RFC 1847 §2.1).
    private func mustStay(_ type: ContentType) -> Bool {
        purpose == .signing && type.type == "multipart/signed"
    }

    /// What holds other parts is no more than the parts are (RFC 2045 §6.4).
    private mutating func endComposite(_ output: inout [UInt8]) {
        correctEncoding()
        endKept(.kept, &output)
    }

    /// Says no more of the content than it is now.
    private mutating func correctEncoding() {
        if purpose == .text ? header.encoding == "binary" : header.isEightBit {
            header.encoding = purpose == .text ? "8bit" : "7bit"
        }
    }

    private mutating func endKept(_ place: Place, _ output: inout [UInt8]) {
        header.end(&output)
        output += separator
        self.place = place
    }
}

extension ArraySlice<UInt8> {
    /// Whether this line closes the multipart, or only starts its next part; nil if it does neither (RFC 2046 §5.1.1).
    func closes(delimiter: [UInt8]) -> Bool? {
        guard starts(with: delimiter) else { return nil }
        let rest = dropFirst(delimiter.count)
        let isLast = rest.starts(with: [0x2d, 0x2d])
        return rest.dropFirst(isLast ? 2 : 0).allSatisfy(isBlank) ? isLast : nil
    }
}
