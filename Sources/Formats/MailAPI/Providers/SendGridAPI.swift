internal import Primitives
internal import Tracking

/// SendGrid's v3 API: `POST /v3/mail/send`.
struct SendGridAPI: MailAPI {
    static let unsubscribePlaceholders = ["global_unsubscribe", "group_unsubscribe", "preferences"].flatMap { name in
        ["<%asm_\(name)_url%>", "%asm_\(name)_raw_url%"]
    }
    static let unsupportedOptionReason = "is not supported, and ignoring it would change what recipients get"
    private static let maximumPersonalizations = 1000
    /// The limit for a footer, in bytes. The message size limit does not cover it, because it is added after that check.
    private static let maximumFooterBytes = 16 << 10

    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        var fields = try ObjectReader(try JSONReader.read(request.body), ignoresCase: true)
        var common = MailRequest()
        common.unsubscribePlaceholders = SendGridAPI.unsubscribePlaceholders
        common.from = try mailboxes(fields.object("from").map { [$0] } ?? []).first
        common.replyTo = try mailboxes(fields.objects("reply_to_list") + (fields.object("reply_to").map { [$0] } ?? []))
        common.subject = try fields.text("subject")
        try readContent(&fields, into: &common)
        common.headers = try fields.pairs("headers")
        common.sendAt = try fields.integer("send_at").map(DateText.time(unix:))
        common.addTags(try fields.texts("categories"), as: "category")
        common.setBatchID(try fields.text("batch_id"))
        let arguments = try common.readMetadata(fields.value("custom_args"), "custom_args").replacing(with: [])
        let sections = try fields.pairs("sections")
        (common.template.library, common.template.wrapsRequestContent) = (request.templates, true)
        common.template.setName(try fields.text("template_id"), "template_id")
        if var groups = try fields.object("asm") {
            try SendGridAPI.readUnsubscribeGroup("group_id", of: &groups, into: &common)
        }
        fields.ignore("ip_pool_name")
        if var settings = try fields.object("mail_settings") { try readMailSettings(&settings, into: &common) }
        if var settings = try fields.object("tracking_settings") { try readTracking(&settings, into: &common) }
        let entries = try fields.objects("personalizations")
        try fields.rejectUnreadFields()
        guard (1...SendGridAPI.maximumPersonalizations).contains(entries.count) else {
            throw RequestError(
                .malformed, "personalizations", "expected 1 to \(SendGridAPI.maximumPersonalizations) entries")
        }
        guard entries.count > 1 else {
            let mail = try personalized(common, arguments, sections, entries[0])
            return try MailCall(mail, maximumMessageSize: request.maximumMessageSize)
        }
        try common.prepareForCopies()
        var call = MailCall(maximumMessageSize: request.maximumMessageSize)
        for entry in entries {
            try call.add { () throws(RequestError) in try personalized(common, arguments, sections, entry) }
        }
        return call
    }

    private func personalized(
        _ common: MailRequest, _ arguments: [NamedValue], _ sections: [NamedValue], _ entry: ObjectReader
    ) throws(RequestError) -> MailRequest {
        var (mail, entry) = (common, entry)
        mail.to = try mailboxes(entry.objects("to"))
        mail.cc = try mailboxes(entry.objects("cc"))
        mail.bcc += try mailboxes(entry.objects("bcc"))
        if let from = try entry.object("from") { mail.from = try mailboxes([from]).first ?? mail.from }
        if let subject = try entry.text("subject") { mail.subject = subject }
        mail.replaceHeaders(try entry.pairs("headers"))
        if let time = try entry.integer("send_at"), time > 0 { mail.sendAt = DateText.time(unix: time) }
        let own = try mail.readMetadata(entry.value("custom_args"), entry.path("custom_args"))
        mail.labels += arguments.replacing(with: own)
        mail.template.addData(entry.value("dynamic_template_data"), entry.path("dynamic_template_data"))
        try mail.template.rejectUnusedData(without: "template_id")
        let substitutions = try entry.pairs("substitutions", nullAsEmpty: true)
        try entry.rejectUnreadFields()
        try mail.substitute(Variables(substitutions: substitutions, sections: sections, entry.path("substitutions")))
        return mail
    }

    private func readContent(_ fields: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) {
        var types: Set<String> = []
        for var content in try fields.objects("content") {
            let type = try MediaType(try content.text("type") ?? "", content.path("type"))
            guard let part = try content.messageBody("value") else {
                throw RequestError(.malformed, content.path("value"), "is missing")
            }
            guard types.insert(type.name).inserted, !type.isComposite else {
                throw RequestError(
                    .malformed, content.path("type"), "expected each type of text once, got \(type.name)")
            }
            switch type.name {
            case "text/plain": mail.text = part
            case "text/html": mail.html = part
            case "text/x-amp-html": mail.amp = part
            default: mail.alternatives.append((type, part))
            }
            try content.rejectUnreadFields()
        }
        for var file in try fields.objects("attachments") {
            mail.attachments.append(
                try Attachment(
                    file.base64File("content"), name: file.text("filename"),
                    type: file.text("type") ?? MediaTypes.unknown,
                    isInline: file.text("disposition")?.lowercased() == "inline",
                    contentID: file.firstText("content_id", "contentId")))
            // The Go library has this field, which SendGrid ignores.
            file.ignore("name")
            try file.rejectUnreadFields()
        }
    }

    private func readMailSettings(_ settings: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) {
        if var sandbox = try settings.object("sandbox_mode") {
            mail.isTest = try sandbox.boolean("enable") ?? false
            try sandbox.rejectUnreadFields()
        }
        if try enabledSetting("footer", in: &settings) != nil {
            throw RequestError(.malformed, settings.path("footer"), SendGridAPI.unsupportedOptionReason)
        }
        let bypassesAll = try enabledSetting("bypass_list_management", in: &settings) != nil
        mail.suppressionBypass.bounces =
            try enabledSetting("bypass_bounce_management", in: &settings) != nil || bypassesAll
        mail.suppressionBypass.complaints =
            try enabledSetting("bypass_spam_management", in: &settings) != nil || bypassesAll
        mail.suppressionBypass.unsubscribes =
            try enabledSetting("bypass_unsubscribe_management", in: &settings) != nil || bypassesAll
        if var copy = try enabledSetting("bcc", in: &settings) {
            mail.bcc.append(try Mailbox(address: copy.text("email") ?? "", copy.path("email")))
        }
        settings.ignore("spam_check")
        try settings.rejectUnreadFields()
    }

    private func readTracking(_ settings: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) {
        if var opens = try settings.object("open_tracking") { try SendGridAPI.readOpenTracking(&opens, into: &mail) }
        if var clicks = try settings.object("click_tracking") {
            try SendGridAPI.readClickTracking(&clicks, into: &mail)
        }
        guard var subscription = try enabledSetting("subscription_tracking", in: &settings) else { return }
        try SendGridAPI.readSubscriptionTracking(&subscription, ("substitution_tag", "text", "html"), into: &mail)
    }

    private func enabledSetting(_ name: String, in settings: inout ObjectReader) throws(RequestError) -> ObjectReader? {
        guard var setting = try settings.object(name), try setting.boolean("enable") == true else { return nil }
        return setting
    }

    private func mailboxes(_ objects: [ObjectReader]) throws(RequestError) -> [Mailbox] {
        var mailboxes: [Mailbox] = []
        for var object in objects {
            let (name, address) = try (object.text("name"), object.text("email"))
            try object.rejectUnreadFields()
            if name == nil, address == nil { continue }
            // Some clients put `Name <address>` into `email`.
            guard var mailbox = try Mailbox.parseSingle(address, object.path("email")) else {
                throw RequestError(.malformed, object.path("email"), "is missing")
            }
            if let name { try mailbox.setName(name, object.path("name")) }
            mailboxes.append(mailbox)
        }
        return mailboxes
    }

    func answer(_ results: [Result<AcceptedMail, RequestError>], to call: MailCall, _ request: MailAPIRequest)
        -> MailAPIAnswer
    {
        let first = results.lazy.compactMap { try? $0.get() }.first
        return MailAPIAnswer(status: call.isTest ? 200 : 202, headers: [("X-Message-Id", first?.id ?? "")])
    }

    func answer(_ error: RequestError) -> MailAPIAnswer {
        let wording: String? =
            switch error.kind {
            case .wrongKey: "The provided authorization grant is invalid, expired, or revoked"
            case .foreignSender: "The from address does not match a verified Sender Identity"
            default: nil
            }
        let message = wording.map { "\($0): \(error.text)" } ?? error.text
        // Clients expect `message`, `field` and `help`, so send null instead of omitting a key.
        return MailAPIAnswer(
            status: error.status, ["errors": [["message": message, "field": error.field, "help": nil]]])
    }
}

