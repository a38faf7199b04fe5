internal import Primitives
internal import SMTP
package import Templates
internal import Tracking

/// What the messages of a broadcast have in common, apart from their template.
package struct BulkMail: Sendable {
    package var from: String
    package var replyTo: [String] = []
    package var list: String
    package var tags: [String] = []
    /// The tracking switches; nil uses the configuration's default.
    package var trackOpens, trackClicks: Bool?

    private let name: String
    private let dialect: Dialect
    private let library: TemplateLibrary
    /// Values for the unsubscribe placeholders. They override a contact's attributes, which may hold another provider's link.
    private let links: [(name: String, value: TemplateValue)]

    /// - Parameter name: The template's name, for errors.
    package init(
        from: String, list: String, template name: String, _ content: TemplateContent, layout: TemplateContent?
    ) {
        (self.from, self.list, self.name, dialect) = (from, list, name, content.dialect)
        library = TemplateLibrary(isForBroadcast: true) { wanted, _ in wanted == name ? content : layout }
        links = [Dialect.baton, dialect].flatMap(\.unsubscribeNames).map { ($0.key.lowercased(), .text($0.value)) }
    }

    /// Builds the message for one recipient. If the template has no unsubscribe placeholder, the link is added as a footer.
    package func call(to address: String, _ values: [(name: String, value: TemplateValue)], maximumSize: Int)
        throws(RequestError) -> MailCall
    {
        var mail = MailRequest()
        (mail.from, mail.replyTo) = try (Mailbox.one(from, "from"), Mailbox.list(replyTo, "replyTo"))
        mail.to = [try Mailbox(address: address, "to")]
        (mail.template.library, mail.template.values) = (library, values + links)
        mail.template.setName(name, "template")
        mail.addTags(tags)
        (mail.priority, mail.needsUnsuppressedRecipient) = (-4, true)
        (mail.tracking.opens, mail.tracking.clicks) = (trackOpens, trackClicks.map { $0 ? .html : .none })
        try mail.tracking.setList(list, "list")
        mail.tracking.footer = .init()
        if dialect == .mailgun { mail.unsubscribePlaceholders = MailgunOptions.unsubscribePlaceholders }
        if dialect != .baton { mail.unsubscribePlaceholders.append(TrackingOptions.placeholder) }
        return try MailCall(mail, maximumMessageSize: maximumSize)
    }

    /// The template variables that are printed but have no value in `values`.
    package func missingNames(in values: [(name: String, value: TemplateValue)]) throws(RequestError) -> [String] {
        try library.render(name, version: nil, values + links, field: "template").output.missing
    }

    /// The first merge tag of Mailchimp (`*|FNAME|*`) or Mailgun (`%recipient.name%`) in a template, which recipients
    /// would see unreplaced.
    package static func foreignTag(in content: TemplateContent) -> String? {
        for source in TemplatePart.allCases.compactMap({ content[$0] }) {
            for (opening, closing) in [("*|", "|*"), ("%recipient.", "%")] {
                for rest in source.split(bytes: opening, omittingEmptySubsequences: false).dropFirst() {
                    let name = rest.utf8.prefix(65).prefix { $0 > 0x20 && $0 != closing.utf8.first }
                    guard !name.isEmpty, rest.utf8.dropFirst(name.count).starts(with: closing.utf8) else { continue }
                    return opening + String(decoding: name, as: UTF8.self) + closing
                }
            }
        }
        return nil
    }
}
