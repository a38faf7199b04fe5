internal import Primitives

/// Mailgun's v3 API: `POST /v3/DOMAIN/messages` and `…/messages.mime`.
struct MailgunAPI: MailAPI {
    private static let maximumRecipients = 1000

    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        var form = FormReader(try FormField.read(request.body, contentType: request.header("Content-Type") ?? ""))
        var mail = MailRequest()
        mail.from = try Mailbox.one(try form.text("from"), "from")
        mail.to = try Mailbox.list(try form.texts("to"), "to")
        mail.cc = try Mailbox.list(try form.texts("cc"), "cc")
        mail.bcc = try Mailbox.list(try form.texts("bcc"), "bcc")
        if request.path.hasSuffix(".mime") {
            guard let message = form.all("message").last else {
                throw RequestError(.malformed, "message", "is missing")
            }
            mail.raw = BodyFile(text: message.value, isBase64: false)
        } else {
            mail.subject = try form.text("subject")
            mail.text = try form.text("text")
            mail.html = try form.text("html")
            mail.amp = try form.text("amp-html")
            readFiles(&form, into: &mail)
        }
        for (name, value) in try form.pairs(prefix: "h:") {
            if name.lowercased() == "reply-to" {
                mail.replyTo = try Mailbox.list(value, "h:Reply-To")
            } else {
                mail.headers.append((name, value))
            }
        }
        try readOptions(&form, into: &mail)
        let isTest = try readTestMode(&form, mail)
        let variables = try form.text("recipient-variables")
        if form.all({ $0 == "template" || $0.hasPrefix("t:") }).contains(where: { !$0.value.range.isEmpty }) {
            throw RequestError(.unknownTemplate, "template", "baton does not store templates: send text and html")
        }
        try form.end()
        var call = MailCall(try personalized(mail, variables))
        call.isTest = isTest
        return call
    }

    /// Named `attachment`, `attachment[0]`, or `inline`; an inline file is referred to by its name.
    private func readFiles(_ form: inout FormReader, into mail: inout MailRequest) {
        for isInline in [false, true] {
            let name = isInline ? "inline" : "attachment"
            for field in form.all({ $0 == name || $0.hasPrefix("\(name)[") }) {
                let fileName = field.fileName ?? ""
                mail.attachments.append(
                    MailRequest.Attachment(
                        name: fileName, declaredType: field.type, isInline: isInline,
                        contentID: isInline ? fileName : nil, file: BodyFile(text: field.value, isBase64: false)))
            }
        }
    }

    private func readOptions(_ form: inout FormReader, into mail: inout MailRequest) throws(RequestError) {
        mail.labels = try form.texts { $0 == "o:tag" || $0.hasPrefix("o:tag[") }.map {
            MailRequest.Label(name: "tag", value: $0)
        }
        mail.labels += try form.pairs(prefix: "v:").map { MailRequest.Label(name: $0.name, value: $0.value) }
        if let text = try form.text("o:deliverytime") {
            guard let time = DateText.time(rfc5322: text) else {
                throw RequestError(
                    .malformed, "o:deliverytime",
                    "expected a date such as Fri, 25 Dec 2026 08:00:00 +0000, got \"\(text)\"")
            }
            mail.sendAt = time
        }
        mail.requiresTLS = isYes(try form.text("o:require-tls"))
        // Tracking, pools and signatures: nothing that recipients notice.
        let harmless = [
            "o:dkim", "o:tracking", "o:sending-ip", "o:skip-verification", "o:deliver-within", "o:archive-to",
        ]
        _ = form.all { name in harmless.contains { name.hasPrefix($0) } }
    }

    /// Mailgun's test mode is set by an option or by a header field. An unclear value must not send the message.
    private func readTestMode(_ form: inout FormReader, _ mail: MailRequest) throws(RequestError) -> Bool {
        let field = "X-Mailgun-Drop-Message"
        var flags = try form.texts("o:testmode").map { (name: "o:testmode", value: $0) }
        flags += mail.headers.filter { $0.name.lowercased() == field.lowercased() }
        if let raw = mail.raw { flags += try RawHeader(raw).values(field).map { (name: field, value: $0) } }
        var isTest = false
        for (name, value) in flags where !TestFlag.isOff(value) && !value.isEmpty {
            guard isYes(value.trimmingBlanks) else {
                throw RequestError(.malformed, name, "expected yes or no, got \"\(value)\"")
            }
            isTest = true
        }
        return isTest
    }

    private func isYes(_ text: String?) -> Bool { ["yes", "true", "1"].contains(text?.lowercased() ?? "") }

    /// With variables everybody gets a message of his own: without, each would see all other addresses.
    private func personalized(_ mail: MailRequest, _ variables: String?) throws(RequestError) -> [Result<
        MailRequest, RequestError
    >] {
        for text in [mail.subject, mail.text, mail.html] + mail.headers.map(\.value)
        where text?.contains(bytes: "unsubscribe_url%") == true {
            throw RequestError(
                .malformed, "text", "baton does not generate unsubscribe links: replace the variable with your own link"
            )
        }
        guard let variables, !variables.isEmpty else {
            var mail = mail
            try mail.check()
            return [.success(mail)]
        }
        if mail.raw != nil {
            throw RequestError(
                .malformed, "recipient-variables",
                "baton does not substitute variables in a MIME message: use /messages")
        }
        try mail.checkTexts(copies: mail.to.count)
        guard mail.to.count <= MailgunAPI.maximumRecipients else {
            throw RequestError(.malformed, "to", "expected at most \(MailgunAPI.maximumRecipients) recipients")
        }
        let node: JSONNode
        do throws(RequestError) { node = try JSONReader.read(RequestBody(Array(variables.utf8))) } catch {
            throw RequestError(.malformed, "recipient-variables", error.text)
        }
        var all = try ObjectReader(node, at: "recipient-variables")
        var messages: [Result<MailRequest, RequestError>] = []
        for recipient in mail.to {
            var own = mail
            own.to = [recipient]
            let address = recipient.address.description
            var pairs = try all.pairs(address).map { (name: "%recipient.\($0.name)%", value: $0.value) }
            pairs += [
                ("%recipient%", recipient.text), ("%recipient_email%", address), ("%recipient_name%", recipient.name),
            ]
            let fields = MergeFields(pairs)
            try fields.fill(&own) { text, _ throws(RequestError) in fields.replacing(text) }
            own.headers = own.headers.map { ($0.name, fields.replacing($0.value) ?? "") }
            for text in [own.subject, own.text, own.html] + own.headers.map(\.value)
            where text?.contains(bytes: "%recipient.") == true {
                throw RequestError(
                    .malformed, "recipient-variables", "a %recipient.…% variable has no value for \(address)")
            }
            try own.check()
            messages.append(.success(own))
        }
        return messages
    }

    private struct Taken: Encodable {
        var id: String
        var message: String
    }

    private struct Failure: Encodable { var message: String }

    func answer(_ results: [Result<AcceptedMail, RequestError>], to call: MailCall, _ request: MailAPIRequest)
        -> MailAPIAnswer
    {
        let first = results.lazy.compactMap { try? $0.get() }.first
        return MailAPIAnswer(status: 200, Taken(id: first?.messageID ?? "", message: "Queued. Thank you."))
    }

    func answer(_ error: RequestError) -> MailAPIAnswer {
        MailAPIAnswer(status: error.status, Failure(message: error.sentence))
    }
}
