internal import Primitives

/// Baton's own API (`/api/v1/openapi.json` describes it).
struct BatonAPI: MailAPI {
    static let maximumBatch = 500

    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        let node = try JSONReader.read(request.body)
        guard request.path.hasSuffix("/batch") else {
            let (mail, isTest) = try message(try ObjectReader(node))
            var checked = mail
            try checked.check()
            var call = MailCall(checked)
            call.isTest = isTest
            return call
        }
        var fields = try ObjectReader(node)
        let entries = try fields.objects("messages")
        let isTest = try fields.boolean("test") ?? false
        try fields.end()
        guard (1...BatonAPI.maximumBatch).contains(entries.count) else {
            throw RequestError(
                .malformed, "messages", "expected 1 to \(BatonAPI.maximumBatch) messages, got \(entries.count)")
        }
        var call = MailCall([])
        for (index, entry) in entries.enumerated() {
            let result = attempt { () throws(RequestError) in
                let (mail, isTest) = try message(entry)
                if isTest { call.testEntries.insert(index) }
                return mail
            }
            call.messages.append(result)
        }
        call.isWhole = false
        call.isTest = isTest || call.testEntries.count == entries.count
        return call
    }

    private func message(_ fields: ObjectReader) throws(RequestError) -> (mail: MailRequest, isTest: Bool) {
        var fields = fields
        var mail = MailRequest()
        mail.from = try Mailbox.one(try fields.text("from"), fields.path("from"))
        mail.to = try Mailbox.list(try fields.texts("to"), fields.path("to"))
        mail.cc = try Mailbox.list(try fields.texts("cc"), fields.path("cc"))
        mail.bcc = try Mailbox.list(try fields.texts("bcc"), fields.path("bcc"))
        mail.replyTo = try Mailbox.list(try fields.texts("replyTo"), fields.path("replyTo"))
        mail.envelopeSender = try Mailbox.one(try fields.text("bouncesTo"), fields.path("bouncesTo"))?.address
        mail.subject = try fields.text("subject")
        mail.text = try fields.text("text")
        mail.html = try fields.text("html")
        mail.headers = try fields.pairs("headers")
        mail.labels = try fields.pairs("labels").map { MailRequest.Label(name: $0.name, value: $0.value) }
        mail.requiresTLS = try fields.boolean("requireTls") ?? false
        if let raw = try fields.source("raw") { mail.raw = BodyFile(text: raw, isBase64: true) }
        for var file in try fields.objects("attachments") {
            guard let content = try file.source("content") else {
                throw RequestError(.malformed, file.path("content"), "is missing: expected base64")
            }
            var attachment = MailRequest.Attachment(
                name: try file.text("name") ?? "", type: try file.text("type") ?? "application/octet-stream",
                file: BodyFile(text: content, isBase64: true))
            attachment.contentID = try file.text("contentId")
            attachment.isInline = attachment.contentID != nil
            try file.end()
            mail.attachments.append(attachment)
        }
        if let text = try fields.text("sendAt") {
            guard let time = WallTime(rfc3339: text) else {
                throw RequestError(
                    .malformed, fields.path("sendAt"), "expected a time such as 2026-12-24T08:00:00Z, got \"\(text)\"")
            }
            mail.sendAt = time
        }
        if let text = try fields.text("priority") {
            guard let priority = ["low": Int8(-4), "normal": 0, "high": 4][text] else {
                throw RequestError(.malformed, fields.path("priority"), "expected low, normal or high, got \"\(text)\"")
            }
            mail.priority = priority
        }
        let isTest = try fields.boolean("test") ?? false
        try fields.end()
        return (mail, isTest)
    }

    private struct Failure: Encodable {
        var error: String
        var field: String?
    }

    private struct Taken: Encodable {
        var id: String?
        var messageId: String?
        var error: String?
        var field: String?
    }

    private struct Batch: Encodable { var messages: [Taken] }

    func answer(_ results: [Result<AcceptedMail, RequestError>], to call: MailCall, _ request: MailAPIRequest)
        -> MailAPIAnswer
    {
        let taken = results.map { result in
            switch result {
            case .success(let mail): Taken(id: mail.id, messageId: mail.messageID)
            case .failure(let error): Taken(error: error.text, field: error.field)
            }
        }
        let accepted = call.isTest ? 200 : 202
        guard request.path.hasSuffix("/batch") else { return MailAPIAnswer(status: accepted, taken[0]) }
        // Whoever looks at the status alone must not miss that some were refused (RFC 4918 §11.1).
        return MailAPIAnswer(status: taken.contains { $0.id == nil } ? 207 : accepted, Batch(messages: taken))
    }

    func answer(_ error: RequestError) -> MailAPIAnswer {
        let status =
            switch error.kind {
            case .refusedContent, .suppressedRecipient, .unknownTemplate: 422
            default: error.status
            }
        return MailAPIAnswer(status: status, Failure(error: error.text, field: error.field))
    }
}
