internal import Primitives
internal import SMTP

/// Postmark's public test token, with which messages are validated and never sent.
package let postmarkTestToken = "POSTMARK_API_TEST"

/// Postmark's API: `POST /email` and `/email/batch`.
struct PostmarkAPI: MailAPI {
    /// Postmark's unsubscribe placeholder without its braces, whose number and spacing vary.
    static let unsubscribePlaceholder = "pm:unsubscribe"
    private static let maximumBatchSize = 500

    /// Baton does not know the types of streams, so it goes by the name.
    static func isBroadcast(stream: String) -> Bool { stream.lowercased().contains(bytes: "broadcast") }

    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        var node = try JSONReader.read(request.body)
        guard isBatch(request) else {
            let mail = try message(ObjectReader(node, ignoresCase: true), of: request)
            return try MailCall(mail, maximumMessageSize: request.maximumMessageSize)
        }
        if usesTemplate(request) {
            var fields = try ObjectReader(node, ignoresCase: true)
            node = fields.value("Messages") ?? .null
            try fields.rejectUnreadFields()
        }
        guard case .list(let items) = node, (1...PostmarkAPI.maximumBatchSize).contains(items.count) else {
            throw RequestError(.malformed, "expected a list of 1 to \(PostmarkAPI.maximumBatchSize) messages")
        }
        var call = MailCall(isAllOrNothing: false, maximumMessageSize: request.maximumMessageSize)
        for item in items {
            try call.add { () throws(RequestError) in try message(ObjectReader(item, ignoresCase: true), of: request)
            }
        }
        return call
    }

    private func isBatch(_ request: MailAPIRequest) -> Bool { request.path.lowercased().contains("batch") }

    private func usesTemplate(_ request: MailAPIRequest) -> Bool { request.path.lowercased().contains("withtemplate") }

    private func message(_ fields: ObjectReader, of request: MailAPIRequest) throws(RequestError) -> MailRequest {
        let isTest = request.header("X-Postmark-Server-Token") == postmarkTestToken
        var fields = fields
        var mail = MailRequest()
        (mail.isTest, mail.needsUnsuppressedRecipient) = (isTest, true)
        mail.unsubscribePlaceholders = [PostmarkAPI.unsubscribePlaceholder]
        mail.from = try fields.mailbox("From")
        // The test token has no list of permitted senders, so only check that the sender's domain has a dot.
        if isTest, let from = mail.from?.address, !from.domain.contains(0x2e) {
            throw .invalidAddress(from.description, "From")
        }
        try readRecipients(&fields, into: &mail)
        mail.replyTo = try fields.mailboxes("ReplyTo")
        mail.subject = try fields.text("Subject")
        mail.text = try fields.messageBody("TextBody")
        mail.html = try fields.messageBody("HtmlBody")
        mail.headers = try fields.namedValues("Headers", name: "Name", value: "Value")
        for var file in try fields.objects("Attachments") {
            let (id, disposition) = try (file.text("ContentID"), file.text("Disposition")?.lowercased())
            mail.attachments.append(
                try Attachment(
                    file.base64File("Content"), name: file.text("Name"),
                    type: file.text("ContentType") ?? MediaTypes.unknown,
                    isInline: disposition.map { $0 == "inline" } ?? (id?.hasPrefix(bytes: "cid:") == true),
                    contentID: id?.removing(prefix: "cid:") ?? id))
            file.ignore("ContentLength")
            try file.rejectUnreadFields()
        }
        if let tag = try fields.text("Tag") { mail.addTags([tag]) }
        mail.labels += try fields.pairs("Metadata")
        mail.tracking.tracksOpens = try fields.trackingFlag("TrackOpens")
        if let links = try fields.value("TrackLinks")?.scalarText("TrackLinks") {
            mail.tracking.applyPostmarkTrackLinks(links)
        }
        mail.tracking.postmarkMessageStream = try fields.value("MessageStream")?.scalarText("MessageStream")
        fields.ignore("InlineCss")
        mail.template.library = request.templates
        for name in ["TemplateAlias", "TemplateId"] {
            mail.template.setName(try fields.value(name)?.scalarText(name), name)
        }
        mail.template.addData(fields.value("TemplateModel"), "TemplateModel")
        try mail.template.rejectUnusedData(without: "TemplateId or TemplateAlias")
        if usesTemplate(request), mail.template.reference == nil {
            throw RequestError(.unknownTemplate, "TemplateId", "is missing: expected TemplateId or TemplateAlias")
        }
        try fields.rejectUnreadFields()
        return mail
    }

    private func readRecipients(_ fields: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) {
        do throws(RequestError) {
            (mail.to, mail.cc, mail.bcc) = try (fields.mailboxes("To"), fields.mailboxes("Cc"), fields.mailboxes("Bcc"))
        } catch var error {
            // The Anymail library takes Postmark's 'invalid address' wording to mean that the other recipients succeeded, but Baton
            // rejects the whole message. So if there are other recipients, clear `addresses` to avoid that wording.
            let all = try fields.texts("To") + fields.texts("Cc") + fields.texts("Bcc")
            if all.map(\.trimmingBlanks) != error.addresses { error.addresses = nil }
            throw error
        }
    }

    private struct Outcome: Encodable {
        var to: String?
        var submittedAt: String?
        var messageID: String?
        var errorCode: Int
        var message: String

        enum CodingKeys: String, CodingKey {
            case to = "To"
            case submittedAt = "SubmittedAt"
            case messageID = "MessageID"
            case errorCode = "ErrorCode"
            case message = "Message"
        }
    }

    func answer(_ results: [Result<AcceptedMail, RequestError>], to call: MailCall, _ request: MailAPIRequest)
        -> MailAPIAnswer
    {
        let answers = results.enumerated().map { index, result in
            switch result {
            case .success(let mail):
                Outcome(
                    to: mail.to.isEmpty ? nil : mail.to, submittedAt: request.receivedAt.rfc3339,
                    messageID: mail.uuid(at: index, of: request), errorCode: 0,
                    message: mail.suppressed.map {
                        "Message OK, but will not deliver to these \(PostmarkAPI.inactiveRecipientsMessage($0))"
                    }
                        ?? (mail.id == "test" ? "Test job accepted" : "OK"))
            case .failure(let error):
                Outcome(errorCode: PostmarkAPI.code(error).code, message: PostmarkAPI.errorMessage(error))
            }
        }
        return isBatch(request) ? MailAPIAnswer(status: 200, answers) : MailAPIAnswer(status: 200, answers[0])
    }

    /// Postmark's text for suppressed recipients. Clients parse the addresses between the colon and the next sentence.
    private static func inactiveRecipientsMessage(_ addresses: [String]) -> String {
        "inactive addresses: \(addresses.joined(separator: ", ").lowercased()). Inactive recipients are ones that have "
            + "generated a hard bounce, a spam complaint, or a manual suppression."
    }

    /// The error message. It uses Postmark's wording for the errors that clients recognise by their text.
    private static func errorMessage(_ error: RequestError) -> String {
        switch (error.kind, error.addresses) {
        case (.suppressedRecipient, let addresses?):
            "You tried to send to recipient(s) that have been marked as inactive. Found \(inactiveRecipientsMessage(addresses))"
        case (.malformed, let addresses?):
            "Invalid '\(error.field ?? "")' address: '\(addresses.joined(separator: ", "))'."
        case (.missingKey, _), (.wrongKey, _): "Request does not contain a valid Server token: \(error.text)"
        default: error.textWithField
        }
    }

    private static func code(_ error: RequestError) -> (status: Int, code: Int) {
        switch error.kind {
        case .malformed, .refusedContent, .tooLarge, .otherContent, .alreadyExists: (422, 300)
        case .missingKey, .wrongKey, .wrongSignature: (401, 10)
        case .foreignSender: (422, 400)
        // Code 406 needs the list of addresses; without it, clients would take the response for a success.
        case .suppressedRecipient: (422, error.addresses == nil ? 300 : 406)
        case .unknownTemplate: (422, 1101)
        case .tooFast: (429, 429)
        case .notNow: (503, 100)
        case .notFound: (404, 300)
        case .wrongMethod: (405, 300)
        }
    }

    func answer(_ error: RequestError) -> MailAPIAnswer {
        let (status, code) = PostmarkAPI.code(error)
        return MailAPIAnswer(status: status, Outcome(errorCode: code, message: PostmarkAPI.errorMessage(error)))
    }
}
