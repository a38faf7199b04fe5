internal import Primitives

/// A MIME message whose plain-text and HTML bodies can be replaced. Every other byte stays, and so does each body's charset.
package struct EditableMessage {
    package struct Body {
        package let isHTML: Bool
        /// In lower case; empty if the part names none.
        package let charset: String
        /// Without the transfer encoding.
        package let content: [UInt8]
        fileprivate let header: Range<Int>
        fileprivate let encoded: Range<Int>
        fileprivate let encoding: String
    }

    private static let lineEnd: [UInt8] = [0x0d, 0x0a]

    /// Without attachments, attached messages, and text in a charset that does not extend ASCII.
    package let bodies: [Body]
    /// Whether it is signed or encrypted (DKIM, S/MIME, OpenPGP), so that any change would damage it.
    package let isProtected: Bool
    private let bytes: [UInt8]
    private let header: HeaderFields

    /// - Parameter message: Not dot-stuffed.
    package init(_ message: [UInt8]) {
        let parts = MessageParts(message, isTextOnly: true)
        (bytes, header) = (message, parts.header)
        bodies = parts.parts.compactMap { part in
            let (fields, charset) = (HeaderFields(message, in: part.header), part.charset.lowercased())
            let head = message[part.header]
            guard part.type == "text/html" || part.type == "text/plain",
                fields.value("content-disposition")?.lowercased().hasPrefix("attachment") != true,
                !["utf-16", "utf-32", "utf-7", "ucs"].contains(where: { charset.hasPrefix($0) }),
                head.elementsEqual(Self.lineEnd) || head.suffix(4).elementsEqual(Self.lineEnd + Self.lineEnd)
            else { return nil }
            return Body(
                isHTML: part.type == "text/html", charset: charset, content: part.content, header: part.header,
                encoded: part.body, encoding: fields.value("content-transfer-encoding")?.lowercased() ?? "7bit")
        }
        isProtected =
            header.value("dkim-signature") != nil
            || !parts.containers.isDisjoint(with: ["multipart/signed", "multipart/encrypted"])
            || parts.parts.contains { part in
                part.type.hasSuffix("pkcs7-mime")
                    || part.type == "text/plain"
                        && String(decoding: part.content, as: UTF8.self).contains(bytes: "-----BEGIN PGP ")
            }
    }

    /// - Parameter name: In lower case.
    package func has(field name: String) -> Bool { header.value(name) != nil }

    /// - Parameter edit: Returns a body's new content, or nil to leave it.
    package func edited(_ edit: (Body) -> [UInt8]?) -> [UInt8] {
        var (result, position) = ([UInt8](), 0)
        for body in bodies {
            guard let content = edit(body), content != body.content else { continue }
            let (encoding, encoded) = Self.encode(content, as: body.encoding)
            var head = Array(bytes[body.header])
            if encoding != body.encoding {
                HeaderSection.remove([Array("content-transfer-encoding".utf8)], fromStuffed: &head)
                let version = body.header.lowerBound == 0 && !has(field: "mime-version") ? "MIME-Version: 1.0\r\n" : ""
                head.insert(contentsOf: "\(version)Content-Transfer-Encoding: \(encoding)\r\n".utf8, at: head.count - 2)
            }
            result += bytes[position..<body.header.lowerBound]
            result += head
            result += encoded
            position = body.encoded.upperBound
        }
        result += bytes[position...]
        return result
    }

    /// Keeps the encoding unless a line has become too long for it (RFC 5321 §4.5.3.1.6).
    private static func encode(_ content: [UInt8], as encoding: String) -> (name: String, bytes: [UInt8]) {
        var output: [UInt8] = []
        // The pointers do not outlive their closures.
        if encoding == "base64" {
            var lines = Base64Lines()
            content.withUnsafeBytes { lines.append($0, to: &output) }
            lines.appendLineEnd(&output)
            lines.finish(&output)
            return (encoding, output)
        }
        guard encoding == "quoted-printable" || content.split(separator: 0x0a).contains(where: { $0.count > 990 })
        else { return (encoding, content) }
        var lines = QuotedPrintableLines()
        content.withUnsafeBytes { lines.append($0, to: &output) }
        lines.finish(&output)
        return ("quoted-printable", output)
    }
}
