internal import SMTP

/// Reads the digits of a base64 text in a request, in pieces.
struct Base64Reader: Sendable {
    private var source: BodyTextReader
    private var scanner = Base64Scanner()
    private var hasMore = true

    init(_ text: BodyText) { source = BodyTextReader(text) }

    var isMalformed: Bool { scanner.isMalformed }

    /// The next piece, which may be empty; nil at the end, and once the text has proved to be malformed.
    mutating func next() -> Base64Scanner.Digits? {
        guard hasMore, !isMalformed else { return nil }
        var text: [UInt8] = []
        hasMore = source.read(EncodedContentReader.chunkSize, into: &text)
        let digits = scanner.digits(in: text[...], isLast: !hasMore)
        return isMalformed || !hasMore && digits.byteCount == 0 ? nil : digits
    }
}
