/// The text of a message that may be a bounce, split into the explanation and the returned original.
struct BounceText {
    /// The explanation, as lines of UTF-8.
    private(set) var explanationLines: [[UInt8]] = []
    /// The returned message, if the text includes it.
    private(set) var returnedMessage: [UInt8] = []

    /// The number of bytes that are examined: enough for the explanation and the header of the returned message.
    private static let maximumExaminedBytes = 64 << 10
    /// Fields that mark the start of the returned header. `From`, `To` and `Subject` do not, as explanations also use them.
    private static let traceFields = [
        "received:", "return-path:", "dkim-signature:", "x-received:", "delivered-to:", "authentication-results:",
    ]

    init(_ message: MessageParts) {
        let text = Self.readableText(of: message)
        var position = 0
        while position < text.count {
            let range = LineRange(text, from: position, to: text.count)
            let line = text[range.textRange]
            let folded = NormalizedText(line.drop { isBlank($0) || $0 == UInt8(ascii: ">") })
            if folded.starts(withAny: Self.traceFields) || Self.beginsHeader(text, at: position, folded) {
                returnedMessage = Array(text[position...])
                break
            }
            if !line.allSatisfy(isBlank) {
                explanationLines.append(Array(line.reversed().drop { $0 <= 0x20 }.reversed()))
            } else if explanationLines.last?.isEmpty == false {
                explanationLines.append([])
            }
            position = range.nextLineStart
        }
    }

    /// The explanation without the original's From, To, Cc and Subject lines, which Exchange and others repeat. Those lines also
    /// name recipients that did not fail.
    var linesWithoutEchoedHeaders: [[UInt8]] {
        var continues = false
        return explanationLines.filter { line in
            let isSummary = continues || NormalizedText(line).starts(withAny: ["from:", "to:", "cc:", "subject:"])
            continues = isSummary && line.last.map(",;".utf8.contains) == true
            return !isSummary
        }
    }

    /// Recognizes a returned header from which the trace fields were removed.
    private static func beginsHeader(_ text: [UInt8], at position: Int, _ line: NormalizedText) -> Bool {
        position > 0 && line.starts(withAny: ["from:", "date:", "message-id:"])
            && HeaderFields(text, in: position..<min(text.count, position + 1024)).value("message-id") != nil
    }

    private static func readableText(of message: MessageParts) -> [UInt8] {
        let parts = message.parts.filter { $0.content.contains { $0 > 0x20 } }
        guard
            let part = parts.first(where: { $0.type.hasPrefix("text/plain") })
                ?? parts.first(where: { $0.type == "text/html" })
        else { return utf8(message.body, charset: "") }
        let text = utf8(part.content[...], charset: part.charset)
        return part.type == "text/html" ? withoutTags(text) : text
    }

    /// Converts up to `maximumExaminedBytes` bytes to UTF-8. If the conversion fails, invalid bytes become U+FFFD.
    private static func utf8(_ content: ArraySlice<UInt8>, charset: String) -> [UInt8] {
        let end = content.count > maximumExaminedBytes ? content.prefix(maximumExaminedBytes).lastIndex(of: 0x0a) : nil
        let text = Array(end.map { content[..<$0] } ?? content.prefix(maximumExaminedBytes))
        return Charset.utf8(text, from: charset) ?? Array(String(decoding: text, as: UTF8.self).utf8)
    }

    private static func withoutTags(_ html: [UInt8]) -> [UInt8] {
        var text: [UInt8] = []
        for piece in html.split(separator: UInt8(ascii: "<")) {
            let end = piece.firstIndex(of: UInt8(ascii: ">")).map { $0 + 1 } ?? piece.startIndex
            let tag = NormalizedText(piece[..<end])
            if tag.starts(withAny: ["br", "/p>", "/div", "/tr"]) { text.append(0x0a) }
            if !tag.starts(withAny: ["style", "script"]) { text += piece[end...] }
        }
        for (entity, character) in [("&lt;", "<"), ("&gt;", ">"), ("&nbsp;", " "), ("&quot;", "\""), ("&amp;", "&")] {
            text.replace(entity.utf8, with: character.utf8)
        }
        return text
    }
}

/// Text in lower case with single spaces, in which phrases are found regardless of line breaks.
struct NormalizedText {
    private let bytes: [UInt8]

    init(_ text: some Sequence<UInt8>) {
        bytes = Array(text.map(lowercased).split { $0 <= 0x20 }.joined(separator: [0x20]))
    }

    func starts(withAny phrases: [String]) -> Bool { phrases.contains { bytes.starts(with: $0.utf8) } }

    func contains(any phrases: [String]) -> Bool { phrases.contains { bytes.firstRange(of: Array($0.utf8)) != nil } }
}
