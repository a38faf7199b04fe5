internal import Primitives
internal import SMTP

/// The header fields that an application adds by name.
extension MailRequest {
    /// Fields that are dropped. Frameworks copy them from their own MIME message, but Baton writes its own MIME fields,
    /// and the final server writes `Return-Path` (RFC 5321 §4.4).
    private static let ignoredHeaderNames: Set = [
        "mime-version", "content-type", "content-transfer-encoding", "content-disposition", "return-path",
    ]
    private static let reservedHeaderNames: Set = ["resent-bcc", "content-id", "received", "dkim-signature"]
    /// Fields that a message may have at most once (RFC 5322 §3.6, RFC 2369 §2, RFC 8058 §3.1). The last value is used.
    private static let singletonHeaderNames: Set = [
        "date", "message-id", "sender", "in-reply-to", "references", "list-unsubscribe", "list-unsubscribe-post",
        "list-id",
    ]

    /// Custom fields that are compared with the request's own addresses or subject. This is costly, so their number is limited.
    private static let conflictCheckedHeaderNames: Set = ["from", "to", "cc", "bcc", "subject", "reply-to"]
    private static let maximumConflictCheckedHeaders = 20

    private var headerBytes: Int { headers.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count + 64 } }

    /// Adds fields, which replace those with the same names.
    mutating func replaceHeaders(_ new: [NamedValue]) {
        let names = Set(new.map { $0.name.lowercased() })
        headers = headers.filter { !names.contains($0.name.lowercased()) } + new
    }

    /// Validates the subject and the custom fields, and rejects or drops fields that would be malformed or appear twice.
    mutating func normalizeHeaders() throws(RequestError) {
        subject = try subject.map { text throws(RequestError) in try HeaderText.unfolded(text, "subject") }
        let givenBytes = headerBytes
        guard givenBytes <= MailRequest.maximumHeaderBytes else {
            throw .tooLong("headers", limit: MailRequest.maximumHeaderBytes)
        }
        var (kept, seen, compared) = ([NamedValue](), Set<String>(), 0)
        for (name, value) in headers.reversed() {
            try HeaderText.checkName(name, "headers")
            let (key, value) = (name.lowercased(), try HeaderText.unfolded(value, name))
            guard !MailRequest.ignoredHeaderNames.contains(key) else { continue }
            if MailRequest.conflictCheckedHeaderNames.contains(key) { compared += 1 }
            guard compared <= MailRequest.maximumConflictCheckedHeaders else {
                throw RequestError(
                    .tooLarge, "headers",
                    "expected at most \(MailRequest.maximumConflictCheckedHeaders) From, To, Cc, Bcc, Reply-To and Subject fields"
                )
            }
            if MailRequest.singletonHeaderNames.contains(key),
                value.trimmingBlanks.isEmpty || !seen.insert(key).inserted
            {
                continue
            }
            if let value = try normalizeHeader(key, name, value) { kept.append((name, value)) }
        }
        headers = kept.reversed()
        discardedHeaderBytes += max(0, givenBytes - headerBytes)
    }

    /// The value with which to write a custom field; nil if the field is dropped or merged into the request.
    private mutating func normalizeHeader(_ key: String, _ name: String, _ value: String) throws(RequestError)
        -> String?
    {
        let conflict = RequestError(
            .malformed, "headers",
            "\(name) cannot be set as a custom header: the request has a separate field for it, or baton generates it")
        switch key {
        case "from", "to", "cc", "bcc":
            // The field may only repeat addresses from the request, because any other address would not get the message.
            let known = Set((key == "from" ? [from?.address].compactMap(\.self) : recipients).map(\.comparisonKey))
            guard try Mailbox.parseList(value, name).allSatisfy({ known.contains($0.address.comparisonKey) }) else {
                throw conflict
            }
            return nil
        case "subject":
            guard subject == nil || subject.map(EncodedWordDecoder.decoded) == EncodedWordDecoder.decoded(value) else {
                throw conflict
            }
            subject = subject ?? value
            return nil
        case "reply-to":
            let known = Set(replyTo.map(\.address.comparisonKey))
            replyTo += try Mailbox.parseList(value, name).filter { !known.contains($0.address.comparisonKey) }
            return nil
        case "sender":
            _ = try Mailbox.parseSingle(value, name)
            return value
        // A malformed date is dropped, and the submission pipeline adds a valid one.
        case "date": return DateText.time(rfc5322: value) == nil ? nil : value
        case "message-id": return try messageID(value, name)
        case _ where MailRequest.reservedHeaderNames.contains(key): throw conflict
        default: return value
        }
    }

    /// Adds missing angle brackets and a missing domain (RFC 5322 §3.6.4).
    private func messageID(_ value: String, _ field: String) throws(RequestError) -> String {
        let text = value.trimmingBlanks
        let id = text.removing(prefix: "<")?.removing(suffix: ">") ?? text
        guard !id.isEmpty, id.utf8.allSatisfy({ $0 > 0x20 && $0 != 0x3c && $0 != 0x3e }) else {
            throw RequestError(.malformed, field, "expected an ID such as <42@example.com>, got \"\(value)\"")
        }
        return id.contains(bytes: "@") ? "<\(id)>" : "<\(id)@\(from?.address.withASCIIDomain.domainKey ?? "")>"
    }
}
