internal import Primitives

/// A file in a message.
struct Attachment: Sendable {
    /// In bytes, for names and content IDs.
    private static let maximumName = 1024

    private(set) var name = ""
    /// As the request gives it, perhaps with parameters.
    var type: String
    /// The type is neither declared nor built in.
    private(set) var needsType = false
    /// Shown within the HTML, which refers to it by its content ID.
    let isInline: Bool
    /// Without angle brackets.
    var contentID: String?
    let content: MessagePart
    /// It is a text that readers would take for ASCII unless its type names UTF-8.
    private(set) var isUTF8Text = false

    /// - Parameter type: Nil guesses it from the name.
    init(
        _ content: MessagePart, name: String?, type: String?, isInline: Bool = false, contentID: String? = nil
    ) throws(RequestError) {
        self.content = content
        self.isInline = isInline
        self.type = type ?? MediaTypes.builtIn.type(ofFile: name ?? "")
        needsType = type == nil && self.type == MediaTypes.unknown
        try setName(name ?? "")
        let parsed = try MediaType(self.type, content.field)
        isUTF8Text =
            parsed.name.hasPrefix("text/") && parsed["charset"] == nil && !content.lines.isASCII && content.isUTF8
        guard let contentID, !contentID.isEmpty else { return }
        let id = contentID.removing(prefix: "<")?.removing(suffix: ">") ?? contentID
        self.contentID = try HeaderText.unfolded(
            id, "the content ID of \(content.field)", limit: Attachment.maximumName)
    }

    mutating func setName(_ new: String) throws(RequestError) {
        name = try HeaderText.unfolded(new, "the file name of \(content.field)", limit: Attachment.maximumName)
    }
}

extension MailRequest {
    /// Makes each content ID a distinct word (RFC 2392), and updates the references in the HTML. Clients use file names as IDs.
    mutating func normalizeContentIDs() throws(RequestError) {
        let original = Set(attachments.compactMap(\.contentID))
        var (used, seen) = (Set<String>(), Set<String>())
        var references: [NamedValue] = []
        for index in attachments.indices {
            guard let id = attachments[index].contentID else { continue }
            let word = String(
                decoding: id.utf8.map { $0 > 0x20 && $0 < 0x7f && !"<>%\"()\\".utf8.contains($0) ? $0 : 0x5f },
                as: UTF8.self)
            var (new, number) = (word, index)
            while used.contains(new) || (new != id && original.contains(new)) {
                (new, number) = ("\(number)-\(word)", number + attachments.count)
            }
            used.insert(new)
            attachments[index].contentID = new
            // Of equal IDs, the HTML means the first.
            guard seen.insert(id).inserted else { continue }
            let escaped = id.utf8.map {
                $0 > 0x20 && $0 < 0x7f ? String(UnicodeScalar($0)) : "%" + hexadecimal([$0]).uppercased()
            }
            // Unchanged IDs are listed too, so that a changed one does not match their start.
            references += [id, escaped.joined(), id.percentEncoded].map { ("cid:\($0)", "cid:\(new)") }
        }
        guard let part = html, used != original else { return }
        var variables = Variables(Placeholders(references.map(\.name)), part.field)
        for (name, value) in references { variables.set(name, value) }
        var (reader, bytes) = (FilledText.Reader(try FilledText(part, variables)), [UInt8]())
        while let piece = reader.next() { bytes += piece }
        html = try MessagePart(text: BodyText(bytes), part.field)
    }

    /// Looks up the attachments whose type is neither declared nor built in. Call it after taking the digest.
    package mutating func guessAttachmentTypes(from table: @autoclosure () -> MediaTypes) {
        for index in attachments.indices where attachments[index].needsType {
            attachments[index].type = table().type(ofFile: attachments[index].name)
        }
    }
}
