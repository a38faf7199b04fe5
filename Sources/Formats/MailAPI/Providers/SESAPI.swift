internal import Primitives
internal import SMTP

/// Amazon SES v2: `SendEmail` and `SendBulkEmail`.
struct SESAPI: MailAPI {
    static let unsubscribePlaceholder = "{{amazonSESUnsubscribeUrl}}"
    static let maximumBulkEntries = 50

    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        let fields = try ObjectReader(try JSONReader.read(request.body))
        if request.path.hasSuffix("outbound-bulk-emails") { return try readBulk(fields, request) }
        return try SESAPI.makeMailCall(readSingle(fields, request), request)
    }

    /// Completes and checks a single message, for both versions of the API.
    static func makeMailCall(_ mail: MailRequest, _ request: MailAPIRequest) throws(RequestError) -> MailCall {
        var mail = mail
        setTrackingPlaceholders(in: &mail)
        mail.takeTagsFromLabels()
        try mail.useReturnPath()
        let call = try MailCall(mail, maximumMessageSize: request.maximumMessageSize)
        // Nodemailer verifies its key by sending to `invalid@invalid`, and expects a rejection.
        guard try call.messages[0].get().recipients.allSatisfy({ $0.domainKey == "invalid" }) else { return call }
        throw RequestError(.refusedContent, "mail to the domain \"invalid\" is not accepted")
    }

    static func setTrackingPlaceholders(in mail: inout MailRequest) {
        (mail.unsubscribePlaceholders, mail.tracking.pixelPlaceholder) = (
            [unsubscribePlaceholder], "{{ses:openTracker}}"
        )
    }

    private func readSingle(_ fields: ObjectReader, _ request: MailAPIRequest) throws(RequestError) -> MailRequest {
        var fields = fields
        var mail = MailRequest()
        mail.template.library = request.templates
        try readCommonFields(&fields, into: &mail)
        try readDestination(&fields, into: &mail)
        guard var content = try fields.object("Content") else {
            throw RequestError(.malformed, "Content", "is missing")
        }
        mail.labels = try fields.namedValues("EmailTags", name: "Name", value: "Value")
        if var list = try fields.object("ListManagementOptions") {
            let names = try [list.text("ContactListName"), list.text("TopicName")].compactMap(\.self)
            try mail.tracking.setList(names.joined(separator: "/"), list.path)
            try list.rejectUnreadFields()
        }
        try fields.rejectUnreadFields()
        if var raw = try content.object("Raw") {
            try mail.setRaw(raw.base64File("Data"))
            try raw.rejectUnreadFields()
        } else if var simple = try content.object("Simple") {
            try readSimpleContent(&simple, into: &mail)
        } else if var template = try content.object("Template") {
            if let variables = try readTemplate(&template, into: &mail) { try mail.substitute(variables) }
        }
        try content.rejectUnreadFields()
        return mail
    }

    private func readCommonFields(_ fields: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) {
        mail.from = try fields.mailbox("FromEmailAddress")
        mail.replyTo = try fields.mailboxes("ReplyToAddresses")
        mail.envelopeSender = try fields.mailbox("FeedbackForwardingEmailAddress")?.address
        fields.ignore(
            "FromEmailAddressIdentityArn", "FeedbackForwardingEmailAddressIdentityArn", "ConfigurationSetName",
            "EndpointId", "TenantName")
        guard var overrides = try fields.object("ConfigurationOverrides"),
            var tracking = try overrides.object("Tracking")
        else { return }
        mail.tracking.tracksOpens = try tracking.trackingFlag("OpenTrackingEnabled")
        mail.tracking.clickScope = try tracking.trackingFlag("ClickTrackingEnabled").map { $0 ? .html : .none }
    }

    private func readDestination(_ fields: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) {
        guard var destination = try fields.object("Destination") else { return }
        mail.to = try destination.mailboxes("ToAddresses")
        mail.cc = try destination.mailboxes("CcAddresses")
        mail.bcc = try destination.mailboxes("BccAddresses")
        try destination.rejectUnreadFields()
    }

    private func readSimpleContent(_ simple: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) {
        mail.subject = try content("Subject", of: &simple) { fields throws(RequestError) in try fields.text("Data") }
        if var body = try simple.object("Body") {
            mail.text = try content("Text", of: &body) { fields throws(RequestError) in try fields.messageBody("Data") }
            mail.html = try content("Html", of: &body) { fields throws(RequestError) in try fields.messageBody("Data") }
            try body.rejectUnreadFields()
        }
        try readHeadersAndAttachments(&simple, into: &mail)
        try simple.rejectUnreadFields()
    }

    /// Reads a `{ Data, Charset }` object. `Charset` is ignored: the data is UTF-8, like all JSON, and is sent as UTF-8.
    private func content<Value>(
        _ name: String, of fields: inout ObjectReader, read: (inout ObjectReader) throws(RequestError) -> Value?
    ) throws(RequestError) -> Value? {
        guard var content = try fields.object(name) else { return nil }
        content.ignore("Charset")
        let value = try read(&content)
        try content.rejectUnreadFields()
        return value
    }

    private func readHeadersAndAttachments(_ fields: inout ObjectReader, into mail: inout MailRequest)
        throws(RequestError)
    {
        mail.headers = try fields.namedValues("Headers", name: "Name", value: "Value")
        for var file in try fields.objects("Attachments") {
            mail.attachments.append(
                try Attachment(
                    file.base64File("RawContent"), name: file.text("FileName"), type: file.text("ContentType"),
                    isInline: file.text("ContentDisposition") == "INLINE", contentID: file.text("ContentId")))
            file.ignore("ContentDescription", "ContentTransferEncoding")
            try file.rejectUnreadFields()
        }
    }

    /// Reads a template. For an inline template, returns the default values of its placeholders; for a stored one, nil.
    private func readTemplate(_ template: inout ObjectReader, into mail: inout MailRequest) throws(RequestError)
        -> Variables?
    {
        for name in ["TemplateArn", "TemplateName"] {
            mail.template.setName(try template.text(name).map(SESAPI.templateName), template.path(name))
        }
        if var content = try template.object("TemplateContent") {
            mail.subject = try content.text("Subject")
            mail.text = try content.messageBody("Text")
            mail.html = try content.messageBody("Html")
            try content.rejectUnreadFields()
        }
        try readHeadersAndAttachments(&template, into: &mail)
        var variables = mail.template.reference == nil ? Variables(.braces, template.path("TemplateData")) : nil
        try readTemplateData("TemplateData", of: &template, into: &variables, &mail)
        return variables
    }

    /// The template's name, given either the name or an ARN that ends in `:template/NAME`.
    static func templateName(_ text: String) -> String { text.split(bytes: ":template/").last ?? text }

    private func readTemplateData(
        _ name: String, of template: inout ObjectReader, into variables: inout Variables?, _ mail: inout MailRequest
    ) throws(RequestError) {
        if let text = try template.undecodedText(name), !text.isEmpty {
            let data = try JSONNode(document: text, template.path(name))
            if variables == nil { mail.template.addData(data, template.path(name)) }
            try variables?.add(data)
        }
        try template.rejectUnreadFields()
    }

    // MARK: Bulk mail

    private func readBulk(_ fields: ObjectReader, _ request: MailAPIRequest) throws(RequestError) -> MailCall {
        var (fields, common) = (fields, MailRequest())
        common.template.library = request.templates
        try readCommonFields(&fields, into: &common)
        common.labels = try fields.namedValues("DefaultEmailTags", name: "Name", value: "Value")
        guard var content = try fields.object("DefaultContent"), var template = try content.object("Template") else {
            throw RequestError(.malformed, "DefaultContent.Template", "is missing")
        }
        let defaults = try readTemplate(&template, into: &common)
        let entries = try fields.objects("BulkEmailEntries")
        try content.rejectUnreadFields()
        try fields.rejectUnreadFields()
        guard (1...SESAPI.maximumBulkEntries).contains(entries.count) else {
            throw RequestError(.malformed, "BulkEmailEntries", "expected 1 to \(SESAPI.maximumBulkEntries) entries")
        }
        SESAPI.setTrackingPlaceholders(in: &common)
        try common.prepareForCopies()
        var call = MailCall(isAllOrNothing: false, maximumMessageSize: request.maximumMessageSize)
        for entry in entries { try call.add { () throws(RequestError) in try personalized(common, defaults, entry) } }
        return call
    }

    private func personalized(_ common: MailRequest, _ defaults: Variables?, _ entry: ObjectReader) throws(RequestError)
        -> MailRequest
    {
        var (mail, variables, entry) = (common, defaults, entry)
        try readDestination(&entry, into: &mail)
        mail.labels = try mail.labels.replacing(
            with: entry.namedValues("ReplacementTags", name: "Name", value: "Value"))
        mail.replaceHeaders(try entry.namedValues("ReplacementHeaders", name: "Name", value: "Value"))
        if var content = try entry.object("ReplacementEmailContent") {
            if var template = try content.object("ReplacementTemplate") {
                try readTemplateData("ReplacementTemplateData", of: &template, into: &variables, &mail)
            }
            try content.rejectUnreadFields()
        }
        try entry.rejectUnreadFields()
        mail.takeTagsFromLabels()
        if let variables { try mail.substitute(variables) }
        return mail
    }

    // MARK: Responses

    private struct Accepted: Encodable {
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
            return MailAPIAnswer(status: 200, Accepted(messageID: (try? results[0].get())?.id ?? ""))
        }
        return MailAPIAnswer(
            status: 200,
            Bulk(
                results: results.map { result in
                    switch result {
                    case .success(let mail): Bulk.Entry(status: "SUCCESS", messageID: mail.id)
                    case .failure(let error):
                        Bulk.Entry(status: SESAPI.bulkEntryStatus(error), error: error.textWithField)
                    }
                }))
    }

    private static func bulkEntryStatus(_ error: RequestError) -> String {
        switch error.kind {
        case .malformed: "INVALID_PARAMETER"
        case .foreignSender: "MAIL_FROM_DOMAIN_NOT_VERIFIED"
        case .unknownTemplate: "TEMPLATE_NOT_FOUND"
        case .tooFast: "ACCOUNT_THROTTLED"
        case .notNow: "TRANSIENT_FAILURE"
        default: "MESSAGE_REJECTED"
        }
    }

    /// The error message. It starts with Amazon's wording for the errors that clients recognise by their text.
    static func errorMessage(_ error: RequestError) -> String {
        switch error.kind {
        case .wrongKey: "The security token included in the request is invalid: \(error.textWithField)"
        case .foreignSender: "Email address is not verified. \(error.textWithField)"
        case .tooFast: "Maximum sending rate exceeded. \(error.textWithField)"
        default: error.textWithField
        }
    }

    /// The SDKs choose their exception class by the error name in `x-amzn-ErrorType`.
    func answer(_ error: RequestError) -> MailAPIAnswer {
        let (status, name) =
            switch error.kind {
            case .malformed, .tooLarge, .otherContent: (400, "BadRequestException")
            case .refusedContent, .suppressedRecipient, .foreignSender: (400, "MessageRejected")
            case .missingKey: (403, "MissingAuthenticationTokenException")
            case .wrongKey: (403, "UnrecognizedClientException")
            case .wrongSignature: (403, "InvalidSignatureException")
            case .unknownTemplate, .notFound: (404, "NotFoundException")
            case .alreadyExists: (400, "AlreadyExistsException")
            case .tooFast: (429, "TooManyRequestsException")
            case .notNow: (503, "ServiceUnavailable")
            case .wrongMethod: (405, "BadRequestException")
            }
        var answer = MailAPIAnswer(status: status, Failure(message: SESAPI.errorMessage(error)))
        answer.headers.append(("x-amzn-ErrorType", name))
        return answer
    }
}
