internal import Primitives

/// Resend's API: `POST /emails` and `/emails/batch`.
struct ResendAPI: MailAPI {
    private static let maximumBatch = 100

    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        let node = try JSONReader.read(request.body)
        guard request.path.hasSuffix("batch") else {
            var mail = try message(try ObjectReader(node))
            try mail.check()
            return MailCall(mail)
        }
        guard case .list(let items) = node, (1...ResendAPI.maximumBatch).contains(items.count) else {
            throw RequestError(.malformed, "expected a list of 1 to \(ResendAPI.maximumBatch) emails")
        }
        let isWhole = request.header("x-batch-validation")?.lowercased() != "permissive"
        var messages: [Result<MailRequest, RequestError>] = []
        for object in try ObjectReader.objects(items, at: "") {
            let read = attempt { () throws(RequestError) in try message(object) }
            if isWhole, case .failure(let error) = read { throw error }
            messages.append(read)
        }
        var call = MailCall(messages)
        call.isWhole = isWhole
        return call
    }

    private func message(_ fields: ObjectReader) throws(RequestError) -> MailRequest {
        var fields = fields
        var mail = MailRequest()
        mail.from = try Mailbox.one(try fields.text("from"), fields.path("from"))
        mail.to = try Mailbox.list(try fields.texts("to"), fields.path("to"))
        mail.cc = try Mailbox.list(try fields.texts("cc"), fields.path("cc"))
        mail.bcc = try Mailbox.list(try fields.texts("bcc"), fields.path("bcc"))
        mail.replyTo = try Mailbox.list(try fields.texts("reply_to"), fields.path("reply_to"))
        mail.subject = try fields.text("subject")
        mail.text = try fields.text("text")
        mail.html = try fields.text("html")
        mail.headers = try fields.pairs("headers")
        for var file in try fields.objects("attachments") {
            try file.refuse("path", "baton does not fetch URLs: send the content in the request")
            let name = try file.text("filename") ?? ""
            var attachment = MailRequest.Attachment(
                name: name, declaredType: try file.text("content_type"),
                file: try ResendAPI.content(&file))
            attachment.contentID = try file.text("content_id")
            attachment.isInline = attachment.contentID != nil
            try file.end()
            mail.attachments.append(attachment)
        }
        for var tag in try fields.objects("tags") {
            if let name = try tag.text("name") {
                mail.labels.append(MailRequest.Label(name: name, value: try tag.text("value") ?? ""))
            } else {
                // As Symfony sends them.
                mail.labels += try tag.remainingPairs().map { MailRequest.Label(name: $0.name, value: $0.value) }
            }
        }
        if let text = try fields.text("scheduled_at") {
            mail.sendAt = WallTime(rfc3339: text)
            mail.delay = ResendAPI.delay(text)
            if mail.sendAt == nil, mail.delay == nil {
                throw RequestError(
                    .malformed, fields.path("scheduled_at"),
                    "expected ISO 8601 or words such as \"in 10 min\", got \"\(text)\"")
            }
        }
        try fields.refuse("template", "baton does not store templates: send the content in the request")
        try fields.refuse(
            "topic_id", "baton does not support topics, so recipients who unsubscribed would get this message")
        try fields.end()
        return mail
    }

    /// Base64, or the bytes as numbers, which is what becomes of a buffer in JavaScript.
    private static func content(_ file: inout ObjectReader) throws(RequestError) -> BodyFile {
        switch file.value("content") {
        case .text(let text): return BodyFile(text: text, isBase64: true)
        case .numbers(let numbers): return BodyFile(text: numbers, isBase64: false)
        case .object(let members):
            if case .numbers(let numbers)? = members.first(where: { $0.name == "data" })?.value {
                return BodyFile(text: numbers, isBase64: false)
            }
        default: break
        }
        throw RequestError(.malformed, file.path("content"), "expected base64 or a list of bytes")
    }

    /// `in 1 min`, `in 2 hours`, `in 3 days`.
    private static func delay(_ text: String) -> Duration? {
        let words = text.lowercased().split(separator: " ")
        guard words.count == 3, words[0] == "in", let count = Int64(words[1]), (0...1_000_000).contains(count) else {
            return nil
        }
        switch words[2].prefix(3) {
        case "sec": return .seconds(count)
        case "min": return .minutes(count)
        case "hou": return .hours(count)
        case "day": return .days(count)
        default: return nil
        }
    }

    private struct Taken: Encodable { var id: String }

    private struct Batch: Encodable {
        struct Failure: Encodable {
            var index: Int
            var message: String
        }
        var data: [Taken]
        var errors: [Failure]?
    }

    private struct Failure: Encodable {
        var statusCode: Int
        var name: String
        var message: String
    }

    func answer(_ results: [Result<AcceptedMail, RequestError>], to call: MailCall, _ request: MailAPIRequest)
        -> MailAPIAnswer
    {
        let taken = results.compactMap { try? $0.get() }.map { Taken(id: $0.id) }
        guard request.path.hasSuffix("batch") else { return MailAPIAnswer(status: 200, taken[0]) }
        var errors: [Batch.Failure] = []
        for (index, result) in results.enumerated() {
            if case .failure(let error) = result { errors.append(.init(index: index, message: error.sentence)) }
        }
        return MailAPIAnswer(status: 200, Batch(data: taken, errors: call.isWhole ? nil : errors))
    }

    /// With names that its SDKs know: of others one takes a refusal for a success.
    func answer(_ error: RequestError) -> MailAPIAnswer {
        let (status, name) =
            switch error.kind {
            case .malformed, .refusedContent, .suppressedRecipient, .unknownTemplate, .tooLarge:
                (422, "validation_error")
            case .missingKey: (401, "missing_api_key")
            case .wrongKey, .wrongSignature: (403, "invalid_api_key")
            case .foreignSender: (403, "validation_error")
            case .tooFast: (429, "rate_limit_exceeded")
            case .notNow: (503, "application_error")
            case .otherContent: (409, "invalid_idempotent_request")
            case .notFound: (404, "not_found")
            case .wrongMethod: (405, "method_not_allowed")
            }
        return MailAPIAnswer(status: status, Failure(statusCode: status, name: name, message: error.sentence))
    }
}
