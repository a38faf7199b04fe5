/// The body of one MIME part of an unrepaired message, and the ways to write it as valid lines.
struct RawBody {
    enum RepairMethod {
        case encodeQuotedPrintable, encodeBase64, encodeTextAsBase64
        /// The body is already encoded, so its lines can be divided without loss.
        case wrapQuotedPrintable, wrapBase64
        /// Folds long lines. For bodies that need no encoding or must not have one (RFC 2045 §6.4), such as a multipart's preamble.
        case fold
        /// Repairs nothing, so any defect causes a rejection. For parts that were not parsed, which folding would damage.
        case keep

        var newEncoding: String? {
            switch self {
            case .encodeQuotedPrintable: "quoted-printable"
            case .encodeBase64, .encodeTextAsBase64: "base64"
            case .wrapQuotedPrintable, .wrapBase64, .fold, .keep: nil
            }
        }
    }

    private let message: RawMessage
    private var range: Range<Int>
    private var hasDefectiveLine = false
    private var hasNonCRLFLineEnding = false

    init(_ message: RawMessage, at start: Int) {
        self.message = message
        range = start..<start
    }

    mutating func append(_ line: RawLine) {
        range = range.lowerBound..<line.nextLineStart
        if line.isDefective { hasDefectiveLine = true }
        if line.nextLineStart - line.textRange.upperBound != 2 { hasNonCRLFLineEnding = true }
    }

    /// The charset to declare for a body that names none (RFC 1428 §3); nil for ASCII.
    var inferredCharset: String? {
        guard let piece = message.pieces(in: range).first(where: { $0.contains { $0 >= 0x80 } }) else { return nil }
        // The piece may end inside a character.
        let isUTF8 = piece.withUnsafeBytes { bytes in
            (0..<(piece.count == range.count ? 1 : 4)).contains { isUTF8WithoutC1Controls(bytes.dropLast($0)) }
        }
        return isUTF8 ? "utf-8" : "unknown-8bit"
    }

    func repairMethod(type: ContentType, encoding: String) -> RepairMethod {
        if type.type.hasPrefix("multipart/") { return .fold }
        if encoding == "base64" { return .wrapBase64 }
        if encoding == "quoted-printable" { return .wrapQuotedPrintable }
        if type.type.hasPrefix("message/") || encoding.contains("uu") { return .fold }
        let isWide = ["utf-16", "utf-32"].contains { type.parameter("charset")?.lowercased().hasPrefix($0) == true }
        if type.type.hasPrefix("text/"), !isWide { return hasDefectiveLine ? textEncoding : .fold }
        // In binary data an LF is not a line ending.
        return hasDefectiveLine || (encoding == "binary" && hasNonCRLFLineEnding) ? .encodeBase64 : .fold
    }

    /// Chooses base64 for large non-Latin text. Quoted-printable would triple its size, which can exceed an upstream's limit.
    private var textEncoding: RepairMethod {
        let sample = message[range.prefix(64 << 10)]
        let isMostlyEscaped = sample.count(where: { $0 >= 0x80 || $0 == 0 }) > sample.count / 4
        return sample.count < range.count && isMostlyEscaped ? .encodeTextAsBase64 : .encodeQuotedPrintable
    }

    func write(by method: RepairMethod, to output: inout RepairOutput) {
        guard method != .encodeBase64 else { return writeBase64(to: &output) }
        guard method != .encodeTextAsBase64 else { return writeTextAsBase64(to: &output) }
        for line in RawLine.all(message, in: range) {
            if method == .encodeQuotedPrintable || (method == .wrapQuotedPrintable && line.isDefective) {
                var encoder = QuotedPrintableEncoder(
                    isInputAlreadyEncoded: method == .wrapQuotedPrintable, mayHaveLongLines: true)
                encode(line.textRange, to: &output) { encoder.append($0, to: &$1) }
                encoder.finish(&output.buffer)
                output.appendLine([])
            } else if !line.isDefective {
                output.appendLine(message[line.textRange])
            } else if method == .keep {
                encode(line.textRange, to: &output) { $1 += $0 }
                output.appendLine([])
            } else if method == .wrapBase64 {
                wrapBase64(line, to: &output)
            } else {
                let text = message[line.textRange].map { $0 == 0 || $0 == 0x0d ? 0x3f : $0 }
                output.append(FoldedField.foldingLongLines(text + [0x0d, 0x0a]))
            }
        }
    }

    private func wrapBase64(_ line: RawLine, to output: inout RepairOutput) {
        var digits: ArraySlice<UInt8> = []
        for piece in message.pieces(in: line.textRange) {
            // Drop control bytes, spaces and hyphens: decoders ignore them (RFC 2045 §6.8), and a hyphen could start a delimiter.
            digits = (Array(digits) + piece.lazy.filter { $0 > 0x20 && $0 != 0x2d })[...]
            while digits.count > Base64LineEncoder.lineLength {
                output.appendLine(digits.prefix(Base64LineEncoder.lineLength))
                digits = digits.dropFirst(Base64LineEncoder.lineLength)
            }
        }
        output.appendLine(digits)
    }

    private func writeTextAsBase64(to output: inout RepairOutput) {
        var encoder = Base64LineEncoder()
        let lineEnding: [UInt8] = [0x0d, 0x0a]
        for line in RawLine.all(message, in: range) {
            encode(line.textRange, to: &output) { encoder.append($0, to: &$1) }
            lineEnding.withUnsafeBytes { encoder.append($0, to: &output.buffer) }
            output.flushIfFull()
        }
        if range.upperBound == message.count { encoder.encodePendingLineEnd(&output.buffer) }
        encoder.finish(&output.buffer)
    }

    private func writeBase64(to output: inout RepairOutput) {
        var data = range
        // Drop the line ending before the delimiter (RFC 2046 §5.1.1). A CR is part of it only if the delimiter ends in CRLF too.
        if range.upperBound < message.count {
            let delimiter = RawLine(message, at: range.upperBound)
            data = data.dropLast()
            if message[data.upperBound - 1] == 0x0d, message[delimiter.textRange.upperBound] != 0x0a {
                data = data.dropLast()
            }
        }
        var encoder = Base64LineEncoder()
        encode(data, to: &output) { encoder.append($0, to: &$1) }
        encoder.encodePendingLineEnd(&output.buffer)
        encoder.finish(&output.buffer)
    }

    /// A line can be as long as the message, so it is encoded in pieces.
    private func encode(
        _ range: Range<Int>, to output: inout RepairOutput, by encoder: (UnsafeRawBufferPointer, inout [UInt8]) -> Void
    ) {
        for piece in message.pieces(in: range) {
            piece.withUnsafeBytes { encoder($0, &output.buffer) }
            output.flushIfFull()
        }
    }
}
