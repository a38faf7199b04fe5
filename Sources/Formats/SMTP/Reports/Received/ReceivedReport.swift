internal import Primitives

/// Another mail system's report on a message that it accepted from us: a delivery status (RFC 3464) or a complaint
/// (RFC 5965) in a `multipart/report` (RFC 6522), or a bounce in plain text.
///
/// The input is untrusted, so parsing is lenient and every size is bounded.
package struct ReceivedReport: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        case deliveryStatus, complaint
        /// An auto-reply, or feedback that is not a complaint. It does not count against a recipient.
        case informational
    }

    /// What the report says about one recipient.
    package struct Recipient: Hashable, Sendable {
        /// The address to which we sent the message; empty if the report omits it.
        package var original: [UInt8] = []
        /// The address at the reporting system, which may have forwarded the message.
        package var final: [UInt8] = []
        /// Nil for actions that are neither success nor failure: `relayed`, `expanded`.
        package var kind: FeedbackKind?
        package var status: EnhancedCode?
        /// The remote server's reply code, if the Diagnostic-Code has the type `smtp`.
        package var code: Int?
        /// The diagnostic code's text without its type and its codes; at most 1 KiB.
        package var text: [UInt8] = []
        /// Host name of the server that gave the diagnostic; empty when the report does not say.
        package var remoteHost = ""

        package init() {}

        /// The address to look for among the original message's recipients.
        package var address: [UInt8] { original.isEmpty ? final : original }
    }

    package var kind = Kind.deliveryStatus
    /// The bounce as parsed from its text. Set instead of `recipients` if there is no usable machine-readable part.
    package var plain: PlainBounce?
    /// The recipients in the machine-readable part.
    package var recipients: [Recipient] = []
    /// The original message's Message-ID, with its angle brackets; empty if the report omits it.
    package var originalMessageID: [UInt8] = []
    /// The original message's envelope sender; empty if the report omits it.
    package var originalSender: [UInt8] = []
    /// `abuse`, `not-spam`, `auto-reply` …; empty for a delivery status.
    package var feedbackType = ""
    /// The original message's header as returned, unstuffed; at most `DeliveryReport.maximumReturnedHeaderSize` bytes.
    package var originalHeader: [UInt8] = []

    package static let maximumRecipients = 1000

    /// Parses a message without dot-stuffing; nil for ordinary mail.
    package init?(message: [UInt8], hasNullSender: Bool = false) {
        let message = MessageParts(message)
        guard readStructured(message) || readPlain(message, hasNullSender: hasNullSender) else { return nil }
        if let original = message.parts.last(where: { ReceivedReport.returnedMessageMediaTypes.contains($0.type) }) {
            readOriginal(original.content)
        }
    }

    /// Whether a `Feedback-Type` calls the message unwanted. `not-spam` withdraws a complaint (RFC 6430), and
    /// `auth-failure` reports a failed SPF, DKIM or DMARC check (RFC 6591).
    package static func isComplaint(feedbackType: String) -> Bool {
        !NormalizedText(feedbackType.utf8).starts(withAny: ["not-spam", "auth-failure"])
    }

    private mutating func readStructured(_ message: MessageParts) -> Bool {
        // Any multipart type is accepted, because gateways wrap reports in `multipart/mixed`.
        guard message.type.type.hasPrefix("multipart/") else { return false }
        if let status = message.parts.first(where: { ReceivedReport.statusMediaTypes.contains($0.type) }) {
            readStatus(status.content)
            return !recipients.isEmpty
        }
        guard let report = message.parts.first(where: { $0.type == "message/feedback-report" }) else { return false }
        return readComplaint(report.content)
    }

    private mutating func readPlain(_ message: MessageParts, hasNullSender: Bool) -> Bool {
        let text = BounceText(message)
        let category = ReturnedMailKind(message, text, hasNullSender: hasNullSender)
        switch category {
        case .other: return false
        case .autoReply: (kind, feedbackType) = (.informational, "auto-reply")
        case .complaint: (kind, feedbackType) = (.complaint, "abuse")
        case .failure, .delay:
            plain = PlainBounce(
                category == .delay ? .deferred : .bounced, text,
                failedRecipients: message.header.values("x-failed-recipients"),
                readsReplies: message.header.isFromMailSystem)
            readOriginal(text.returnedMessage)
        }
        return true
    }

    private static let statusMediaTypes = ["message/delivery-status", "message/global-delivery-status"]
    private static let returnedMessageMediaTypes = [
        "message/rfc822", "text/rfc822-headers", "message/global", "message/global-headers", "message/rfc822-headers",
    ]

    // MARK: Delivery status

    /// Reads the groups of fields: one for the message, then one for each recipient (RFC 3464 §2.1).
    private mutating func readStatus(_ bytes: [UInt8]) {
        var position = 0
        while position < bytes.count, recipients.count < ReceivedReport.maximumRecipients {
            let group = HeaderFields(bytes, in: position..<bytes.count)
            guard group.bodyStart > position else { return }
            position = group.bodyStart
            if group.value("final-recipient") != nil || group.value("original-recipient") != nil
                || group.value("action") != nil
            {
                recipients.append(ReceivedReport.recipient(group))
            }
        }
    }

    private static func recipient(_ fields: HeaderFields) -> Recipient {
        var recipient = Recipient()
        recipient.original = address(fields.value("original-recipient") ?? "")
        recipient.final = address(fields.value("final-recipient") ?? "")
        recipient.status = fields.value("status").flatMap { EnhancedCode(leading: $0.utf8) }
        recipient.remoteHost = host(withoutTypePrefix(fields.value("remote-mta") ?? ""))
        switch fields.value("action")?.split(separator: " ").first?.lowercased() {
        case "failed": recipient.kind = .bounced
        case "delayed": recipient.kind = .deferred
        case "delivered": recipient.kind = .delivered
        case "relayed", "expanded", "deliverable": recipient.kind = nil
        case "expired": recipient.kind = .bounced
        default:
            // The action is missing or not standard, so the status decides.
            recipient.kind = recipient.status.flatMap { [2: .delivered, 4: .deferred, 5: .bounced][$0.class] }
        }
        if let diagnostic = fields.value("diagnostic-code") { read(diagnostic, into: &recipient) }
        return recipient
    }

    /// Reads a Diagnostic-Code such as `smtp; 550 5.1.1 <x@example.com>: user unknown`. Other types are kept as text.
    private static func read(_ diagnostic: String, into recipient: inout Recipient) {
        let isSMTP = diagnostic.lowercased().hasPrefix("smtp")
        let words = Array(withoutTypePrefix(diagnostic).utf8.characterSafePrefix(1024))
        recipient.text = words
        guard isSMTP, let spoken = QuotedReply(words) else { return }
        recipient.code = spoken.code
        if let enhanced = spoken.enhanced { recipient.status = enhanced }
        recipient.text = spoken.text
    }

    /// Reads a feedback report (RFC 5965 §3). Returns false if it has no Feedback-Type.
    private mutating func readComplaint(_ bytes: [UInt8]) -> Bool {
        let fields = HeaderFields(bytes, in: 0..<bytes.count)
        guard let type = fields.value("feedback-type"), !type.isEmpty else { return false }
        feedbackType = String(type.lowercased().prefix(64))
        kind = ReceivedReport.isComplaint(feedbackType: feedbackType) ? .complaint : .informational
        originalSender = ReceivedReport.mailbox(fields.value("original-mail-from") ?? "")
        for named in fields.values("original-rcpt-to").prefix(ReceivedReport.maximumRecipients) {
            var recipient = Recipient()
            recipient.original = ReceivedReport.mailbox(named)
            recipient.kind = kind == .complaint ? .complained : nil
            recipients.append(recipient)
        }
        return true
    }

    private mutating func readOriginal(_ bytes: [UInt8]) {
        let fields = HeaderFields(bytes, in: 0..<bytes.count)
        originalMessageID = Array((fields.value("message-id") ?? "").utf8.prefix(998))
        if originalSender.isEmpty { originalSender = ReceivedReport.mailbox(fields.value("return-path") ?? "") }
        originalHeader = Array(bytes[..<min(fields.bodyStart, bytes.count, DeliveryReport.maximumReturnedHeaderSize)])
    }

    // MARK: Field values

    /// Parses `rfc822; x@example.com`, or `utf-8; gr\x{FC}n@example.com` (RFC 6533 §3).
    private static func address(_ value: String) -> [UInt8] {
        let text = withoutTypePrefix(value)
        guard value.lowercased().hasPrefix("utf-8"), let characters = UniText.decode(Array(text.utf8)) else {
            return mailbox(text)
        }
        return mailbox(String(decoding: characters, as: UTF8.self)[...])
    }

    /// The value without its type prefix, such as `rfc822;`, `dns;` or `smtp;`.
    private static func withoutTypePrefix(_ value: String) -> Substring {
        guard let semicolon = value.unicodeScalars.firstIndex(of: ";") else { return value[...] }
        return Substring(value.unicodeScalars[semicolon...].dropFirst().drop { $0 == " " || $0 == "\t" })
    }

    /// Extracts the address, without angle brackets and surrounding text; empty if it is invalid.
    private static func mailbox(_ text: some StringProtocol) -> [UInt8] {
        var bytes = Array(text.utf8)
        if let open = bytes.firstIndex(of: 0x3c), let close = bytes[open...].firstIndex(of: 0x3e) {
            bytes = Array(bytes[(open + 1)..<close])
        }
        let words = bytes.drop(while: isBlank).prefix { !isBlank($0) }
        do throws(PathError) {
            return try Address(path: words).bytes
        } catch {
            return []
        }
    }

    /// Extracts the host name, without the IP address that some systems append.
    private static func host(_ text: some StringProtocol) -> String {
        let name = text.prefix { $0 != " " && $0 != "(" && $0 != "[" && $0 != "\t" && $0 != "|" }
        return String(name.prefix(255)).lowercased()
    }
}
