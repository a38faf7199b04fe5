internal import SMTP
internal import Synchronization

/// Encodes the pieces of a `MessageLayout` one after another, with little memory however large they are.
package final class MessageWriter: Sendable {
    /// `next` returns at least this many bytes, except at the end. Each chunk costs its reader a change of threads.
    package static let minimumChunkSize = 256 << 10
    /// For messages up to this size in bytes, the parts that their copies share are cached in encoded form.
    private static let maximumCachedMessageSize = 8 << 20

    private struct State {
        var pieces: ArraySlice<MessageLayout.Piece>
        var encoder: PartEncoder?
    }

    private let state: Mutex<State>
    private let cachesParts: Bool

    init(_ layout: MessageLayout, cachesParts: Bool = false) {
        state = Mutex(State(pieces: layout.pieces[...]))
        self.cachesParts = cachesParts
    }

    /// - Parameter boundary: Random, so that it cannot occur in the content.
    package convenience init(_ mail: MailRequest, boundary: String) throws(RequestError) {
        self.init(
            try MessageLayout(mail, boundary: boundary),
            cachesParts: mail.isPersonalizedCopy && mail.size <= MessageWriter.maximumCachedMessageSize)
    }

    /// The next bytes of the message; nil at the end.
    package func next() -> [UInt8]? {
        state.withLock { state in
            var output: [UInt8] = []
            while output.count < MessageWriter.minimumChunkSize {
                if state.encoder?.append(to: &output) == true { continue }
                guard let piece = state.pieces.popFirst() else { break }
                state.encoder = encoder(for: piece)
            }
            return output.isEmpty ? nil : output
        }
    }

    /// The message's exact size. Measuring stops early, at some size above the limit, if the message exceeds it.
    func measureSize(upTo limit: Int) -> Int {
        var size = 0
        while size <= limit, let piece = next() { size += piece.count }
        return size
    }

    private func encoder(for piece: MessageLayout.Piece) -> PartEncoder {
        let shared: MessagePart? =
            switch piece {
            case .base64(let part): part
            case .text(let text) where text.variables == nil: text.part
            default: nil
            }
        // Create the encoder first: it reads the part's cache, which is locked during `encoded`.
        var encoder = PartEncoder(piece)
        guard cachesParts, let shared else { return encoder }
        let encoded = shared.encoded {
            var bytes: [UInt8] = []
            while encoder.append(to: &bytes) {}
            return bytes
        }
        return PartEncoder(.literal(encoded))
    }
}

/// The state of encoding one piece of the layout.
private enum PartEncoder {
    case literal(ArraySlice<UInt8>)
    case text(SubstitutedText.Reader, CRLFNormalizer, QuotedPrintableEncoder?)
    /// A file that the request has as bytes. `rest` does not fill a line.
    case binaryFile(EncodedContentReader, rest: [UInt8])
    /// A file that the request has in base64, which only needs line breaks.
    case base64File(Base64Reader, rest: [UInt8])
    case attachedMessage(EncodedContentReader, CRLFNormalizer)
    case verbatim(EncodedContentReader, skipsMailboxLine: Bool)

    /// 57 bytes make a line of 76 characters (RFC 2045 §6.8).
    private static let bytesPerBase64Line = 57
    private static let base64LineLength = 76

    init(_ piece: MessageLayout.Piece) {
        self =
            switch piece {
            case .literal(let bytes): .literal(bytes[...])
            case .text(let text)
            where text.isSevenBit && text.variables == nil && text.part.lineStatistics.bytesAddedByCRLF == 0:
                .verbatim(EncodedContentReader(text.part.encodedContent), skipsMailboxLine: false)
            case .text(let text):
                .text(SubstitutedText.Reader(text), CRLFNormalizer(), text.isSevenBit ? nil : QuotedPrintableEncoder())
            case .base64(let part) where part.encodedContent.isBase64:
                .base64File(Base64Reader(part.encodedContent.text), rest: [])
            case .base64(let part): .binaryFile(EncodedContentReader(part.encodedContent), rest: [])
            case .attachedMessage(let part):
                .attachedMessage(EncodedContentReader(part.encodedContent), CRLFNormalizer())
            case .verbatim(let part): .verbatim(EncodedContentReader(part.encodedContent), skipsMailboxLine: false)
            case .raw(let part): .verbatim(EncodedContentReader(part.encodedContent), skipsMailboxLine: true)
            }
    }

    /// Appends the next bytes. Returns false once there are no more.
    mutating func append(to output: inout [UInt8]) -> Bool {
        let end = PartEncoder.literal([])
        var piece: [UInt8] = []
        switch self {
        case .literal(let bytes):
            output += bytes.prefix(64 << 10)
            self = .literal(bytes.dropFirst(64 << 10))
            return !bytes.isEmpty
        case .text(var reader, var ends, var encoder):
            let next = reader.next()
            piece = ends.normalized(next ?? [])
            // The pointer does not outlive the closure.
            if encoder == nil { output += piece } else { piece.withUnsafeBytes { encoder?.append($0, to: &output) } }
            if next == nil { encoder?.finish(&output) }
            self = next == nil ? end : .text(reader, ends, encoder)
        case .binaryFile(var reader, var rest):
            let hasMore = reader.read(into: &rest)
            let count = rest.count - (hasMore ? rest.count % PartEncoder.bytesPerBase64Line : 0)
            PartEncoder.appendLines(Base64.encode(Array(rest[..<count]))[...], to: &output)
            self = hasMore ? .binaryFile(reader, rest: Array(rest[count...])) : end
        case .base64File(var reader, let rest):
            let next = reader.next()
            let text = rest + (next?.canonical ?? [])
            let count = text.count - (next == nil ? 0 : text.count % PartEncoder.base64LineLength)
            PartEncoder.appendLines(text[..<count], to: &output)
            self = next == nil ? end : .base64File(reader, rest: Array(text[count...]))
        case .attachedMessage(var reader, var ends):
            let hasMore = reader.read(into: &piece)
            output += ends.normalized(piece)
            self = hasMore ? .attachedMessage(reader, ends) : end
        case .verbatim(var reader, skipsMailboxLine: false):
            self = reader.read(into: &output) ? .verbatim(reader, skipsMailboxLine: false) : end
        case .verbatim(var reader, skipsMailboxLine: true):
            self = reader.read(into: &piece) ? .verbatim(reader, skipsMailboxLine: false) : end
            // A leading mbox `From ` line is dropped: after the request's added fields, it would end the header.
            output += piece.dropFirst(MessageRepair.headerOffset(in: RawMessage(piece)))
        }
        return true
    }

    private static func appendLines(_ base64: ArraySlice<UInt8>, to output: inout [UInt8]) {
        let lineCount = (base64.count + base64LineLength - 1) / base64LineLength
        let start = output.count
        output += repeatElement(0x0a, count: base64.count + 2 * lineCount)
        // Filling in the lines is faster than appending each. The pointers do not outlive the closures.
        output.withUnsafeMutableBytes { lines in
            base64.withUnsafeBytes { text in
                for number in 0..<lineCount {
                    let line = text[(number * base64LineLength)...].prefix(base64LineLength)
                    let target = UnsafeMutableRawBufferPointer(
                        rebasing: lines[(start + line.startIndex + 2 * number)...])
                    target.copyMemory(from: UnsafeRawBufferPointer(rebasing: line))
                    target[line.count] = 0x0d
                }
            }
        }
    }
}
