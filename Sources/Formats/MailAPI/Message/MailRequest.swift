package import Primitives
package import SMTP
package import Tracking

/// A message that an application wants to send, in any API.
package struct MailRequest: Sendable {
    /// Which suppressions the message ignores. Only suppressions caused by mail from the same API key can be bypassed.
    package struct SuppressionBypass: Sendable {
        package var bounces = false
        package var complaints = false
        package var unsubscribes = false
    }

    /// The prefix of a generated `batch_id`, which groups the copies of one request.
    package static let copyBatchIDPrefix = "copies-"
    /// The limit for all header fields together, in bytes.
    static let maximumHeaderBytes = 1 << 20
    static let maximumLabelBytes = 16 << 10
    static let maximumLabels = 200
    private static let maximumAttachments = 1000
    private static let tooManyLabels = RequestError(
        .malformed, "labels",
        "expected at most \(maximumLabels) labels, with at most \(maximumLabelBytes) bytes in total")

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
    /// The AMP version of the body (`text/x-amp-html`).
    var amp: MessagePart?
    /// Further versions of the body, such as a calendar invitation.
    var alternatives: [(type: MediaType, part: MessagePart)] = []
    var attachments: [Attachment] = []
    /// A complete MIME message. It supplies the content, and its header fields take precedence over the request's.
    var raw: RawMail?
    /// The content of a personalized raw message, split into verbatim segments and texts that may have placeholders.
    var rawSegments: [RawMail.Segment] = []

    /// Mailgun's `recipient-variables`, which ask for a copy for each recipient.
    var personalization: Personalization?
    var variables: Variables?
    var template = TemplateOptions()
    /// The provider's placeholders for unsubscribe links, which only tracking can fill in.
    var unsubscribePlaceholders: [String] = []
    var tracking = TrackingOptions()
    /// Whether providers' control headers apply. False for SMTP mail from a user without `providerHeaders`.
    var obeysProviderHeaders = true
    var isFromSMTP = false

    /// The application's metadata, which is stored with the message and never sent.
    package var labels: [NamedValue] = []
    /// The name and value of each label whose value is encoded JSON.
    var jsonLabels: Set<[String]> = []
    /// SendGrid's `batch_id`, which is a label but no metadata.
    package internal(set) var batchID: String?
    /// Whether the labels have filled a template.
    package internal(set) var areLabelsTemplateData = false
    /// What was ignored, although the message is sent.
    package internal(set) var warnings: [String] = []
    /// The values of the labels that are tags. Reports group mail by tag.
    package var tags: [String] = []
    package var sendAt: WallTime?
    /// A delay from now, as an alternative to `sendAt`.
    package var delay: Duration?
    package var requiresTLS = false
    /// The priority, from -9 to 9 (RFC 6710).
    package var priority: Int8?
    /// Whether the message is only checked, and not sent.
    package var isTest = false
    /// Whether a test message records `accepted` events, as in Mailgun's test mode.
    package var recordsTestEvents = false
    package var suppressionBypass = SuppressionBypass()
    /// Whether it is an error if all recipients are suppressed. Most providers accept such a message, and drop it.
    package var needsUnsuppressedRecipient = false

    /// The size in bytes of header fields that were read and then dropped. They still count towards the request's limits.
    var discardedHeaderBytes = 0
    /// The number of header field names listed so far in Mailgun's `suppress-headers` option.
    var suppressedHeaderCount = 0

    // Set by `check`.
    package private(set) var originators = Originators(ofStuffed: [])
    /// The size of the message in bytes; a lower bound if a text is encoded.
    package private(set) var size = 0
    /// The memory that the message takes besides its shared content, in bytes, including `discardedHeaderBytes`.
    private(set) var fieldBytes = 0
    /// The cost of reading the content once. One step is 32 bytes of the request, or one byte compared with a placeholder.
    private(set) var processingCost = 0
    private var isContentPrepared = false
    /// Whether this is one of the copies of a personalized message, which share their content.
    package private(set) var isPersonalizedCopy = false

    // The tracking edits, set by `planTracking`. If set, each recipient gets a separate copy; if nil, the content is unchanged.
    package internal(set) var trackingPlan: TrackingPlan?
    /// Why raw MIME gets none of the tracking that was wanted.
    package internal(set) var untrackedReason: String?
    package internal(set) var list: String?

    /// The addresses of `to`, `cc` and `bcc`, without duplicates.
    package var recipients: [Address] {
        var seen: Set<[UInt8]> = []
        // An SMTP client has chosen its envelope, in which case may matter (RFC 5321 §2.4).
        return (to + cc + bcc).map(\.address).filter {
            seen.insert(isFromSMTP ? $0.bytes : $0.comparisonKey).inserted
        }
    }

    /// The `To` field as text, for responses that repeat it.
    package var toHeaderText: String { to.map(\.text).joined(separator: ", ") }

    package var sender: Address? { envelopeSender ?? from?.address }

    /// Whether the application composed the MIME structure.
    package var hasRawContent: Bool { raw != nil || !rawSegments.isEmpty }

    /// Whether the message is raw MIME from the application, which may be malformed.
    package var mayNeedRepair: Bool { raw != nil }

    /// The lower-case names of the fields to remove from a raw message.
    package var headerNamesToRemove: [String] { raw?.headerNamesToRemove ?? [] }

    /// The parts in which variables are substituted.
    var textParts: [MessagePart] {
        [text, html, amp].compactMap(\.self) + alternatives.map(\.part) + rawSegments.compactMap(\.text)
    }

    /// - Parameter name: The label name under which the tags are stored: the provider's term for a tag, such as `category`.
    mutating func addTags(_ values: [String], as name: String = "tag") {
        tags += values
        labels += values.map { (name, $0) }
    }

    /// Takes the tags from the labels `category` and `campaign`, for providers whose tags are name-value pairs.
    mutating func takeTagsFromLabels() {
        tags = labels.filter { ["category", "campaign"].contains($0.name) }.map(\.value)
    }

    /// Does the work that all copies of a personalized message share.
    mutating func prepareForCopies() throws(RequestError) {
        guard labels.count <= MailRequest.maximumLabels else { throw MailRequest.tooManyLabels }
        try splitRawMessage()
        try prepareContent()
        isPersonalizedCopy = true
    }

    private mutating func prepareContent() throws(RequestError) {
        // With a template there is no content yet: each copy renders its own bodies later.
        guard !isContentPrepared, template.reference == nil else { return }
        isContentPrepared = true
        guard hasRawContent || !textParts.isEmpty || !attachments.isEmpty else {
            throw RequestError(.malformed, "text", "is missing: expected text, html or an attachment")
        }
        guard attachments.count + alternatives.count <= MailRequest.maximumAttachments else {
            throw RequestError(.tooLarge, "attachments", "expected at most \(MailRequest.maximumAttachments)")
        }
        // Blank alternatives are dropped, because mail readers show the last one even if it is empty.
        if amp?.lineStatistics.isBlank == true, textParts.count > 1 { amp = nil }
        if html?.lineStatistics.isBlank == true, textParts.count > 1 { html = nil }
        if text?.byteCount == 0, textParts.count > 1 { text = nil }
        try normalizeContentIDs()
    }

    /// Validates and sizes the message, so that composing it cannot fail.
    mutating func check(maximumSize: Int) throws(RequestError) {
        try fillAddressesFromRawHeader()
        guard from != nil else { throw RequestError(.malformed, "from", "is missing") }
        guard !to.isEmpty || !cc.isEmpty || !bcc.isEmpty else { throw RequestError(.malformed, "to", "is missing") }
        try renderTemplate()
        try prepareContent()
        try normalizeHeaders()
        try checkLabels()
        let layout = try MessageLayout(self, boundary: MessageLayout.longestBoundary)
        originators = Originators(ofStuffed: DotStuffing.stuffed(layout.header + (raw?.header.bytes ?? [])))
        fieldBytes =
            layout.literalByteCount + labelBytes + (variables?.byteCount ?? 0) + 64 * (headers.count + labels.count)
        fieldBytes += discardedHeaderBytes
        processingCost = layout.sourceByteCount / 32
        if let syntax = variables?.syntax {
            for part in textParts { processingCost += try part.search(for: syntax).processingCost }
        }
        size = layout.size.lowerBound
        if size <= maximumSize, layout.size.upperBound > maximumSize {
            size = MessageWriter(layout).measureSize(upTo: maximumSize)
        }
        guard size <= maximumSize else {
            throw RequestError(.tooLarge, "the message is larger than \(maximumSize) bytes (smtp.maximumMessageSize)")
        }
    }

    mutating func checkLabels() throws(RequestError) {
        dropOversizedLabels()
        guard labelBytes <= MailRequest.maximumLabelBytes, labels.count <= MailRequest.maximumLabels else {
            throw MailRequest.tooManyLabels
        }
    }
}

extension Address {
    /// A key for comparisons, which is equal for addresses that differ only in case.
    var comparisonKey: [UInt8] {
        Array((String(decoding: localPart, as: UTF8.self).lowercased() + "@" + domainKey).utf8)
    }
}
