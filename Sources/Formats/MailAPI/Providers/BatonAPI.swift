internal import Primitives
internal import SMTP

/// Baton's own API (`/api/v1/openapi.json` describes it).
struct BatonAPI: MailAPI {
    static let maximumBatchSize = 500

    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        let node = try JSONReader.read(request.body)
        guard request.path.hasSuffix("/batch") else {
            return try MailCall(
                message(ObjectReader(node), of: request), maximumMessageSize: request.maximumMessageSize)
        }
        var fields = try ObjectReader(node)
        let entries = try fields.objects("messages")
        let isTest = try fields.boolean("test") ?? false
        try fields.rejectUnreadFields()
        guard (1...BatonAPI.maximumBatchSize).contains(entries.count) else {
            throw RequestError(
                .malformed, "messages", "expected 1 to \(BatonAPI.maximumBatchSize) messages, got \(entries.count)")
        }
        var call = MailCall(isAllOrNothing: false, maximumMessageSize: request.maximumMessageSize)
        for entry in entries {
            try call.add { () throws(RequestError) in try message(entry, of: request, isTest: isTest) }
        }
        return call
    }

    private func message(_ fields: ObjectReader, of request: MailAPIRequest, isTest: Bool = false) throws(RequestError)
        -> MailRequest
    {
        var fields = fields
        var mail = MailRequest()
        mail.needsUnsuppressedRecipient = true
        mail.from = try fields.mailbox("from")
        (mail.to, mail.cc, mail.bcc) = try (fields.mailboxes("to"), fields.mailboxes("cc"), fields.mailboxes("bcc"))
        mail.replyTo = try fields.mailboxes("replyTo")
        mail.envelopeSender = try fields.mailbox("bouncesTo")?.address
        mail.subject = try fields.text("subject")
        mail.text = try fields.messageBody("text")
        mail.html = try fields.messageBody("html")
        mail.template.library = request.templates
        mail.template.setName(try fields.text("template"), fields.path("template"))
        if let version = fields.value("templateVersion") {
            let field = fields.path("templateVersion")
            guard let text = try version.scalarText(field) else {
                throw RequestError(.malformed, field, "expected the number or tag of a version")
            }
            mail.template.version = text
        }
        mail.template.addData(fields.value("data"), fields.path("data"))
        try mail.template.rejectUnusedData(without: "template")
        mail.headers = try fields.pairs("headers")
        mail.labels = try fields.pairs("labels")
        mail.addTags(try fields.texts("tags"))
        (mail.tracking.tracksOpens, mail.tracking.clickScope) = try (
            fields.boolean("trackOpens"), fields.boolean("trackClicks").map { $0 ? .html : .none }
        )
        if let list = try fields.text("list") {
            try mail.tracking.setList(list, fields.path("list"))
            mail.unsubscribePlaceholders = [TrackingOptions.unsubscribePlaceholder]
        }
        if try fields.boolean("bypassUnsubscribes") == true {
            mail.suppressionBypass = .init(complaints: true, unsubscribes: true)
        }
        mail.requiresTLS = try fields.boolean("requireTls") ?? false
        if fields.value("raw") != nil { try mail.setRaw(fields.base64File("raw")) }
        for var file in try fields.objects("attachments") {
            let id = try file.text("contentId")
            mail.attachments.append(
                try Attachment(
                    file.base64File("content"), name: file.text("name"), type: file.text("type") ?? MediaTypes.unknown,
                    isInline: id != nil, contentID: id))
            try file.rejectUnreadFields()
        }
        let hasContent = mail.subject?.isEmpty == false || !mail.textParts.isEmpty || !mail.attachments.isEmpty
        guard mail.raw == nil || !hasContent else {
            throw RequestError(
                .malformed, fields.path("raw"), "is the whole message: omit subject, text, html and attachments")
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
        mail.isTest = try fields.boolean("test") == true || isTest
        try fields.rejectUnreadFields()
        return mail
    }

    private struct Failure: Encodable {
        var error: String
        var field: String?
    }

    private struct Outcome: Encodable {
        var id: String?
        var messageId: String?
        var suppressed: [String]?
        var error: String?
        var field: String?
    }

    private struct Batch: Encodable { var messages: [Outcome] }

    func answer(_ results: [Result<AcceptedMail, RequestError>], to call: MailCall, _ request: MailAPIRequest)
        -> MailAPIAnswer
    {
        let entries = results.map { result in
            switch result {
            case .success(let mail): Outcome(id: mail.id, messageId: mail.messageID, suppressed: mail.suppressed)
            case .failure(let error): Outcome(error: error.text, field: error.field)
            }
        }
        let accepted = call.isTest ? 200 : 202
        guard request.path.hasSuffix("/batch") else { return MailAPIAnswer(status: accepted, entries[0]) }
        // Status 207 tells a client that checks only the status that some messages were rejected (RFC 4918 §11.1).
        return MailAPIAnswer(status: entries.contains { $0.id == nil } ? 207 : accepted, Batch(messages: entries))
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
