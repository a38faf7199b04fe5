internal import Primitives
internal import SMTP
package import Templates
internal import Tracking

/// What the messages of a broadcast have in common, apart from their template.
package struct BulkMail: Sendable {
    package var from: String
    package var replyTo: [String] = []
    package var list: String
    /// The list's API key.
    package var apiKeyName = ""
    /// Identifies the broadcast in `Feedback-ID`.
    package var campaignID = "test"
    package var tags: [String] = []
    /// The tracking switches; nil uses the configuration's default.
    package var trackOpens, trackClicks: Bool?

    private let templateName: String
    private let dialect: Dialect
    private let unsubscribePlaceholders: [String]
    private let library: TemplateLibrary
    /// Values for the unsubscribe placeholders. They override a contact's attributes, which may hold another provider's link.
    private let unsubscribeLinkValues: [(name: String, value: TemplateValue)]

    /// - Parameter name: The template's name, for errors.
    package init(
        from: String, list: String, template name: String, _ content: TemplateContent, layout: TemplateContent?
    ) {
        (self.from, self.list, self.templateName, dialect) = (from, list, name, content.dialect)
        library = TemplateLibrary(isForBroadcast: true) { wanted, _ in wanted == name ? content : layout }
        unsubscribeLinkValues = [Dialect.baton, dialect].flatMap(\.unsubscribePlaceholders).map {
            ($0.key.lowercased(), .text($0.value))
        }
        let own: [Dialect: [String]] = [
            .mailgun: MailgunOptions.unsubscribePlaceholders, .sendgrid: SendGridAPI.unsubscribePlaceholders,
        ]
        unsubscribePlaceholders =
            [TrackingOptions.unsubscribePlaceholder] + (own[dialect] ?? []) + dialect.unsubscribePlaceholders.values
    }

    /// Builds the message for one recipient. If the template has no unsubscribe placeholder, the link is added as a footer.
    package func makeMailCall(to address: String, _ values: [(name: String, value: TemplateValue)], maximumSize: Int)
        throws(RequestError) -> MailCall
    {
        var mail = MailRequest()
        (mail.from, mail.replyTo) = try (Mailbox.parseSingle(from, "from"), Mailbox.parseList(replyTo, "replyTo"))
        mail.to = [try Mailbox(address: address, "to")]
        (mail.template.library, mail.template.values) = (library, values + unsubscribeLinkValues)
        mail.template.setName(templateName, "template")
        mail.addTags(tags)
        (mail.priority, mail.needsUnsuppressedRecipient) = (-4, true)
        (mail.tracking.tracksOpens, mail.tracking.clickScope) = (trackOpens, trackClicks.map { $0 ? .html : .none })
        try mail.tracking.setList(list, "list")
        mail.tracking.footer = .init()
        (mail.unsubscribePlaceholders, mail.template.derivesTextFromHTML) = (unsubscribePlaceholders, true)
        mail.headers = listHeaderFields(domain: mail.from?.address.withASCIIDomain.domainKey ?? "")
        return try MailCall(mail, maximumMessageSize: maximumSize)
    }

    /// `List-Id` (RFC 2919), `Precedence`, which stops automatic replies (RFC 3834 §2), and Gmail's `Feedback-ID`.
    private func listHeaderFields(domain: String) -> [NamedValue] {
        func digest(_ text: String) -> String { hexadecimal(Array(SHA256.hash(Array(text.utf8)).prefix(5))) }
        let isAtom = list.unicodeScalars.allSatisfy { $0.isASCII && ($0.properties.isXIDContinue || $0 == "-") }
        // Gmail requires the sender ID in `Feedback-ID` to have 5 to 15 characters.
        let (label, sender) = (isAtom ? list : digest(list), digest(apiKeyName))
        return [
            ("List-Id", "<\(label).\(sender).\(domain)>"), ("Precedence", "bulk"),
            ("Feedback-ID", "\(campaignID):\(label):\(sender)"),
        ]
    }

    /// Renders the template for one recipient, and looks for mistakes in the result.
    package func review(_ values: [(name: String, value: TemplateValue)]) throws(RequestError) -> ContentReview {
        ContentReview(
            try library.render(templateName, version: nil, values + unsubscribeLinkValues, field: "template").output,
            placeholders: unsubscribePlaceholders
        )
    }

    /// The first merge tag of Mailchimp (`*|FNAME|*`) or Mailgun (`%recipient.name%`) in a template, which recipients
    /// would see unreplaced.
    package static func foreignMergeTag(in content: TemplateContent) -> String? {
        let marks = [("*|", "|*"), ("%recipient.", "%")]
        return TemplatePart.allCases.lazy.compactMap { content[$0] }.compactMap { source in
            ContentReview.firstTag(in: source, between: marks) { !$0.contains { $0 <= 0x20 } }
        }.first
    }
}
