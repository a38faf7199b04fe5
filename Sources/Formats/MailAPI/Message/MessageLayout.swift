internal import Primitives

/// The MIME structure of a message (RFC 2045, 2046, 2183, 2387) as a flat list of pieces, whose content is not encoded yet.
struct MessageLayout: Sendable {
    enum Piece: Sendable {
        case literal([UInt8])
        /// A text, which is written with CRLF line endings, in quoted-printable if needed.
        case text(SubstitutedText)
        case base64(MessagePart)
        /// An attached message: unencoded, with CRLF line ends.
        case attachedMessage(MessagePart)
        case verbatim(MessagePart)
        /// A whole message, which the pipeline repairs if necessary.
        case raw(MessagePart)
    }

    /// A dummy MIME boundary of the maximum length, for computing the message's size.
    static let longestBoundary = "=_" + String(repeating: "0", count: 40)

    /// All header fields except the `Content-` ones; for a raw message, the fields that are added to it.
    let header: [UInt8]
    private(set) var pieces: [Piece]

    /// - Parameter boundary: Random, so that it cannot occur in the content.
    init(_ mail: MailRequest, boundary: String) throws(RequestError) {
        header = try MessageLayout.header(mail)
        pieces = [.literal(header)]
        if let raw = mail.raw {
            pieces.append(.raw(raw.message))
        } else if mail.rawSegments.isEmpty {
            pieces += try MessageLayout.content(mail, boundary: boundary)
        }
        for segment in mail.rawSegments {
            switch segment {
            case .verbatim(let part): pieces.append(.verbatim(part))
            case .text(let type, let fields, let part):
                for (name, value) in fields {
                    pieces.append(.literal(try HeaderText.encodedField(name, try HeaderText.unfolded(value, name))))
                }
                pieces += try MessageLayout.leaf(type, part, mail.variables)
            }
        }
    }

    /// The size in bytes. It is exact unless a text needs quoted-printable.
    var size: ClosedRange<Int> {
        var (size, growth) = (0, 0)
        for piece in pieces {
            switch piece {
            case .literal(let bytes): size += bytes.count
            case .text(let text):
                size += text.byteCount + text.part.lineStatistics.bytesAddedByCRLF
                // Quoted-printable takes up to three characters for each byte, plus soft line breaks.
                if !text.isSevenBit { growth += text.byteCount * 9 / 4 + 8 }
            case .base64(let part): size += (part.byteCount + 2) / 3 * 4 + (part.byteCount + 56) / 57 * 2
            case .attachedMessage(let part): size += part.byteCount + part.lineStatistics.bytesAddedByCRLF
            case .verbatim(let part), .raw(let part): size += part.byteCount
            }
        }
        return size...(size + growth)
    }

    /// The size of all headers and delimiters.
    var literalByteCount: Int {
        pieces.reduce(0) { total, piece in if case .literal(let bytes) = piece { total + bytes.count } else { total } }
    }

    /// The size of the content in the request, which may be far larger than in the message.
    var sourceByteCount: Int {
        pieces.reduce(0) { total, piece in
            switch piece {
            case .literal: total
            case .text(let text): total + text.part.encodedContent.text.range.count
            case .base64(let part), .attachedMessage(let part), .verbatim(let part), .raw(let part):
                total + part.encodedContent.text.range.count
            }
        }
    }

    private static func header(_ mail: MailRequest) throws(RequestError) -> [UInt8] {
        var header: [UInt8] = []
        func add(_ name: String, _ mailboxes: [Mailbox]) throws(RequestError) {
            guard !mailboxes.isEmpty else { return }
            let text = mailboxes.map(\.text).joined(separator: ", ")
            guard text.utf8.count <= MailRequest.maximumHeaderBytes / 2 else {
                throw .tooLong(name, limit: MailRequest.maximumHeaderBytes / 2)
            }
            header += try HeaderText.encodedField(name, text)
        }
        let isRaw = mail.raw != nil
        if !isRaw {
            try add("From", mail.from.map { [$0] } ?? [])
            try add("To", mail.to)
            try add("Cc", mail.cc)
        }
        try add("Reply-To", mail.replyTo)
        if !isRaw, let subject = mail.subject { header += try HeaderText.encodedField("Subject", subject) }
        for (name, value) in mail.headers { header += try HeaderText.encodedField(name, value) }
        if !isRaw { header += Array("MIME-Version: 1.0\r\n".utf8) }
        return header
    }

    // MARK: The tree of parts