extension [NamedValue] {
    /// Merges both lists and sorts them by name. If a name is repeated, its last value is used.
    func replacing(with other: [NamedValue]) -> [NamedValue] {
        Dictionary((self + other).map { ($0.name, $0.value) }) { $1 }.sorted { $0.key < $1.key }.map {
            ($0.key, $0.value)
        }
    }
}

/// Reads the tracking settings, which the API and the `X-SMTPAPI` header field share.
extension SendGridAPI {
    static func readOpenTracking(_ settings: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) {
        mail.tracking.tracksOpens = try settings.trackingFlag("enable")
        mail.tracking.pixelPlaceholder = try validatedSubstitutionTag(
            settings.firstText("substitution_tag", "replace"), settings.path)
    }

    static func readClickTracking(_ settings: inout ObjectReader, into mail: inout MailRequest) throws(RequestError) {
        guard let isOn = try settings.trackingFlag("enable") else { return }
        mail.tracking.clickScope =
            try !isOn
            ? TrackingOptions.ClickTrackingScope.none : settings.trackingFlag("enable_text") == true ? .both : .html
    }

    /// Reads subscription tracking. As at SendGrid, the unsubscribe link replaces the tag, or becomes a footer if there is no tag.
    static func readSubscriptionTracking(
        _ settings: inout ObjectReader, _ names: (tag: String, text: String, html: String), into mail: inout MailRequest
    ) throws(RequestError) {
        if let tag = try validatedSubstitutionTag(settings.text(names.tag), settings.path(names.tag)) {
            mail.unsubscribePlaceholders.append(tag)
            return
        }
        mail.tracking.setDefaultListIfMissing(settings.path)
        func footer(_ name: String) throws(RequestError) -> String? {
            let text = try settings.text(name)
            guard text?.utf8.count ?? 0 > maximumFooterBytes else { return text }
            throw .tooLong(settings.path(name), limit: maximumFooterBytes)
        }
        mail.tracking.footer = try .init(text: footer(names.text), html: footer(names.html))
    }

    /// Reads an unsubscribe group. Clients in typed languages send 0 for no group.
    static func readUnsubscribeGroup(_ name: String, of fields: inout ObjectReader, into mail: inout MailRequest)
        throws(RequestError)
    {
        guard let group = try fields.integer(name), group != 0 else { return }
        try mail.tracking.setList(String(group), fields.path(name))
        mail.tracking.footer = .init()
    }

    private static func validatedSubstitutionTag(_ text: String?, _ field: String) throws(RequestError) -> String? {
        guard text?.utf8.count ?? 0 > PlaceholderSyntax.maximumLength else { return text }
        throw .tooLong(field, limit: PlaceholderSyntax.maximumLength)
    }
}
