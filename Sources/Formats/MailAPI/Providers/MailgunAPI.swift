internal import Primitives

/// Mailgun's v3 API: `POST /v3/DOMAIN/messages` and `…/messages.mime`.
struct MailgunAPI: MailAPI {
    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        var form = try FormReader(request)
        var mail = MailRequest()
        mail.unsubscribePlaceholders = MailgunOptions.unsubscribePlaceholders
        mail.from = try Mailbox.parseSingle(form.text("from"), "from")
        mail.to = try Mailbox.parseList(form.texts("to"), "to")
        mail.cc = try Mailbox.parseList(form.texts("cc"), "cc")
        mail.bcc = try Mailbox.parseList(form.texts("bcc"), "bcc")
        if request.path.split(bytes: "/").last == "messages.mime" {
            guard let message = try form.readSingleField("message") else {
                throw RequestError(.malformed, "message", "is missing")
            }
            try mail.setRaw(MessagePart(EncodedContent(text: message.value), "message"))
            // The `subject` field is ignored, because a MIME message has its own.
            _ = form.readFields("subject")
            // A MIME message without recipient variables gets no substitution. Register this placeholder so that it is rejected
            // instead of being sent literally.
            mail.unsubscribePlaceholders.append("%recipient.unsubscribe_url%")
        } else {
            try readContent(&form, into: &mail)
        }
        mail.headers = try form.pairs(prefix: "h:")
        dropUnsubscribePlaceholders(from: &mail.headers)
        for (name, option) in MailgunOptions.byField {
            for value in try form.texts(name) { try MailgunOptions.apply(option, value, field: name, to: &mail) }
        }
        let variables = try form.pairs(prefix: "v:")
        mail.labels += variables
        if !variables.isEmpty { mail.template.storesDataAsLabels = true }
        mail.template.library = request.templates
        mail.template.setName(try form.text("template"), "template")
        mail.template.version = try form.text("t:version")
        mail.template.addData(.object(variables.map { ($0.name, .text(BodyText(Array($0.value.utf8)))) }), "v:")
        if mail.template.reference != nil, let data = try form.readSingleField("t:variables"), !data.value.isEmpty {
            mail.template.addData(try JSONNode(document: data.value, data.name), data.name)
        }
        // Ignore the other `t:` options (`t:text` asks for text derived from the HTML), and `sender`, which Mailgun ignores too.
        _ = form.readFields { $0.hasPrefix("t:") || $0 == "sender" }
        if let variables = try form.readSingleField("recipient-variables"), !variables.value.isEmpty {
            try mail.personalize(
                by: .mailgun(JSONNode(document: variables.value, variables.name), field: variables.name))
        }
        mail.warnings += try warningsForUnknownFields(form.unreadFields)
        mail.personalization = try mail.obeyControlHeaders()
        if mail.personalization == nil, mail.raw == nil {
            // The built-in variables are defined only if there is one recipient for them to describe.
            let field = "recipient-variables"
            try mail.substitute(
                mail.to.count == 1 ? Variables(builtInFor: mail.to[0], field) : Variables(.mailgun, field))
        }
        return try MailCall(mail, maximumMessageSize: request.maximumMessageSize)
    }

    private func readContent(_ form: inout FormReader, into mail: inout MailRequest) throws(RequestError) {
        mail.subject = try form.text("subject")
        mail.text = try form.messageBody("text")
        mail.html = try form.messageBody("html")
        mail.amp = try form.messageBody("amp-html")
        for isInline in [false, true] {
            // A browser sends an empty field without a name when no file was chosen.
            for field in form.readFields(isInline ? "inline" : "attachment")
            where !field.value.isEmpty || field.fileName?.isEmpty == false {
                mail.attachments.append(
                    try Attachment(
                        MessagePart(EncodedContent(text: field.value), field.name), name: field.fileName,
                        type: field.mediaType?.isEmpty == true ? nil : field.mediaType, isInline: isInline,
                        contentID: isInline ? field.fileName : nil))
            }
        }
    }

    /// Mailgun ignores unknown fields, so applications in production send some. Returns a warning for the first few.
    private func warningsForUnknownFields(_ fields: [FormField]) throws(RequestError) -> [String] {
        for field in fields {
            let value = String(decoding: EncodedContent(text: field.value).prefix(1000), as: UTF8.self)
            let name = String(field.name.prefix(200))
            if TestFlag.resemblesFlagName(name), !TestFlag.isOff(value) {
                throw RequestError(.malformed, field.name, "is not a known field; for a test, use o:testmode")
            }
            if resemblesRecipientField(name, value) {
                throw RequestError(
                    .malformed, field.name,
                    "is not a known field; recipients belong in to, cc, bcc and recipient-variables")
            }
        }
        return fields.prefix(5).map { "the unknown field \($0.name.prefix(60)) was ignored" }
    }

    /// Whether ignoring the field would leave someone out, or show the recipients of a batch to each other.
    private func resemblesRecipientField(_ name: String, _ value: String) -> Bool {
        let words = name.lowercased().split { !$0.isLetter }
        let letters = words.joined()
        if letters.contains("reci"), letters.contains("var") { return true }
        guard value.contains("@"), !letters.contains("reply") else { return false }
        return words.contains { ["to", "tos", "cc", "ccs", "rcpt"].contains($0) }
            || ["recip", "bcc"].contains(where: letters.contains)
            || ["cc", "toaddr", "toemail", "tolist"].contains { letters.hasPrefix($0) }
    }

    /// Removes Mailgun's placeholders from a `List-Unsubscribe` field that also has the application's own link, as
    /// Ghost sends it. A field with only placeholders is left for tracking to fill in or reject.
    private func dropUnsubscribePlaceholders(from headers: inout [NamedValue]) {
        for index in headers.indices where headers[index].name.lowercased() == "list-unsubscribe" {
            let items = headers[index].value.split(bytes: ",")
            let own = items.filter { !MailgunOptions.unsubscribePlaceholders.contains(where: $0.contains(bytes:)) }
            if !own.isEmpty { headers[index].value = own.joined(separator: ",").trimmingBlanks }
        }
    }

    private struct Accepted: Encodable {
        var id: String
        var message: String
    }

    private struct Failure: Encodable { var message: String }

    func answer(_ results: [Result<AcceptedMail, RequestError>], to call: MailCall, _ request: MailAPIRequest)
        -> MailAPIAnswer
    {
        let first = results.lazy.compactMap { try? $0.get() }.first
        return MailAPIAnswer(status: 200, Accepted(id: first?.messageID ?? "", message: "Queued. Thank you."))
    }

    func answer(_ error: RequestError) -> MailAPIAnswer {
        MailAPIAnswer(status: error.status, Failure(message: error.textWithField))
    }
}
