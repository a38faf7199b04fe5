internal import Primitives
internal import SMTP
internal import Synchronization

/// Makes the message of a request, piece by piece: MIME (RFC 2045, 2046, 2183, 2387), all of it ASCII but for a whole message that
/// the application made.
package final class MessageWriter: Sendable {
    private enum Part {
        case bytes([UInt8])
        /// As base64, in lines.
        case file(BodyFile)
        /// A raw message, which the relay repairs if necessary.
        case message(BodyFile)
    }

    private enum Running {
        case file(BodyFileReader, rest: [UInt8])
        case message(BodyFileReader, isAtStart: Bool)
    }

    private struct State {
        var parts: ArraySlice<Part>
        var running: Running?
    }

    /// So much goes out at once.
    private static let piece = 64 << 10
    /// So many bytes make a line of base64 of so many characters (RFC 2045 §6.8).
    private static let row = 57
    private static let line = 76

    private let state: Mutex<State>

    /// - Parameters:
    ///   - request: Has been checked.
    ///   - boundary: Chance, which nobody can have written into a text.
    package init(_ request: MailRequest, boundary: String) throws(RequestError) {
        let header = try MessageWriter.header(request)
        let parts: [Part] =
            if let raw = request.raw {
                [.bytes(header), .message(raw)]
            } else {
                [.bytes(header)] + (try MessageWriter.content(request, boundary: boundary))
            }
        state = Mutex(State(parts: parts[...]))
    }

    /// All fields but those of the content; of a whole message, what is added to it.
    static func header(_ request: MailRequest) throws(RequestError) -> [UInt8] {
        var header: [UInt8] = []
        func add(_ name: String, _ mailboxes: [Mailbox]) throws(RequestError) {
            guard !mailboxes.isEmpty else { return }
            header += try HeaderText.line(name, mailboxes.map(\.text).joined(separator: ", "))
        }
        let isWhole = request.raw != nil
        if !isWhole {
            try add("From", request.from.map { [$0] } ?? [])
            try add("To", request.to)
            try add("Cc", request.cc)
        }
        try add("Reply-To", request.replyTo)
        if !isWhole, let subject = request.subject { header += try HeaderText.line("Subject", subject) }
        for (name, value) in request.headers { header += try HeaderText.line(name, value) }
        if !isWhole { header += Array("MIME-Version: 1.0\r\n".utf8) }
        return header
    }

    // MARK: The tree of parts

    private static func content(_ request: MailRequest, boundary: String) throws(RequestError) -> [Part] {
        var texts: [[Part]] = []
        for (type, text) in [("plain", request.text), ("x-amp-html", request.amp), ("html", request.html)] {
            if let text { texts.append([.bytes(leaf("text/\(type)", text))]) }
        }
        let inline = request.attachments.filter { $0.isInline && request.html != nil }
        let others = request.attachments.filter { !($0.isInline && request.html != nil) }
        if !inline.isEmpty, let html = texts.popLast() {
            var parts = [html]
            for attachment in inline { parts.append([.bytes(try header(attachment)), .file(attachment.file)]) }
            texts.append(multipart("related", parts, "\(boundary)r"))
        }
        var parts = texts.count > 1 ? [multipart("alternative", texts, "\(boundary)a")] : texts
        for attachment in others { parts.append([.bytes(try header(attachment)), .file(attachment.file)]) }
        return parts.count > 1 ? multipart("mixed", parts, "\(boundary)m") : parts[0]
    }

    private static func multipart(_ kind: String, _ parts: [[Part]], _ boundary: String) -> [Part] {
        var result = [Part.bytes(Array("Content-Type: multipart/\(kind); boundary=\"\(boundary)\"\r\n\r\n".utf8))]
        for part in parts {
            result.append(.bytes(Array("--\(boundary)\r\n".utf8)))
            result += part
            // The line end before a delimiter belongs to it (RFC 2046 §5.1.1).
            result.append(.bytes([0x0d, 0x0a]))
        }
        return result + [.bytes(Array("--\(boundary)--\r\n".utf8))]
    }

    private static func leaf(_ type: String, _ text: String) -> [UInt8] {
        var ends = LineEnds()
        let lines = ends.normalized(Array(text.utf8)) + ends.finish()
        let isPlain =
            lines.split(separator: 0x0a, omittingEmptySubsequences: false).allSatisfy { $0.count <= 990 }
            && lines.allSatisfy { $0 < 0x80 && $0 != 0 }
        let encoding = isPlain ? "7bit" : "quoted-printable"
        let charset = isPlain ? "us-ascii" : "utf-8"
        var result = Array(
            "Content-Type: \(type); charset=\(charset)\r\nContent-Transfer-Encoding: \(encoding)\r\n\r\n".utf8)
        guard !isPlain else { return result + lines }
        var encoder = QuotedPrintableLines()
        lines.withUnsafeBytes { encoder.append($0, to: &result) }
        encoder.finish(&result)
        return result
    }

    /// Its fields.
    static func header(_ attachment: MailRequest.Attachment) throws(RequestError) -> [UInt8] {
        let quoted = attachment.name.doubleQuoted
        let name = attachment.name.isEmpty ? "" : "; name=\(quoted)"
        var header = try HeaderText.line("Content-Type", attachment.type + name)
        let disposition = attachment.isInline ? "inline" : "attachment"
        let fileName = attachment.name.isEmpty ? "" : "; filename=\(quoted)"
        header += try HeaderText.line("Content-Disposition", disposition + fileName)
        if let id = attachment.contentID { header += try HeaderText.line("Content-ID", "<\(id)>") }
        header += Array("Content-Transfer-Encoding: base64\r\n\r\n".utf8)
        return header
    }

    // MARK: Writing

    /// Nil at the end.
    package func next() -> [UInt8]? {
        state.withLock { state in
            var output: [UInt8] = []
            while output.count < MessageWriter.piece, MessageWriter.advance(&state, &output) {}
            return output.isEmpty ? nil : output
        }
    }

    private static func advance(_ state: inout State, _ output: inout [UInt8]) -> Bool {
        switch state.running.take() {
        case .file(var reader, var rest):
            let hasMore = reader.read(into: &rest)
            let count = hasMore ? rest.count / row * row : rest.count
            let text = Base64.encode(Array(rest[..<count]))
            for start in stride(from: 0, to: text.count, by: line) {
                output += text[start..<min(start + line, text.count)]
                output += [0x0d, 0x0a]
            }
            if hasMore { state.running = .file(reader, rest: Array(rest[count...])) }
            return true
        case .message(var reader, let isAtStart):
            var piece: [UInt8] = []
            if reader.read(into: &piece) { state.running = .message(reader, isAtStart: false) }
            // Below the fields that the request adds, an mbox line would end the header.
            output += piece.dropFirst(isAtStart ? MessageRepair.headerOffset(in: RawMessage(piece)) : 0)
            return true
        case nil: break
        }
        switch state.parts.popFirst() {
        case .bytes(let bytes): output += bytes
        case .file(let file): state.running = .file(BodyFileReader(file), rest: [])
        case .message(let file): state.running = .message(BodyFileReader(file), isAtStart: true)
        case nil: return false
        }
        return true
    }
}