    private static func content(_ mail: MailRequest, boundary: String) throws(RequestError) -> [Piece] {
        var texts: [[Piece]] = []
        for (type, part) in [("text/plain", mail.text), ("text/x-amp-html", mail.amp), ("text/html", mail.html)] {
            if let part { texts.append(try leaf(MediaType(name: type), part, mail.variables)) }
        }
        let inline = try mail.attachments.filter { $0.isInline && mail.html != nil }.map(leaf)
        let others = try mail.attachments.filter { !($0.isInline && mail.html != nil) }.map(leaf)
        if !inline.isEmpty, let html = texts.popLast() {
            texts.append(multipart("related; type=\"text/html\"", [html] + inline, "\(boundary)r"))
        }
        for (type, part) in mail.alternatives { texts.append(try leaf(type, part, mail.variables)) }
        let parts = (texts.count > 1 ? [multipart("alternative", texts, "\(boundary)a")] : texts) + others
        return parts.count > 1 ? multipart("mixed", parts, "\(boundary)m") : parts[0]
    }

    private static func multipart(_ kind: String, _ parts: [[Piece]], _ boundary: String) -> [Piece] {
        let isEightBit = parts.joined().contains {
            if case .attachedMessage(let part) = $0 { !part.lineStatistics.isASCII } else { false }
        }
        let encoding = isEightBit ? "Content-Transfer-Encoding: 8bit\r\n" : ""
        var result = [literal("Content-Type: multipart/\(kind);\r\n boundary=\"\(boundary)\"\r\n\(encoding)\r\n")]
        // The line end before a delimiter belongs to the delimiter (RFC 2046 §5.1.1).
        let (delimiter, lineEnd) = (literal("--\(boundary)\r\n"), literal("\r\n"))
        result.reserveCapacity(parts.reduce(2) { $0 + $1.count + 2 })
        for part in parts {
            result.append(delimiter)
            result += part
            result.append(lineEnd)
        }
        result.append(literal("--\(boundary)--\r\n"))
        return result
    }

    private static func leaf(_ type: MediaType, _ part: MessagePart, _ variables: Variables?) throws(RequestError)
        -> [Piece]
    {
        let text = try SubstitutedText(part, variables)
        var type = withCalendarMethod(type, part)
        type["charset"] = text.isSevenBit ? "us-ascii" : "utf-8"
        return [
            .literal(try HeaderText.encodedField("Content-Type", type.text)),
            literal("Content-Transfer-Encoding: \(text.isSevenBit ? "7bit" : "quoted-printable")\r\n\r\n"), .text(text),
        ]
    }

    private static func leaf(_ attachment: Attachment) throws(RequestError) -> [Piece] {
        let part = attachment.content
        var type = withCalendarMethod(try MediaType(attachment.type, part.requestFieldName), part)
        // A composite type cannot be encoded (RFC 2046 §5.2.1), so content that needs an encoding is sent as a plain file.
        let isMessage = type.name.hasPrefix("message/") && part.lineStatistics.fitsSMTP
        if type.isComposite, !isMessage { type = MediaType(name: MediaTypes.unknown) }
        if attachment.isUTF8Text { type["charset"] = "utf-8" }
        var disposition = attachment.isInline ? "inline" : "attachment"
        if !attachment.name.isEmpty {
            type["name"] = attachment.name
            disposition += "; filename=\(attachment.name.doubleQuoted)"
        }
        var header =
            try HeaderText.encodedField("Content-Type", type.text)
            + HeaderText.encodedField("Content-Disposition", disposition)
        if let id = attachment.contentID { header += try HeaderText.encodedField("Content-ID", "<\(id)>") }
        let encoding = !isMessage ? "base64" : part.lineStatistics.isASCII ? "7bit" : "8bit"
        return [
            .literal(header), literal("Content-Transfer-Encoding: \(encoding)\r\n\r\n"),
            isMessage ? .attachedMessage(part) : .base64(part),
        ]
    }

    /// Adds the `method` parameter to `text/calendar`. Without it, mail clients do not show an invitation (RFC 6047 §2.4).
    private static func withCalendarMethod(_ type: MediaType, _ part: MessagePart) -> MediaType {
        guard type.name == "text/calendar" else { return type }
        var type = type
        let lines = part.encodedContent.prefix(4096).split { $0 == 0x0d || $0 == 0x0a }.map {
            String(decoding: $0, as: UTF8.self)
        }
        let method = lines.lazy.compactMap { $0.removing(prefix: "METHOD:") }.first {
            $0.allSatisfy { $0.isASCII && $0.isLetter }
        }
        type["method"] = type["method"] ?? method
        // The default charset of a calendar is UTF-8 (RFC 5545 §3.1.4).
        type["charset"] = type["charset"] ?? "utf-8"
        return type
    }

    private static func literal(_ text: String) -> Piece { .literal(Array(text.utf8)) }
}
