internal import Primitives

/// SendGrid's `X-SMTPAPI` header field: a JSON object with recipients, substitutions and options.
struct SendGridHeader: Sendable {
    static let name = "X-SMTPAPI"

    /// For each placeholder, one value for each recipient.
    private var substitutions: [(name: String, values: [JSONNode])] = []
    private var sections: [NamedValue] = []
    private var sendTimes: [JSONNode] = []

    static func apply(_ value: String, to mail: inout MailRequest) throws(RequestError) {
        // The field is unfolded first, because a fold may lie inside a string, where a line break is not valid JSON.
        let text = try HeaderText.unfolded(value, name, limit: .max)
        let node = try JSONNode(document: BodyText(Array(text.utf8)), name)
        mail.unsubscribePlaceholders += SendGridAPI.unsubscribePlaceholders
        guard !node.isEmpty else { return }
        var fields = try ObjectReader(node, at: name)
        mail.addTags(try fields.texts("category"), as: "category")
        let arguments = try mail.readMetadata(fields.value("unique_args"), fields.path("unique_args"))
        mail.labels += arguments
        mail.setBatchID(try fields.text("batch_id"))
        if let time = try fields.integer("send_at") { mail.sendAt = DateText.time(unix: time) }
        try SendGridAPI.readUnsubscribeGroup("asm_group_id", of: &fields, into: &mail)
        fields.ignore("ip_pool", "asm_groups_to_display")
        if var filters = try fields.object("filters") { try apply(&filters, to: &mail) }
        var header = SendGridHeader()
        header.sections = try fields.pairs("section")
        header.sendTimes = try list(fields.value("send_each_at"), fields.path("send_each_at"))
        if let node = fields.value("sub") {
            guard case .object(let members) = node else {
                throw RequestError(.malformed, fields.path("sub"), "expected an object")
            }
            for (key, value) in members {
                header.substitutions.append((key, try list(value, fields.path("sub.\(key)"))))
            }
        }
        let recipients = try fields.mailboxes("to")
        try fields.rejectUnreadFields()
        guard
            !recipients.isEmpty || !header.substitutions.isEmpty || !header.sections.isEmpty
                || !header.sendTimes.isEmpty
        else { return }
        // As at SendGrid, the recipients in `X-SMTPAPI` replace the message's own `To`, which is only a placeholder.
        if !recipients.isEmpty { mail.to = recipients }
        try mail.personalize(by: .sendGrid(header))
    }

    private static func list(_ node: JSONNode?, _ field: String) throws(RequestError) -> [JSONNode] {
        guard let node else { return [] }
        guard let items = node.items else {
            throw RequestError(.malformed, field, "expected a list, got \(node.typeDescription)")
        }
        return items
    }

    private static func apply(_ filters: inout ObjectReader, to mail: inout MailRequest) throws(RequestError) {
        func enabled(_ name: String) throws(RequestError) -> ObjectReader? {
            guard var filter = try filters.object(name), var settings = try filter.object("settings"),
                let flag = try settings.value("enable")?.scalarText(settings.path("enable")), !TestFlag.isOff(flag)
            else { return nil }
            return settings
        }
        for name in ["footer", "template", "templates"] {
            guard let settings = try enabled(name) else { continue }
            throw RequestError(.malformed, settings.path, SendGridAPI.unsupportedOptionReason)
        }
        if var settings = try enabled("subscriptiontrack") {
            try SendGridAPI.readSubscriptionTracking(&settings, ("replace", "text/plain", "text/html"), into: &mail)
        }
        if var filter = try filters.object("opentrack"), var settings = try filter.object("settings") {
            try SendGridAPI.readOpenTracking(&settings, into: &mail)
        }
        if var filter = try filters.object("clicktrack"), var settings = try filter.object("settings") {
            try SendGridAPI.readClickTracking(&settings, into: &mail)
        }
        if var copy = try enabled("bcc") { mail.bcc += try copy.mailboxes("email") }
        if try enabled("bypass_list_management") != nil {
            mail.suppressionBypass = .init(bounces: true, complaints: true, unsubscribes: true)
        }
        if try enabled("bypass_bounce_management") != nil { mail.suppressionBypass.bounces = true }
        if try enabled("bypass_spam_management") != nil { mail.suppressionBypass.complaints = true }
        if try enabled("bypass_unsubscribe_management") != nil { mail.suppressionBypass.unsubscribes = true }
        filters.ignore("ganalytics", "spamcheck", "dkim", "domainkeys", "gravatar")
        try filters.rejectUnreadFields()
    }

    func checkListLengths(recipients: Int) throws(RequestError) {
        let lists =
            substitutions.map { ("sub.\($0.name)", $0.values) }
            + (sendTimes.isEmpty ? [] : [("send_each_at", sendTimes)])
        guard let (name, values) = lists.first(where: { $1.count != recipients }) else { return }
        throw RequestError(
            .malformed, "\(SendGridHeader.name).\(name)",
            "has \(values.count) values, but there are \(recipients) recipients")
    }

    func personalize(_ mail: inout MailRequest, at index: Int) throws(RequestError) {
        let field = "\(SendGridHeader.name).sub"
        let pairs = try substitutions.map { name, values throws(RequestError) -> NamedValue in
            guard let text = try values[index].scalarText(field) ?? (values[index].isEmpty ? "" : nil) else {
                throw RequestError(.malformed, "\(field).\(name)", "expected a list of strings")
            }
            return (name, text)
        }
        try mail.substitute(Variables(substitutions: pairs, sections: sections, field))
        guard !sendTimes.isEmpty else { return }
        guard let seconds = try sendTimes[index].scalarText(field).flatMap({ Int($0) }) else {
            throw RequestError(.malformed, "\(SendGridHeader.name).send_each_at", "expected Unix times")
        }
        mail.sendAt = DateText.time(unix: seconds)
    }
}

extension Variables {
    /// Builds SendGrid's variables. A substitution's value may refer to a section, and a section may contain substitutions.
    init(substitutions: [NamedValue], sections: [NamedValue], _ field: String) throws(RequestError) {
        try self.init(literal: substitutions, field)
        guard !sections.isEmpty else { return }
        func expanded(_ pairs: [NamedValue], by variables: Variables) throws(RequestError) -> [NamedValue] {
            var room = BodyText.maximumFieldBytes
            return try pairs.map { name, value throws(RequestError) in
                let text = try variables.substituted(value, limit: room)
                room -= min(room, text.utf8.count)
                return (name, text)
            }
        }
        let filled = try expanded(sections, by: self)
        try self.init(literal: filled + expanded(substitutions, by: Variables(literal: filled, field)), field)
        // Each copy processes all sections again, so their full size counts towards the request's limits, even if few are used.
        byteCount = max(byteCount, sections.reduce(0) { $0 + $1.value.utf8.count + 64 })
    }
}
