internal import Primitives

/// Media types by file name extension, for attachments whose request names no type.
package struct MediaTypes: Sendable {
    static let unknown = "application/octet-stream"

    /// Applied when a request is parsed. These types are part of `MailRequest.digest`, so they must be the same on every node
    /// and in every version, whatever the system's table says.
    static let builtIn = MediaTypes(
        table: """
            application/json json
            application/pdf pdf
            application/zip zip
            image/gif gif
            image/jpeg jpeg jpg
            image/png png
            image/svg+xml svg
            text/calendar ics
            text/csv csv
            text/html html
            text/plain txt
            """)

    private var types: [String: String] = [:]

    /// - Parameter table: In the format of /etc/mime.types: a type and its extensions on each line.
    package init(table: String) {
        for line in table.lowercased().utf8.split(separator: 0x0a) {
            let words = line.prefix { $0 != UInt8(ascii: "#") }.split { $0 <= 0x20 }.map { String(Substring($0)) }
            guard let type = words.first, MediaTypes.isUsable(type) else { continue }
            for name in words.dropFirst() where types[name] == nil { types[name] = type }
        }
    }

    /// Attachments are sent in base64, which composite types do not allow (RFC 2045 §6.4).
    private static func isUsable(_ type: String) -> Bool {
        let parts = type.split(bytes: "/")
        return parts.count == 2 && !["message", "multipart"].contains(parts[0])
            && type.utf8.allSatisfy { $0 < 0x7f && !#"()<>@,;:\"[]?="#.utf8.contains($0) }
    }

    func type(ofFile name: String) -> String {
        name.split(atLast: ".").flatMap { types[$0.after.lowercased()] } ?? MediaTypes.unknown
    }
}

extension MailRequest.Attachment {
    /// Guesses the type from the name if none is declared.
    init(name: String, declaredType: String?, isInline: Bool = false, contentID: String? = nil, file: BodyFile) {
        self.init(
            name: name, type: declaredType ?? MediaTypes.builtIn.type(ofFile: name), isInline: isInline,
            contentID: contentID, file: file)
        needsType = declaredType == nil && type == MediaTypes.unknown
    }
}

extension MailRequest {
    /// Looks up the attachments whose type is neither declared nor built in. Call it after taking the `digest`.
    package mutating func guessAttachmentTypes(from table: @autoclosure () -> MediaTypes) {
        for index in attachments.indices where attachments[index].needsType {
            attachments[index].type = table().type(ofFile: attachments[index].name)
        }
    }
}
