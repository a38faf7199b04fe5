package import Primitives
package import SMTP
package import Tracking

/// A message that an application wants to send, in any API.
package struct MailRequest: Sendable {
    /// Which entries of the suppression list the message ignores, among those that its key's mail caused.
    package struct Bypass: Sendable {
        package var bounces = false
        package var complaints = false
    }

    /// The prefix of a generated `batch_id`, which groups the copies of one request.
    package static let copiesBatchPrefix = "copies-"
    /// In bytes, for all header fields together.
    static let maximumHeader = 1 << 20
    private static let maximumLabelBytes = 16 << 10
    private static let maximumLabels = 200
    private static let maximumAttachments = 1000

    package var from: Mailbox?
    /// Where bounces go, if not to `from`.
    package var envelopeSender: Address?
    package var to: [Mailbox] = []
    package var cc: [Mailbox] = []
    package var bcc: [Mailbox] = []
    package var replyTo: [Mailbox] = []
    package var subject: String?
    package var headers: [NamedValue] = []

    var text: MessagePart?
    var html: MessagePart?
    /// `text/x-amp-html`
    var amp: MessagePart?
    /// Further versions of the body, such as a calendar invitation.
    var alternatives: [(type: MediaType, part: MessagePart)] = []
    var attachments: [Attachment] = []
    /// A whole MIME message, which replaces the content and every header field that it has.
    var raw: RawMail?
    /// The content of a raw message that is personalized.
    var entity: [RawMail.Segment] = []

    /// Mailgun's `recipient-variables`, which ask for a copy for each recipient.
    var personalization: Personalization?
    var variables: Variables?
    var template = TemplateOptions()
    /// Placeholders that only the provider can fill in.
    var unsubscribePlaceholders: [String] = []
    var tracking = TrackingOptions()
    /// False for SMTP mail from a user without `providerHeaders`.
    var obeysProviderHeaders = true

    /// Stored with the message for the application, and never sent.
    package var labels: [NamedValue] = []
    /// The values of those labels by which reports group mail.
    package var tags: [String] = []
    package var sendAt: WallTime?
    /// From now, instead of `sendAt`.
    package var delay: Duration?
    package var requiresTLS = false
    /// -9 to 9 (RFC 6710).
    package var priority: Int8?
    /// It is checked, but not sent.
    package var isTest = false
    /// Mailgun's test mode records `accepted` events.
    package var hasTestEvents = false
    package var bypass = Bypass()
    /// Whether it is an error if all recipients are suppressed. Most providers accept such a message, and drop it.
    package var needsUnsuppressedRecipient = false

    // Set by `check`.
    package private(set) var originators = Originators(ofStuffed: [])
    /// The size of the message in bytes; a lower bound if a text is encoded.
    package private(set) var size = 0
    /// The memory that it takes besides the shared content, in bytes.
    private(set) var fieldBytes = 0
    private var isContentPrepared = false
    /// Whether other messages share its content.
    package private(set) var isCopy = false

    // Set by `planTracking`.
    /// Nil if the content is sent as it is. Otherwise each recipient gets a copy.
    package internal(set) var plan: TrackingPlan?
    package internal(set) var list: String?

    package init() {}

    /// Without duplicates.
    package var recipients: [Address] {
        var seen: Set<[UInt8]> = []
        return (to + cc + bcc).map(\.address).filter { seen.insert($0.key).inserted }
    }

    /// For responses that repeat it.
    package var toText: String { to.map(\.text).joined(separator: ", ") }

    package var sender: Address? { envelopeSender ?? from?.address }

    /// Whether the application composed the MIME structure.
    package var hasRawContent: Bool { raw != nil || !entity.isEmpty }

    /// The lower-case names of the fields to remove from a raw message.
    package var removedFields: [String] { raw?.removedFields ?? [] }

    /// The parts in which variables are substituted.
    var texts: [MessagePart] {
        [text, html, amp].compactMap(\.self) + alternatives.map(\.part) + entity.compactMap(\.text)
    }

    /// - Parameter name: What the provider calls a tag.
    mutating func addTags(_ values: [String], as name: String = "tag") {
        tags += values
        labels += values.map { (name, $0) }
    }

    /// For providers whose tags are named values: by convention, these names say what kind of mail it is.
    mutating func takeTagsFromLabels() {
        tags = labels.filter { ["category", "campaign"].contains($0.name) }.map(\.value)
    }

    /// Does the work that all copies of a personalized message share.
    mutating func prepareForCopies() throws(RequestError) {
        try splitRawMessage()
        try prepareContent()
        isCopy = true
    }

    private mutating func prepareContent() throws(RequestError) {
        // Each copy renders its own bodies later.
        guard !isContentPrepared, template.reference == nil else { return }
        isContentPrepared = true
        guard hasRawContent || !texts.isEmpty || !attachments.isEmpty else {
            throw RequestError(.malformed, "text", "is missing: expected text, html or an attachment")
        }
        guard attachments.count + alternatives.count <= MailRequest.maximumAttachments else {
            throw RequestError(.tooLarge, "attachments", "expected at most \(MailRequest.maximumAttachments)")
        }
        // Mail readers show the last alternative, even if it is empty.
        if amp?.lines.isBlank == true, texts.count > 1 { amp = nil }
        if html?.lines.isBlank == true, texts.count > 1 { html = nil }
        if text?.count == 0, texts.count > 1 { text = nil }
        try normalizeContentIDs()
    }

    /// Validates and sizes the message, so that composing it cannot fail.
    mutating func check(maximumSize: Int) throws(RequestError) {
        try completeFromRawHeader()
        guard from != nil else { throw RequestError(.malformed, "from", "is missing") }
        guard !to.isEmpty || !cc.isEmpty || !bcc.isEmpty else { throw RequestError(.malformed, "to", "is missing") }
        try renderTemplate()
        try prepareContent()
        try normalizeHeaders()
        let labelBytes = labels.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count }
        guard labelBytes <= MailRequest.maximumLabelBytes, labels.count <= MailRequest.maximumLabels else {
            throw RequestError(
                .malformed, "labels",
                "expected at most \(MailRequest.maximumLabels) labels, with at most \(MailRequest.maximumLabelBytes) bytes in total"
            )
        }
        let layout = try MessageLayout(self, boundary: MessageLayout.longestBoundary)
        originators = Originators(ofStuffed: DotStuffing.stuffed(layout.header + (raw?.header.bytes ?? [])))
        fieldBytes = layout.literalBytes + labelBytes + (variables?.size ?? 0) + 64 * (headers.count + labels.count)
        size = layout.size.lowerBound
        if size <= maximumSize, layout.size.upperBound > maximumSize {
            size = MessageWriter(layout).measure(upTo: maximumSize)
        }
        guard size <= maximumSize else {
            throw RequestError(.tooLarge, "the message is larger than \(maximumSize) bytes (smtp.maximumMessageSize)")
        }
    }
}

extension Address {
    /// Equal for addresses that differ only in the case of their domain.
    var key: [UInt8] { Array(localPart) + [0x40] + domainKey.utf8 }
}
