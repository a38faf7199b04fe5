internal import Primitives

/// SendGrid's v3 API: `POST /v3/mail/send`.
struct SendGridAPI: MailAPI {
    private static let maximumPersonalizations = 1000

    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        var fields = try ObjectReader(try JSONReader.read(request.body))
        var common = MailRequest()
        common.from = try fields.object("from").map { object throws(RequestError) in try mailbox(object) }
        common.replyTo = try mailboxes(try fields.objects("reply_to_list"))
        if let replyTo = try fields.object("reply_to") { common.replyTo.append(try mailbox(replyTo)) }
        common.subject = try fields.text("subject")
        try readContent(&fields, into: &common)
        common.headers = try fields.pairs("headers")
        common.sendAt = try time(&fields)
        common.labels = try fields.texts("categories").map { MailRequest.Label(name: "category", value: $0) }
        let arguments = try fields.pairs("custom_args")
        try fields.refuse("template_id", "baton does not store templates: send the content in the request")
        try fields.refuse("asm", "baton does not support unsubscribe groups, so the unsubscribe link would be missing")
        fields.ignore("tracking_settings", "ip_pool_name", "batch_id")
        let isTest = try readSettings(&fields, into: &common)
        let entries = try fields.objects("personalizations")
        try fields.end()
        guard (1...SendGridAPI.maximumPersonalizations).contains(entries.count) else {
            throw RequestError(
                .malformed, "personalizations", "expected 1 to \(SendGridAPI.maximumPersonalizations) entries")
        }
        var messages: [Result<MailRequest, RequestError>] = []
        for entry in entries {
            messages.append(.success(try personalized(common, arguments, entry, copies: entries.count)))
        }
        var call = MailCall(messages)
        call.isTest = isTest
        return call
    }

    private func personalized(
        _ common: MailRequest, _ arguments: [(name: String, value: String)], _ entry: ObjectReader, copies: Int
    ) throws(RequestError) -> MailRequest {
        var (mail, entry) = (common, entry)
        mail.to = try mailboxes(try entry.objects("to"))
        mail.cc = try mailboxes(try entry.objects("cc"))
        mail.bcc += try mailboxes(try entry.objects("bcc"))
        if let from = try entry.object("from") { mail.from = try mailbox(from) }
        if let subject = try entry.text("subject") { mail.subject = subject }
        mail.replaceHeaders(try entry.pairs("headers"))
        if let time = try time(&entry) { mail.sendAt = time }
        var own = MergeFields(arguments)
        own.merge(MergeFields(try entry.pairs("custom_args")))
        mail.labels += own.values.sorted { $0.key < $1.key }.map { MailRequest.Label(name: $0.key, value: $0.value) }
        try entry.refuse("dynamic_template_data", "baton does not store templates: send the content in the request")
        let substitutions = MergeFields(try entry.pairs("substitutions"))
        if !substitutions.values.isEmpty {
            try mail.checkTexts(copies: copies)
            try substitutions.fill(&mail) { text, _ throws(RequestError) in substitutions.replacing(text) }
        }
        try entry.end()
        try mail.check()
        return mail
    }

    private func readContent(_ fields: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) {
        for var content in try fields.objects("content") {
            let type = try content.text("type") ?? ""
            guard let value = try content.text("value") else {
                throw RequestError(.malformed, content.path("value"), "is missing")
            }
            switch type.prefix(while: { $0 != ";" }).lowercased() {
            case "text/plain": mail.text = value
            case "text/html": mail.html = value
            case "text/x-amp-html": mail.amp = value
            default:
                throw RequestError(
                    .malformed, content.path("type"), "expected text/plain or text/html, got \"\(type)\"")
            }
            try content.end()
        }
        for var file in try fields.objects("attachments") {
            guard let content = try file.source("content") else {
                throw RequestError(.malformed, file.path("content"), "is missing: expected base64")
            }
            mail.attachments.append(
                MailRequest.Attachment(
                    name: try file.text("filename") ?? "", type: try file.text("type") ?? "application/octet-stream",
                    isInline: try file.text("disposition") == "inline", contentID: try file.text("content_id"),
                    file: BodyFile(text: content, isBase64: true)))
            try file.end()
        }
    }

    /// Whether nothing is to be sent.
    private func readSettings(_ fields: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) -> Bool {
        guard var settings = try fields.object("mail_settings") else { return false }
        var isTest = false
        if var sandbox = try settings.object("sandbox_mode") {
            isTest = try sandbox.boolean("enable") ?? false
            try sandbox.end()
        }
        for name in [
            "footer", "bypass_list_management", "bypass_spam_management", "bypass_bounce_management",
            "bypass_unsubscribe_management",
        ] {
            guard var setting = try settings.object(name), try setting.boolean("enable") == true else { continue }
            throw RequestError(
                .malformed, settings.path(name), "is not supported, and ignoring it would change what recipients get")
        }
        settings.ignore("spam_check")
        if var copy = try settings.object("bcc"), try copy.boolean("enable") == true {
            mail.bcc.append(try Mailbox(address: try copy.text("email") ?? "", copy.path("email")))
        }
        try settings.end()
        return isTest
    }

    private func mailbox(_ object: ObjectReader) throws(RequestError) -> Mailbox {
        var object = object
        let mailbox = try Mailbox(
            name: try object.text("name") ?? "", address: try object.text("email") ?? "", object.path("email"))
        try object.end()
        return mailbox
    }

    private func mailboxes(_ objects: [ObjectReader]) throws(RequestError) -> [Mailbox] {
        var mailboxes: [Mailbox] = []
        for object in objects { mailboxes.append(try mailbox(object)) }
        return mailboxes
    }

    private func time(_ fields: inout ObjectReader) throws(RequestError) -> WallTime? {
        try fields.integer("send_at").map {
            WallTime(milliseconds: Int64(clamping: $0).multipliedReportingOverflow(by: 1000).partialValue)
        }
    }

    private struct Failure: Encodable {
        struct One: Encodable {
            var message: String
            var field: String?
            var help: String?
        }
        var errors: [One]
    }

    func answer(_ results: [Result<AcceptedMail, RequestError>], to call: MailCall, _ request: MailAPIRequest)
        -> MailAPIAnswer
    {
        let first = results.lazy.compactMap { try? $0.get() }.first
        return MailAPIAnswer(status: call.isTest ? 200 : 202, headers: [("X-Message-Id", first?.id ?? "")])
    }

    func answer(_ error: RequestError) -> MailAPIAnswer {
        MailAPIAnswer(status: error.status, Failure(errors: [.init(message: error.text, field: error.field)]))
    }
}
