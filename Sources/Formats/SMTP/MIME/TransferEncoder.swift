internal import Primitives
internal import Glibc

/// Re-encodes the MIME parts of a message that cannot be sent in their original transfer encoding (RFC 2045 §6). All other
/// bytes are unchanged. A composite part is never encoded itself (§6.4); the parts inside it are.
///
/// It does not use `MIMEWalker` because it converts a message in one pass, as the message is received or sent. Memory is bounded
/// for any input: it buffers only the last fields of a header, and the start of a part, which shows whether the part must change.
package struct TransferEncoder: Sendable {
    package enum Purpose: Hashable, Sendable {
        /// For a message received with `BODY=BINARYMIME` (RFC 3030 §3): `binary` parts become base64. Parts with any
        /// other encoding are unchanged, and must obey the rules for text.
        case text
        /// For a server without 8BITMIME or SMTPUTF8: converts everything possible to 7 bits, even if that breaks a signature.
        case sevenBit
        /// Before DKIM signing (RFC 6376 §5.3): like `sevenBit`, but leaves `multipart/signed` and non-ASCII local parts unchanged.
        case signing
    }

    /// Multiparts that are nested more deeply are left unchanged.
    static let maximumDepth = 32
    /// How many bytes of a part are buffered to decide whether the part must be encoded.
    package static let defaultWindow = 64 << 10
    /// How many bytes of one line are buffered. The limit exceeds the longest valid text line.
    private static let maximumLine = 2048
    /// The longest delimiter line: `--`, 70 characters, `--`, and white space that gateways add (RFC 2046 §5.1.1).
    private static let maximumDelimiter = 256

    private enum Section: Hashable {
        case header
        /// A body that is copied unchanged.
        case kept
        /// The start of a body, which is buffered until it is known whether it needs encoding.
        case undecided
        case base64, quotedPrintable
        /// A body that is already base64. Stray 8-bit bytes are removed from it.
        case encoded
        /// A multipart's preamble or epilogue, which readers ignore (RFC 2046 §5.1.1).
        case preambleOrEpilogue
    }

    private struct Multipart: Hashable {
        /// `--boundary`
        var delimiter: [UInt8]
        /// In a `multipart/digest`, parts default to `message/rfc822` (RFC 2046 §5.1.5).
        var isDigest: Bool
    }

    private let purpose: Purpose
    private let window: Int
    private var section = Section.header
    /// The open multiparts, innermost last.
    private var multiparts: [Multipart] = []
    /// The start of the current line, buffered while it may be a delimiter or a header line.
    private var held: [UInt8] = []
    private var isHolding = true
    private var lastByte: UInt8 = 0
    private var header: PartHeader
    /// The buffered start of the current body. `separator` is the empty line before it, if there was one.
    private var waiting: [UInt8] = []
    private var separator: [UInt8] = []
    private var base64 = Base64Lines()
    private var quotedPrintable = QuotedPrintableLines()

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

    /// Call it at the end of the message, which may be in the middle of a line.
    package mutating func finish(_ output: inout [UInt8]) {
        if section != .base64 || delimiter(of: held + [0x0d, 0x0a]) != nil {
            if !held.isEmpty {
                held += [0x0d, 0x0a]
                endLine(&output)
            }
        } else {
            held.withUnsafeBytes { pass($0, &output) }
        }
        if section == .base64 { base64.appendLineEnd(&output) }
        endPart(&output)
    }

    private mutating func consume(_ piece: UnsafeRawBufferPointer, endsLine: Bool, _ output: inout [UInt8]) {
        guard isHolding else {
            pass(piece, &output)
            isHolding = endsLine
            return
        }
        if endsLine, held.isEmpty, section != .header, piece[0] != 0x2d { return pass(piece, &output) }
        held.append(contentsOf: piece)
        if endsLine { return endLine(&output) }
        guard !mustHoldLine else { return }
        isHolding = false
        held.withUnsafeBytes { pass($0, &output) }
        held = []
    }

    /// Whether the unfinished line must stay buffered, because it may be a header line or a delimiter.
    private var mustHoldLine: Bool {
        // The encoding is decided on whole lines, so that it does not depend on how the input is split.
        if section == .header || section == .undecided { return held.count <= Self.maximumLine }
        return !multiparts.isEmpty && held.count <= Self.maximumDelimiter && held.prefix(2).allSatisfy { $0 == 0x2d }
    }

    private mutating func endLine(_ output: inout [UInt8]) {
        let line = held
        held.removeAll(keepingCapacity: true)
        if let (level, isLast) = delimiter(of: line) {
            endPart(&output)
            output += line
            multiparts.removeSubrange((isLast ? level : level + 1)...)
            section = isLast ? .preambleOrEpilogue : .header
            header = header.next(isPart: true)
        } else if section == .header {
            consumeHeaderLine(line, &output)
        } else {
            line.withUnsafeBytes { pass($0, &output) }
        }
    }

    /// If the line is a delimiter: the nesting level of its multipart, and whether it closes that multipart.
    private func delimiter(of line: [UInt8]) -> (level: Int, isLast: Bool)? {
        guard line.starts(with: [0x2d, 0x2d]) else { return nil }
        for level in multiparts.indices.reversed() {
            if let isLast = line.dropLast(2).closes(delimiter: multiparts[level].delimiter) { return (level, isLast) }
        }
        return nil
    }

    // MARK: Content

    private mutating func pass(_ bytes: UnsafeRawBufferPointer, _ output: inout [UInt8]) {
        switch section {
        case .header: header.append(bytes, to: &output)
        case .kept: output.append(contentsOf: bytes)
        case .base64: base64.append(bytes, to: &output)
        case .quotedPrintable: quotedPrintable.append(bytes, to: &output)
        case .undecided:
            waiting.append(contentsOf: bytes)
            if isEightBit(bytes) {
                encode(&output)
            } else if waiting.count > window {
                // The buffer is full, and 8-bit bytes may follow. Keep a part labelled 7-bit, unless the output must be 7-bit.
                if purpose == .sevenBit || header.isEightBit { encode(&output) } else { keep(&output) }
            }
        case .encoded where isEightBit(bytes):
            // Decoders ignore 8-bit bytes in base64 (RFC 2045 §6.8).
            output.append(contentsOf: bytes.lazy.filter { $0 < 0x80 })
        case .preambleOrEpilogue where purpose == .sevenBit && isEightBit(bytes):
            output.append(contentsOf: bytes.lazy.map { $0 < 0x80 ? $0 : 0x3f })
        case .encoded, .preambleOrEpilogue: output.append(contentsOf: bytes)
        }
    }

    private func isEightBit(_ bytes: UnsafeRawBufferPointer) -> Bool { !bytes.isASCII }

    private mutating func endPart(_ output: inout [UInt8]) {
        switch section {
        case .header: header.end(&output)
        case .undecided: keep(&output)
        case .base64: base64.finish(&output)
        case .quotedPrintable: quotedPrintable.finish(&output)
        case .kept, .encoded, .preambleOrEpilogue: break
        }
    }

    /// Writes the buffered header and body start of a part that needs no encoding.
    private mutating func keep(_ output: inout [UInt8]) {
        correctEncoding()
        header.end(&output)
        output += separator
        output += waiting
        waiting = []
        section = .kept
    }

    private mutating func encode(_ output: inout [UInt8]) {
        let isText = ["text/", "message/", "multipart/"].contains { header.type.type.hasPrefix($0) }
        let isReadable = isText && purpose != .text
        section = isReadable ? .quotedPrintable : .base64
        header.encoding = isReadable ? "quoted-printable" : "base64"
        if purpose != .text { header.describe(waiting) }
        header.end(&output)
        output.append(text: "\r\n")
        let text = waiting
        waiting = []
        text.withUnsafeBytes { pass($0, &output) }
    }

    // MARK: Headers

    private mutating func consumeHeaderLine(_ line: [UInt8], _ output: inout [UInt8]) {
        if line.count == 2 { return endHeader(line, &output) }
        if header.consume(line, &output) { return }
        // Like any receiver, treat the first line that is not a field as the start of the body.
        endHeader([], &output)
        if section == .header { return consumeHeaderLine(line, &output) }
        line.withUnsafeBytes { pass($0, &output) }
    }

    /// - Parameter separator: The empty line, if there is one.
    private mutating func endHeader(_ separator: [UInt8], _ output: inout [UInt8]) {
        header.read(isInDigest: multiparts.last?.isDigest == true, &output)
        self.separator = separator
        let type = header.type
        if type.type.hasPrefix("multipart/"), multiparts.count < Self.maximumDepth, !isSignedByAuthor(type) {
            endComposite(&output)
            multiparts.append(
                Multipart(
                    delimiter: Array("--\(type.parameter("boundary") ?? "")".utf8),
                    isDigest: type.type == "multipart/digest"))
            section = .preambleOrEpilogue
        } else if type.type == "message/rfc822" || (type.type == "message/global" && purpose == .text),
            !header.isEncoded
        {
            endComposite(&output)
            header = header.next(isPart: false)
            section = .header
        } else if purpose == .text {
            if header.encoding == "binary" { encode(&output) } else { endKept(.kept, &output) }
        } else if isSignedByAuthor(type) || type.type.hasPrefix("multipart/") {
            // Encoding a multipart that is nested too deeply would hide its parts from readers (RFC 2045 §6.4).
            endKept(.kept, &output)
        } else if header.encoding == "quoted-printable" {
            quotedPrintable = QuotedPrintableLines(isEncoded: true)
            endKept(.quotedPrintable, &output)
        } else if header.encoding == "base64" {
            endKept(.encoded, &output)
        } else {
            section = .undecided
        }
    }

    /// Whether the author signed this part, so that any change would break the signature (RFC 1847 §2.1).
    private func isSignedByAuthor(_ type: ContentType) -> Bool {
        purpose == .signing && type.type == "multipart/signed"
    }

    /// Writes the header of a multipart or attached message, whose encoding label depends on its parts (RFC 2045 §6.4).
    private mutating func endComposite(_ output: inout [UInt8]) {
        correctEncoding()
        endKept(.kept, &output)
    }

    /// Downgrades a `binary` or `8bit` label that no longer applies to the converted content.
    private mutating func correctEncoding() {
        if purpose == .text ? header.encoding == "binary" : header.isEightBit {
            header.encoding = purpose == .text ? "8bit" : "7bit"
        }
    }

    private mutating func endKept(_ section: Section, _ output: inout [UInt8]) {
        header.end(&output)
        output += separator
        self.section = section
    }
}
