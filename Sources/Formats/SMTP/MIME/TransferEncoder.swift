internal import Primitives
internal import Glibc

/// Re-encodes the MIME parts of a message that cannot be sent in their original transfer encoding (RFC 2045 §6). All other
/// bytes are unchanged. A composite part is never encoded itself (§6.4); the parts inside it are.
///
/// It does not use `MIMEWalker` because it converts a message in one pass, as the message is received or sent. Memory is bounded
/// for any input: it buffers only the last fields of a header, and the start of a part, which shows whether the part must change.
package struct TransferEncoder: Sendable {
    package enum TargetFormat: Hashable, Sendable {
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
    package static let defaultLookaheadSize = 64 << 10
    /// How many bytes of one line are buffered. The limit exceeds the longest valid text line.
    private static let maximumBufferedLineLength = 2048
    /// The longest delimiter line: `--`, 70 characters, `--`, and white space that gateways add (RFC 2046 §5.1.1).
    private static let maximumDelimiterLength = 256

    private enum Section: Hashable {
        case header
        /// A body that is copied unchanged.
        case verbatim
        /// The start of a body, which is buffered until it is known whether it needs encoding.
        case undecided
        case base64, quotedPrintable
        /// A body that is already base64. Stray 8-bit bytes are removed from it.
        case alreadyBase64
        /// A multipart's preamble or epilogue, which readers ignore (RFC 2046 §5.1.1).
        case preambleOrEpilogue
        /// It must keep its label to be decoded. Only the file's name can have 8-bit bytes, which are replaced.
        case uuencoded
    }

    private struct Multipart: Hashable {
        /// `--boundary`
        var delimiter: [UInt8]
        /// In a `multipart/digest`, parts default to `message/rfc822` (RFC 2046 §5.1.5).
        var isDigest: Bool
    }

    private let targetFormat: TargetFormat
    private let lookaheadSize: Int
    private var section = Section.header
    /// The open multiparts, innermost last.
    private var multiparts: [Multipart] = []
    /// The start of the current line, buffered while it may be a delimiter or a header line.
    private var bufferedLine: [UInt8] = []
    private var isBufferingLine = true
    private var lastByte: UInt8 = 0
    private var header: PartHeader
    /// The buffered start of the current body. `separator` is the empty line before it, if there was one.
    private var bufferedBody: [UInt8] = []
    private var headerBodySeparator: [UInt8] = []
    private var base64 = Base64LineEncoder()
    private var quotedPrintable = QuotedPrintableEncoder()

    var hasInternationalizedField: Bool { header.hasInternationalizedField }

    package init(_ purpose: TargetFormat, lookaheadSize: Int = defaultLookaheadSize) {
        self.targetFormat = purpose
        self.lookaheadSize = lookaheadSize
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
        if section != .base64 || delimiter(of: bufferedLine + [0x0d, 0x0a]) != nil {
            if !bufferedLine.isEmpty {
                bufferedLine += [0x0d, 0x0a]
                endLine(&output)
            }
        } else {
            bufferedLine.withUnsafeBytes { writeContent($0, &output) }
        }
        if section == .base64 { base64.encodePendingLineEnd(&output) }
        endPart(&output)
    }

    private mutating func consume(_ piece: UnsafeRawBufferPointer, endsLine: Bool, _ output: inout [UInt8]) {
        guard isBufferingLine else {
            writeContent(piece, &output)
            isBufferingLine = endsLine
            return
        }
        if endsLine, bufferedLine.isEmpty, section != .header, piece[0] != 0x2d { return writeContent(piece, &output) }
        bufferedLine.append(contentsOf: piece)
        if endsLine { return endLine(&output) }
        guard !mustBufferLine else { return }
        isBufferingLine = false
        bufferedLine.withUnsafeBytes { writeContent($0, &output) }
        bufferedLine = []
    }

    /// Whether the unfinished line must stay buffered, because it may be a header line or a delimiter.
    private var mustBufferLine: Bool {
        // The encoding is decided on whole lines, so that it does not depend on how the input is split.
        if section == .header || section == .undecided { return bufferedLine.count <= Self.maximumBufferedLineLength }
        return !multiparts.isEmpty && bufferedLine.count <= Self.maximumDelimiterLength
            && bufferedLine.prefix(2).allSatisfy { $0 == 0x2d }
    }

    private mutating func endLine(_ output: inout [UInt8]) {
        let line = bufferedLine
        bufferedLine.removeAll(keepingCapacity: true)
        if let (level, isLast) = delimiter(of: line) {
            endPart(&output)
            output += line
            multiparts.removeSubrange((isLast ? level : level + 1)...)
            section = isLast ? .preambleOrEpilogue : .header
            header = header.makeNextHeader(isPart: true)
        } else if section == .header {
            consumeHeaderLine(line, &output)
        } else {
            line.withUnsafeBytes { writeContent($0, &output) }
        }
    }

    /// If the line is a delimiter: the nesting level of its multipart, and whether it closes that multipart.
    private func delimiter(of line: [UInt8]) -> (level: Int, isLast: Bool)? {
        guard line.starts(with: [0x2d, 0x2d]) else { return nil }
        for level in multiparts.indices.reversed() {
            if let isLast = line.dropLast(2).closesMultipart(delimiter: multiparts[level].delimiter) {
                return (level, isLast)
            }
        }
        return nil
    }

    // MARK: Content

    private mutating func writeContent(_ bytes: UnsafeRawBufferPointer, _ output: inout [UInt8]) {
        switch section {
        case .header: header.append(bytes, to: &output)
        case .verbatim: output.append(contentsOf: bytes)
        case .base64: base64.append(bytes, to: &output)
        case .quotedPrintable: quotedPrintable.append(bytes, to: &output)
        case .undecided:
            bufferedBody.append(contentsOf: bytes)
            if isEightBit(bytes) {
                startEncodingPart(&output)
            } else if bufferedBody.count > lookaheadSize {
                // The buffer is full, and 8-bit bytes may follow. Keep a part labelled 7-bit, unless the output must be 7-bit.
                if targetFormat == .sevenBit || header.isEightBit {
                    startEncodingPart(&output)
                } else {
                    writePartUnencoded(&output)
                }
            }
        case .alreadyBase64 where isEightBit(bytes):
            // Decoders ignore 8-bit bytes in base64 (RFC 2045 §6.8).
            output.append(contentsOf: bytes.lazy.filter { $0 < 0x80 })
        case .preambleOrEpilogue where targetFormat == .sevenBit && isEightBit(bytes):
            output.append(contentsOf: bytes.lazy.map { $0 < 0x80 ? $0 : 0x3f })
        case .uuencoded: output.append(contentsOf: bytes.lazy.map { $0 < 0x80 ? $0 : UInt8(ascii: "_") })
        case .alreadyBase64, .preambleOrEpilogue: output.append(contentsOf: bytes)
        }
    }

    private func isEightBit(_ bytes: UnsafeRawBufferPointer) -> Bool { !bytes.isASCII }

    private mutating func endPart(_ output: inout [UInt8]) {
        switch section {
        case .header: header.end(&output)
        case .undecided: writePartUnencoded(&output)
        case .base64: base64.finish(&output)
        case .quotedPrintable: quotedPrintable.finish(&output)
        case .verbatim, .alreadyBase64, .preambleOrEpilogue, .uuencoded: break
        }
    }

    /// Writes the buffered header and body start of a part that needs no encoding.
    private mutating func writePartUnencoded(_ output: inout [UInt8]) {
        downgradeEncodingLabel()
        header.end(&output)
        output += headerBodySeparator
        output += bufferedBody
        bufferedBody = []
        section = .verbatim
    }

    private mutating func startEncodingPart(_ output: inout [UInt8]) {
        let isText = ["text/", "message/", "multipart/"].contains { header.type.type.hasPrefix($0) }
        let isReadable = isText && targetFormat != .text
        section = isReadable ? .quotedPrintable : .base64
        header.encoding = isReadable ? "quoted-printable" : "base64"
        if targetFormat != .text { header.addMissingMIMEFields(bufferedBody) }
        header.end(&output)
        output.append(text: "\r\n")
        let text = bufferedBody
        bufferedBody = []
        text.withUnsafeBytes { writeContent($0, &output) }
    }

    // MARK: Headers

    private mutating func consumeHeaderLine(_ line: [UInt8], _ output: inout [UInt8]) {
        if line.count == 2 { return endHeader(line, &output) }
        if header.consume(line, &output) { return }
        // Like any receiver, treat the first line that is not a field as the start of the body.
        endHeader([], &output)
        if section == .header { return consumeHeaderLine(line, &output) }
        line.withUnsafeBytes { writeContent($0, &output) }
    }

    /// - Parameter separator: The empty line, if there is one.
    private mutating func endHeader(_ separator: [UInt8], _ output: inout [UInt8]) {
        header.parseTypeAndEncoding(isInDigest: multiparts.last?.isDigest == true, &output)
        self.headerBodySeparator = separator
        let type = header.type
        if type.type.hasPrefix("multipart/"), multiparts.count < Self.maximumDepth, !isSignedByAuthor(type) {
            writeCompositeHeader(&output)
            multiparts.append(
                Multipart(
                    delimiter: Array("--\(type.parameter("boundary") ?? "")".utf8),
                    isDigest: type.type == "multipart/digest"))
            section = .preambleOrEpilogue
        } else if type.type == "message/rfc822" || (type.type == "message/global" && targetFormat == .text),
            !header.isEncoded
        {
            writeCompositeHeader(&output)
            header = header.makeNextHeader(isPart: false)
            section = .header
        } else if targetFormat == .text {
            if header.encoding == "binary" {
                startEncodingPart(&output)
            } else {
                writeHeaderAndEnter(.verbatim, &output)
            }
        } else if isSignedByAuthor(type) || type.type.hasPrefix("multipart/") {
            // Encoding a multipart that is nested too deeply would hide its parts from readers (RFC 2045 §6.4).
            writeHeaderAndEnter(.verbatim, &output)
        } else if header.encoding == "quoted-printable" {
            quotedPrintable = QuotedPrintableEncoder(isInputAlreadyEncoded: true)
            writeHeaderAndEnter(.quotedPrintable, &output)
        } else if header.encoding == "base64" {
            writeHeaderAndEnter(.alreadyBase64, &output)
        } else if header.encoding.contains(bytes: "uu") {
            writeHeaderAndEnter(.uuencoded, &output)
        } else {
            section = .undecided
        }
    }

    /// Whether the author signed this part, so that any change would break the signature (RFC 1847 §2.1).
    private func isSignedByAuthor(_ type: ContentType) -> Bool {
        targetFormat == .signing && type.type == "multipart/signed"
    }

    /// Writes the header of a multipart or attached message, whose encoding label depends on its parts (RFC 2045 §6.4).
    private mutating func writeCompositeHeader(_ output: inout [UInt8]) {
        downgradeEncodingLabel()
        writeHeaderAndEnter(.verbatim, &output)
    }

    /// Downgrades a `binary` or `8bit` label that no longer applies to the converted content.
    private mutating func downgradeEncodingLabel() {
        if targetFormat == .text ? header.encoding == "binary" : header.isEightBit {
            header.encoding = targetFormat == .text ? "8bit" : "7bit"
        }
    }

    private mutating func writeHeaderAndEnter(_ section: Section, _ output: inout [UInt8]) {
        header.end(&output)
        output += headerBodySeparator
        self.section = section
    }
}
