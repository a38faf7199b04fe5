internal import SMTP

/// The encoded content of an attachment, a text or a whole message in a request body.
struct EncodedContent: Sendable {
    var text: BodyText
    var isBase64 = false

    /// The first decoded bytes.
    func prefix(_ count: Int) -> [UInt8] {
        var reader = EncodedContentReader(self)
        var bytes: [UInt8] = []
        while bytes.count < count, reader.read(into: &bytes) {}
        bytes.removeLast(max(0, bytes.count - count))
        return bytes
    }
}

struct EncodedContentReader: Sendable {
    private static let chunkSize = 48 << 10

    private var reader: BodyTextReader
    private var decoder: Base64Decoder?
    private var isAtEnd = false

    init(_ file: EncodedContent) {
        reader = BodyTextReader(file.text)
        decoder = file.isBase64 ? Base64Decoder() : nil
    }

    var isMalformed: Bool { decoder?.isMalformed ?? false }

    /// Appends the next decoded bytes, which may be none. Returns false at the end.
    mutating func read(into output: inout [UInt8]) -> Bool {
        guard !isAtEnd else { return false }
        guard decoder != nil else {
            isAtEnd = !reader.read(EncodedContentReader.chunkSize, into: &output)
            return !isAtEnd
        }
        var text: [UInt8] = []
        if reader.read(EncodedContentReader.chunkSize, into: &text) {
            decoder?.append(text, to: &output)
        } else {
            isAtEnd = true
            decoder?.finish(into: &output)
        }
        return true
    }
}

/// A streaming base64 decoder (RFC 4648 §4 and §5). It accepts both alphabets, line breaks, and missing padding.
struct Base64Decoder: Sendable {
    private(set) var isMalformed = false
    /// The characters of an incomplete group of four.
    private var partialGroup: [UInt8] = []
    private var hasSeenPadding = false

    mutating func append(_ text: [UInt8], to output: inout [UInt8]) {
        var group = partialGroup
        group.reserveCapacity(partialGroup.count + text.count)
        for byte in text {
            switch byte {
            case 0x0a, 0x0d, 0x20, 0x09: continue
            case 0x3d:
                hasSeenPadding = true
                continue
            case 0x2d: group.append(0x2b)
            case 0x5f: group.append(0x2f)
            default: group.append(byte)
            }
            // Data after the padding is an error.
            if hasSeenPadding { isMalformed = true }
        }
        partialGroup = Array(group.suffix(group.count % 4))
        group.removeLast(partialGroup.count)
        decode(group, &output)
    }

    mutating func finish(into output: inout [UInt8]) {
        guard !partialGroup.isEmpty else { return }
        if partialGroup.count == 1 { isMalformed = true }
        decode(partialGroup + [UInt8](repeating: 0x3d, count: 4 - partialGroup.count), &output)
        partialGroup = []
    }

    private mutating func decode(_ groups: [UInt8], _ output: inout [UInt8]) {
        guard !groups.isEmpty, !isMalformed else { return }
        if let bytes = Base64.decode(groups) { output += bytes } else { isMalformed = true }
    }
}
