internal import Primitives

/// Postmark's API: `POST /email` and `/email/batch`.
struct PostmarkAPI: MailAPI {
    private static let maximumBatch = 500

    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        var call = try readMessages(request)
        // Postmark's test token, which gets this far if the operator has added it as a key.
        call.isTest = request.header("X-Postmark-Server-Token") == "POSTMARK_API_TEST"
        return call
    }

    private func readMessages(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        let path = request.path.lowercased()
        if path.contains("withtemplate") {
            throw RequestError(
                .unknownTemplate, "TemplateId", "baton does not store templates: send TextBody and HtmlBody")
        }
        let node = try JSONReader.read(request.body)
        guard path.contains("batch") else {
            var mail = try message(try ObjectReader(node))
            try mail.check()
            return MailCall(mail)
        }
        guard case .list(let items) = node, (1...PostmarkAPI.maximumBatch).contains(items.count) else {
            throw RequestError(.malformed, "expected a list of 1 to \(PostmarkAPI.maximumBatch) messages")
        }
        let objects = try ObjectReader.objects(items, at: "")
        var call = MailCall(objects.map { object in attempt { () throws(RequestError) in try message(object) } })
        call.isWhole = false
        return call
    }

    private func message(_ fields: ObjectReader) throws(RequestError) -> MailRequest {
        var fields = fields
        var mail = MailRequest()
        mail.from = try Mailbox.one(try fields.text("From"), "From")
        mail.to = try Mailbox.list(try fields.texts("To"), "To")
        mail.cc = try Mailbox.list(try fields.texts("Cc"), "Cc")
        mail.bcc = try Mailbox.list(try fields.texts("Bcc"), "Bcc")
        mail.replyTo = try Mailbox.list(try fields.texts("ReplyTo"), "ReplyTo")
        mail.subject = try fields.text("Subject")
        mail.text = try fields.text("TextBody")
        mail.html = try fields.text("HtmlBody")
        mail.headers = try fields.namedValues("Headers", name: "Name", value: "Value")
        for var file in try fields.objects("Attachments") {
            guard let content = try file.source("Content") else {
                throw RequestError(.malformed, file.path("Content"), "is missing: expected base64")
            }
            var attachment = MailRequest.Attachment(
                name: try file.text("Name") ?? "", type: try file.text("ContentType") ?? "application/octet-stream",
                file: BodyFile(text: content, isBase64: true))
            if let id = try file.text("ContentID"), !id.isEmpty {
                attachment.contentID = id.removing(prefix: "cid:") ?? id
                attachment.isInline = id.hasPrefix(bytes: "cid:")
            }
            file.ignore("ContentLength")
            try file.end()
            mail.attachments.append(attachment)
        }
        if let tag = try fields.text("Tag"), !tag.isEmpty {
            mail.labels.append(MailRequest.Label(name: "tag", value: tag))
        }
        mail.labels += try fields.pairs("Metadata").map { MailRequest.Label(name: $0.name, value: $0.value) }
        fields.ignore("TrackOpens", "TrackLinks", "MessageStream", "InlineCss")
        for name in ["TemplateId", "TemplateAlias", "TemplateModel"] {
            try fields.refuse(name, "baton does not store templates: send TextBody and HtmlBody")
        }
        try fields.end()
        return mail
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
        let answers = results.map { result in
            switch result {
            case .success(let mail):
                Outcome(to: mail.to, submittedAt: request.time.rfc3339, messageID: mail.id, errorCode: 0, message: "OK")
            case .failure(let error): Outcome(errorCode: PostmarkAPI.code(error).code, message: error.sentence)
            }
        }
        return request.path.contains("batch")
            ? MailAPIAnswer(status: 200, answers) : MailAPIAnswer(status: 200, answers[0])
    }

    private static func code(_ error: RequestError) -> (status: Int, code: Int) {
        switch error.kind {
        case .malformed, .refusedContent, .tooLarge, .otherContent: (422, 300)
        case .missingKey, .wrongKey, .wrongSignature: (401, 10)
        case .foreignSender: (422, 400)
        case .suppressedRecipient: (422, 406)
        case .unknownTemplate: (422, 1101)
        case .tooFast: (429, 429)
        case .notNow: (503, 100)
        case .notFound: (404, 300)
        case .wrongMethod: (405, 300)
        }
    }

    func answer(_ error: RequestError) -> MailAPIAnswer {
        let (status, code) = PostmarkAPI.code(error)
        return MailAPIAnswer(status: status, Outcome(errorCode: code, message: error.sentence))
    }
}
