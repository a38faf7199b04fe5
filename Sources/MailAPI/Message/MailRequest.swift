package import Primitives
package import SMTP

/// A message that an application wants to be sent, whatever API it speaks.
package struct MailRequest: Sendable {
    package struct Attachment: Sendable {
        var name: String
        var type: String
        var needsType = false
        /// Shown within the HTML, which refers to it by its id.
        var isInline = false
        var contentID: String?
        var file: BodyFile
    }

    /// What the application knows its mail by: kept with the message, and never part of it.
    package struct Label: Hashable, Sendable {
        package var name: String
        package var value: String
    }

    private static let maximumLabels = 16 << 10
    private static let maximumTexts = 64 << 20

    package var from: Mailbox?
    /// Where bounces go, if not to `from`.
    package var envelopeSender: Address?
    package var to: [Mailbox] = []
    package var cc: [Mailbox] = []
    package var bcc: [Mailbox] = []
    package var replyTo: [Mailbox] = []
    package var subject: String?
    package var text: String?
    package var html: String?
    /// `text/x-amp-html`
    package var amp: String?
    package var headers: [(name: String, value: String)] = []
    package var attachments: [Attachment] = []
    /// The whole message as MIME, in place of all the above but the recipients.
    package var raw: BodyFile?
    package var labels: [Label] = []
    package var sendAt: WallTime?
    /// From now, in place of `sendAt`.
    package var delay: Duration?
    package var requiresTLS = false
    /// -9 to 9 (RFC 6710).
    package var priority: Int8?
    /// Read from the composed header.
    package private(set) var originators = Originators(ofStuffed: [])

    package init() {}

    /// Everybody who gets it, once.
    package var recipients: [Address] {
        var seen: Set<[UInt8]> = []
        return (to + cc + bcc).map(\.address).filter { address in
            seen.insert(Array(address.localPart) + [0x40] + address.domainKey.utf8).inserted
        }
    }

    /// For answers that repeat it.
    package var toText: String { to.map(\.text).joined(separator: ", ") }

    package var sender: Address? { envelopeSender ?? from?.address }

    /// What it needs of each API alike. Nothing of it can fail later.
    mutating func check() throws(RequestError) {
        let rawHeader = try completeFromHeader()
        guard from != nil else { throw RequestError(.malformed, "from", "is missing") }
        guard !to.isEmpty || !cc.isEmpty || !bcc.isEmpty else { throw RequestError(.malformed, "to", "is missing") }
        subject = try subject.map { text throws(RequestError) in try HeaderText.unfolded(text, "subject") }
        // Whoever delivers a message writes it (RFC 5321 §4.4).
        headers.removeAll { $0.name.lowercased() == "return-path" }
        for index in headers.indices {
            try HeaderText.checkName(headers[index].name, "headers")
            headers[index].value = try HeaderText.unfolded(headers[index].value, headers[index].name)
            if headers[index].name.lowercased() == "sender" {
                _ = try Mailbox.list(headers[index].value, "Sender")
            }
        }
        if raw == nil, text == nil, html == nil, attachments.isEmpty {
            throw RequestError(.malformed, "text", "is missing: expected text, html or an attachment")
        }
        for (index, attachment) in attachments.enumerated() {
            let field = "attachments[\(index)]"
            try attachment.file.check(field)
            attachments[index].name = try HeaderText.unfolded(attachment.name, field)
            let type = attachment.type
            let isType = type.split(separator: "/").count == 2 && type.utf8.allSatisfy { $0 >= 0x20 && $0 < 0x7f }
            guard isType else {
                throw RequestError(.malformed, field, "\"\(type)\" is not a media type such as text/csv")
            }
            if var id = attachment.contentID {
                // As it stands in the header, it comes with its angle brackets.
                id = id.removing(prefix: "<")?.removing(suffix: ">") ?? id
                refer(to: try HeaderText.unfolded(id, field), index)
            }
        }
        let size = labels.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count }
        guard size <= MailRequest.maximumLabels, labels.count <= 200 else {
            throw RequestError(
                .malformed, "labels",
                "expected at most 200 labels, with at most \(MailRequest.maximumLabels) bytes in total")
        }
        // Nothing can fail later.
        originators = Originators(ofStuffed: DotStuffing.stuffed(try MessageWriter.header(self)) + rawHeader)
        for attachment in attachments { _ = try MessageWriter.header(attachment) }
    }

    /// A content id is one word (RFC 2392). File names are used for it, spaces and all, and the HTML refers to them.
    private mutating func refer(to id: String, _ index: Int) {
        let word = String(
            decoding: id.utf8.map { $0 > 0x20 && $0 < 0x7f && $0 != 0x3c && $0 != 0x3e && $0 != 0x25 ? $0 : 0x5f },
            as: UTF8.self)
        attachments[index].contentID = word
        guard word != id else { return }
        let escaped = id.utf8.map {
            $0 > 0x20 && $0 < 0x7f ? String(UnicodeScalar($0)) : "%" + hexadecimal([$0]).uppercased()
        }
        html = html?.replacing(bytes: "cid:\(id)", with: "cid:\(word)")
            .replacing(bytes: "cid:\(escaped.joined())", with: "cid:\(word)")
    }

    /// Of these names the new ones count.
    mutating func replaceHeaders(_ new: [(name: String, value: String)]) {
        let names = Set(new.map { $0.name.lowercased() })
        headers.removeAll { names.contains($0.name.lowercased()) }
        headers += new
    }

    /// Each recipient gets texts of his own: so many copies are in memory at once.
    func checkTexts(copies: Int) throws(RequestError) {
        let size = [subject, text, html, amp].reduce(0) { $0 + ($1?.utf8.count ?? 0) }
        guard size * copies > MailRequest.maximumTexts else { return }
        throw RequestError(
            .tooLarge,
            "the personalized content totals \(size * copies) bytes, but the limit is "
                + "\(MailRequest.maximumTexts); send to fewer recipients per request")
    }

    /// Takes the sender and recipients from a raw message unless the request names them. Returns the repaired header.
    private mutating func completeFromHeader() throws(RequestError) -> [UInt8] {
        guard let raw else { return [] }
        try raw.check("raw")
        let header = try RawHeader(raw)
        if from == nil {
            guard let author = Originators(ofStuffed: header.stuffed).authors.first else {
                throw RequestError(.malformed, "raw", "the message has no From field with a full address")
            }
            // The name is optional: a malformed one is no reason to reject the message.
            let name = try? header.mailboxes("From").first?.name
            from = try Mailbox(name: name ?? "", address: author.description, "From")
        }
        if to.isEmpty, cc.isEmpty, bcc.isEmpty {
            (to, cc, bcc) = try (header.mailboxes("To"), header.mailboxes("Cc"), header.mailboxes("Bcc"))
        }
        // The request must not add a field that the message already has.
        if !header.values("Reply-To").isEmpty { replyTo = [] }
        headers.removeAll { !header.values($0.name).isEmpty }
        return header.stuffed
    }

    /// Of everything that the recipients notice: equal for the same request sent again, whatever its form.
    package var digest: [UInt8] {
        var hash = SHA256()
        func add(_ bytes: [UInt8]) {
            withUnsafeBytes(of: UInt64(bytes.count).littleEndian) { hash.update($0) }
            bytes.withUnsafeBytes { hash.update($0) }
        }
        for part in [from.map { [$0] } ?? [], to, cc, bcc, replyTo] {
            add(Array(part.map(\.text).joined(separator: ",").utf8))
        }
        for text in [subject, text, html, amp] { add(Array((text ?? "").utf8)) }
        for header in headers { add(Array("\(header.name):\(header.value)".utf8)) }
        add(Array("\(sendAt?.milliseconds ?? 0) \(delay?.milliseconds ?? 0)".utf8))
        for attachment in attachments {
            add(Array("\(attachment.name)/\(attachment.type)/\(attachment.contentID ?? "")".utf8))
        }
        for file in attachments.map(\.file) + [raw].compactMap(\.self) {
            var reader = BodyFileReader(file)
            var piece: [UInt8] = []
            while reader.read(into: &piece) {
                piece.withUnsafeBytes { hash.update($0) }
                piece.removeAll(keepingCapacity: true)
            }
        }
        return hash.finish()
    }
}
