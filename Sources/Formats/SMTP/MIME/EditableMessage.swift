internal import Primitives

/// A MIME message whose plain-text and HTML bodies can be replaced. All other bytes and each body's charset are preserved.
/// Neither the message nor a body has to fit into memory.
package struct EditableMessage {
    package typealias Output = ([UInt8]) -> Void

    package struct Body {
        fileprivate let message: RawMessage
        fileprivate let part: MessageParts.Part

        package var isHTML: Bool { part.type == "text/html" }
        /// The part's charset in lower case; empty if it declares none.
        package var charset: String { part.charset.lowercased() }
        fileprivate var encoding: String { part.fields.value("content-transfer-encoding")?.lowercased() ?? "7bit" }

        /// Decodes the transfer encoding, and passes the content to `output` in pieces.
        package func read(_ output: Output) {
            TransferDecoding.decode(message.pieces(in: part.body), encoding, to: output)
        }

        /// The whole decoded content, in memory.
        package var content: [UInt8] {
            var content: [UInt8] = []
            read { content += $0 }
            return content
        }
    }

    private static let lineEnd: [UInt8] = [0x0d, 0x0a]
    /// An edited body is buffered up to this many bytes. A larger one is edited twice: first to find its longest line, which
    /// determines the transfer encoding in its header, and then to write it.
    private static let maximumBufferedBodySize = 512 << 10

    /// The editable bodies. Excludes attachments, attached messages, and text in a charset that is not a superset of ASCII.
    package let bodies: [Body]
    /// Whether the message is signed or encrypted (DKIM, S/MIME, OpenPGP), so that any change would damage it.
    package let isSignedOrEncrypted: Bool
    private let message: RawMessage
    private let header: HeaderFields

    package init(_ message: [UInt8]) { self.init(RawMessage(message)) }

    /// - Parameter message: Not dot-stuffed.
    package init(_ message: RawMessage) {
        let parts = MessageParts(message, isDecoded: false)
        let all = parts.parts.map { Body(message: message, part: $0) }
        (self.message, header) = (message, parts.header)
        bodies = all.filter { body in
            let end = message[body.part.header.suffix(4)]
            return (body.isHTML || body.part.type == "text/plain")
                && body.part.fields.value("content-disposition")?.lowercased().hasPrefix("attachment") != true
                && !["utf-16", "utf-32", "utf-7", "ucs"].contains(where: { body.charset.hasPrefix($0) })
                && (end.elementsEqual(Self.lineEnd) || end.elementsEqual(Self.lineEnd + Self.lineEnd))
        }
        isSignedOrEncrypted =
            parts.header.value("dkim-signature") != nil
            || !parts.multipartTypes.isDisjoint(with: ["multipart/signed", "multipart/encrypted"])
            || all.contains { $0.part.type.hasSuffix("pkcs7-mime") || $0.part.type == "text/plain" && $0.hasOpenPGP }
    }

    /// - Parameter name: In lower case.
    package func has(field name: String) -> Bool { header.value(name) != nil }

    /// Writes the edited message in pieces.
    ///
    /// - Parameters:
    ///   - fields: The lower-case names of fields to remove from the message's header.
    ///   - edit: Writes a body's new content to its `Output`, and returns whether it changed. It may be called twice per body.
    package func write(removing fields: [String], to output: @escaping Output, edit: (Body, Output) -> Bool) {
        var position = 0
        func readHeader(_ range: Range<Int>) -> [UInt8] {
            var head = Array(message[range])
            if range.lowerBound == 0, !fields.isEmpty {
                HeaderSection.remove(fields.map { Array($0.utf8) }, fromStuffed: &head)
            }
            return head
        }
        func copy(upTo end: Int) {
            if position == 0, end > 0 {
                output(readHeader(0..<header.bodyStart))
                position = header.bodyStart
            }
            for piece in message.pieces(in: position..<end) { output(Array(piece)) }
        }
        for body in bodies {
            var (kept, line, longest) = ([UInt8]?.some([]), 0, 0)
            let isChanged = edit(body) { piece in
                kept? += piece
                if kept?.count ?? 0 > Self.maximumBufferedBodySize { kept = nil }
                var start = 0
                while let end = piece.firstIndex(of: 0x0a, from: start) {
                    (longest, line, start) = (max(longest, line + end - start), 0, end + 1)
                }
                line += piece.count - start
                longest = max(longest, line)
            }
            guard isChanged else { continue }
            // The encoding stays unless a line has become too long for it (RFC 5321 §4.5.3.1.6).
            let encoding = body.encoding != "base64" && longest > 990 ? "quoted-printable" : body.encoding
            copy(upTo: body.part.header.lowerBound)
            var head = readHeader(body.part.header)
            if encoding != body.encoding {
                HeaderSection.remove([Array("content-transfer-encoding".utf8)], fromStuffed: &head)
                let version =
                    body.part.header.lowerBound == 0 && !has(field: "mime-version") ? "MIME-Version: 1.0\r\n" : ""
                head.insert(
                    contentsOf: "\(version)Content-Transfer-Encoding: \(encoding)\r\n".utf8, at: max(0, head.count - 2))
            }
            output(head)
            Self.encode(as: encoding, to: output) { write in
                if let kept { write(kept) } else { _ = edit(body, write) }
            }
            position = body.part.body.upperBound
        }
        copy(upTo: message.count)
    }

    private static func encode(as encoding: String, to output: @escaping Output, _ content: (@escaping Output) -> Void)
    {
        guard encoding == "base64" || encoding == "quoted-printable" else { return content(output) }
        var (base64, quoted, encoded) = (Base64LineEncoder(), QuotedPrintableEncoder(), [UInt8]())
        content { piece in
            // The pointer does not outlive the closure.
            piece.withUnsafeBytes {
                if encoding == "base64" { base64.append($0, to: &encoded) } else { quoted.append($0, to: &encoded) }
            }
            output(encoded)
            encoded = []
        }
        // Finish both encoders: the unused one writes nothing.
        base64.encodePendingLineEnd(&encoded)
        base64.finish(&encoded)
        quoted.finish(&encoded)
        output(encoded)
    }
}

extension EditableMessage.Body {
    fileprivate var hasOpenPGP: Bool {
        let marker = "-----BEGIN PGP "
        let pattern = BytePattern(marker)
        var (text, isFound) = ([UInt8](), false)
        read { piece in
            text = Array(text.suffix(marker.utf8.count)) + piece
            isFound = isFound || pattern.firstRange(in: text) != nil
        }
        return isFound
    }
}
