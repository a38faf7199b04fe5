internal import Primitives

/// Amazon SES v2: `SendEmail` and `SendBulkEmail`.
struct SESAPI: MailAPI {
    private static let maximumBulk = 50

    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        let fields = try ObjectReader(try JSONReader.read(request.body))
        if request.path.hasSuffix("outbound-bulk-emails") { return try readBulk(fields) }
        var mail = try readSingle(fields)
        try mail.check()
        try SESAPI.refuseTestAddress(mail)
        return MailCall(mail)
    }

    /// A client that wants to know whether its key is good sends to `invalid@invalid`, and expects to be refused.
    static func refuseTestAddress(_ mail: MailRequest) throws(RequestError) {
        guard mail.recipients.allSatisfy({ $0.domainKey == "invalid" }) else { return }
        throw RequestError(.refusedContent, "mail to the domain \"invalid\" is not accepted")
    }

    private func readSingle(_ fields: ObjectReader) throws(RequestError) -> MailRequest {
        var fields = fields
        var mail = MailRequest()
        try readCommon(&fields, into: &mail)
        try readDestination(&fields, into: &mail)
        guard var content = try fields.object("Content") else {
            throw RequestError(.malformed, "Content", "is missing")
        }
        mail.labels = try fields.namedValues("EmailTags", name: "Name", value: "Value").map {
            MailRequest.Label(name: $0.name, value: $0.value)
        }
        try fields.refuse(
            "ListManagementOptions", "baton does not support contact lists, so the unsubscribe link would be missing")
        try fields.end()
        if var raw = try content.object("Raw") {
            guard let data = try raw.source("Data") else {
                throw RequestError(.malformed, raw.path("Data"), "is missing")
            }
            mail.raw = BodyFile(text: data, isBase64: true)
            try raw.end()
        } else if var simple = try content.object("Simple") {
            try readSimple(&simple, into: &mail)
        } else if var template = try content.object("Template") {
            let data = try readTemplate(&template, into: &mail)
            try data.fill(&mail) { text, field throws(RequestError) in try data.filling(braces: text, field) }
        }
        try content.end()
        return mail
    }

    private func readCommon(_ fields: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) {
        mail.from = try Mailbox.one(try fields.text("FromEmailAddress"), "FromEmailAddress")
        mail.replyTo = try Mailbox.list(try fields.texts("ReplyToAddresses"), "ReplyToAddresses")
        mail.envelopeSender = try Mailbox.one(
            try fields.text("FeedbackForwardingEmailAddress"), "FeedbackForwardingEmailAddress")?.address
        fields.ignore(
            "FromEmailAddressIdentityArn", "FeedbackForwardingEmailAddressIdentityArn", "ConfigurationSetName",
            "EndpointId",
            "TenantName")
    }

    private func readDestination(_ fields: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) {
        guard var destination = try fields.object("Destination") else { return }
        mail.to = try Mailbox.list(try destination.texts("ToAddresses"), destination.path("ToAddresses"))
        mail.cc = try Mailbox.list(try destination.texts("CcAddresses"), destination.path("CcAddresses"))
        mail.bcc = try Mailbox.list(try destination.texts("BccAddresses"), destination.path("BccAddresses"))
        try destination.end()
    }

    private func readSimple(_ simple: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) {
        mail.subject = try content("Subject", of: &simple)
        if var body = try simple.object("Body") {
            mail.text = try content("Text", of: &body)
            mail.html = try content("Html", of: &body)
            try body.end()
        }
        try readExtras(&simple, into: &mail)
        try simple.end()
    }

    /// `{ Data, Charset }`. JSON is UTF-8 whatever the charset says: that is of the message to be made.
    private func content(_ name: String, of fields: inout ObjectReader) throws(RequestError) -> String? {
        guard var content = try fields.object(name) else { return nil }
        content.ignore("Charset")
        let text = try content.text("Data")
        try content.end()
        return text
    }

    private func readExtras(_ fields: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) {
        mail.headers = try fields.namedValues("Headers", name: "Name", value: "Value")
        for var file in try fields.objects("Attachments") {
            guard let content = try file.source("RawContent") else {
                throw RequestError(.malformed, file.path("RawContent"), "is missing: expected base64")
            }
            let name = try file.text("FileName") ?? ""
            mail.attachments.append(
                MailRequest.Attachment(
                    name: name, declaredType: try file.text("ContentType"),
                    isInline: try file.text("ContentDisposition") == "INLINE", contentID: try file.text("ContentId"),
                    file: BodyFile(text: content, isBase64: true)))
            file.ignore("ContentDescription", "ContentTransferEncoding")
            try file.end()
        }
    }

    /// Its texts, still with their fields; what they are to be filled in with.
    private func readTemplate(_ template: inout ObjectReader, into mail: inout MailRequest) throws(RequestError)
        -> MergeFields
    {
        for name in ["TemplateName", "TemplateArn"] {
            guard template.value(name) == nil else {
                throw RequestError(
                    .unknownTemplate, template.path(name), "baton does not store templates: use TemplateContent")
            }
        }
        if var content = try template.object("TemplateContent") {
            mail.subject = try content.text("Subject")
            mail.text = try content.text("Text")
            mail.html = try content.text("Html")
            try content.end()
        }
        try readExtras(&template, into: &mail)
        let data = try MergeFields(json: try template.text("TemplateData"), template.path("TemplateData"))
        try template.end()
        return data
    }

    // MARK: Many at once

    private func readBulk(_ fields: ObjectReader) throws(RequestError) -> MailCall {
        var (fields, common) = (fields, MailRequest())
        try readCommon(&fields, into: &common)
        let tags = try fields.namedValues("DefaultEmailTags", name: "Name", value: "Value")
        guard var content = try fields.object("DefaultContent"), var template = try content.object("Template") else {
            throw RequestError(.malformed, "DefaultContent.Template", "is missing")
        }
        let data = try readTemplate(&template, into: &common)
        let entries = try fields.objects("BulkEmailEntries")
        try content.end()
        try fields.end()
        guard (1...SESAPI.maximumBulk).contains(entries.count) else {
            throw RequestError(.malformed, "BulkEmailEntries", "expected 1 to \(SESAPI.maximumBulk) entries")
        }
        try common.checkTexts(copies: entries.count)
        let mail = common
        var call = MailCall(
            entries.map { entry in
                attempt { () throws(RequestError) in
                    var (entry, mail, data) = (entry, mail, data)
                    try readDestination(&entry, into: &mail)
                    var values = MergeFields(tags)
                    values.merge(MergeFields(try entry.namedValues("ReplacementTags", name: "Name", value: "Value")))
                    mail.labels = values.values.sorted { $0.key < $1.key }.map { .init(name: $0.key, value: $0.value) }
                    mail.replaceHeaders(try entry.namedValues("ReplacementHeaders", name: "Name", value: "Value"))
                    if var content = try entry.object("ReplacementEmailContent"),
                        var template = try content.object("ReplacementTemplate")
                    {
                        data.merge(
                            try MergeFields(
                                json: try template.text("ReplacementTemplateData"),
                                template.path("ReplacementTemplateData")))
                        try template.end()
                        try content.end()
                    }
                    try entry.end()
                    let own = data
                    try own.fill(&mail) { text, field throws(RequestError) in try own.filling(braces: text, field) }
                    return mail
                }
            })
        call.isWhole = false
        return call
    }

    // MARK: Answers

    private struct Taken: Encodable {
        var messageID: String
        enum CodingKeys: String, CodingKey { case messageID = "MessageId" }
    }

    private struct Bulk: Encodable {
        struct Entry: Encodable {
            var status: String
            var error: String?
            var messageID: String?

            enum CodingKeys: String, CodingKey {
                case status = "Status"
                case error = "Error"
                case messageID = "MessageId"
            }
        }
        var results: [Entry]
        enum CodingKeys: String, CodingKey { case results = "BulkEmailEntryResults" }
    }

    private struct Failure: Encodable { var message: String }

    func answer(_ results: [Result<AcceptedMail, RequestError>], to call: MailCall, _ request: MailAPIRequest)
        -> MailAPIAnswer
    {
        guard request.path.hasSuffix("outbound-bulk-emails") else {
            return MailAPIAnswer(status: 200, Taken(messageID: (try? results[0].get())?.id ?? ""))
        }
        return MailAPIAnswer(
            status: 200,
            Bulk(
                results: results.map { result in
                    switch result {
                    case .success(let mail): Bulk.Entry(status: "SUCCESS", messageID: mail.id)
                    case .failure(let error): Bulk.Entry(status: SESAPI.status(error), error: error.sentence)
                    }
                }))
    }

    private static func status(_ error: RequestError) -> String {
        switch error.kind {
        case .malformed: "INVALID_PARAMETER"
        case .foreignSender: "MAIL_FROM_DOMAIN_NOT_VERIFIED"
        case .unknownTemplate: "TEMPLATE_NOT_FOUND"
        case .tooFast: "ACCOUNT_THROTTLED"
        case .notNow: "TRANSIENT_FAILURE"
        default: "MESSAGE_REJECTED"
        }
    }

    /// The SDKs make their exceptions of the name.
    func answer(_ error: RequestError) -> MailAPIAnswer {
        let (status, name) =
            switch error.kind {
            case .malformed, .tooLarge, .otherContent: (400, "BadRequestException")
            case .refusedContent, .suppressedRecipient: (400, "MessageRejected")
            case .missingKey: (403, "MissingAuthenticationTokenException")
            case .wrongKey: (403, "UnrecognizedClientException")
            case .wrongSignature: (403, "InvalidSignatureException")
            case .foreignSender: (400, "MailFromDomainNotVerifiedException")
            case .unknownTemplate, .notFound: (404, "NotFoundException")
            case .tooFast: (429, "TooManyRequestsException")
            case .notNow: (503, "ServiceUnavailable")
            case .wrongMethod: (405, "BadRequestException")
            }
        var answer = MailAPIAnswer(status: status, Failure(message: error.sentence))
        answer.headers.append(("x-amzn-ErrorType", name))
        return answer
    }
}
