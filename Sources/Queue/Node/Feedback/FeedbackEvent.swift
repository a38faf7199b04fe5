package import Primitives
package import SMTP

/// A report on a message from an upstream or mailbox provider, received after the 250. Duplicates are already filtered
/// out.
package struct FeedbackEvent: Hashable, Sendable {
    package var kind: FeedbackKind
    /// Nil if no node remembers the message.
    package var message: MessageID?
    package var upstream: String
    package var recipient: Address
    /// The code of the mailbox provider's reply; nil if the report has only text.
    package var code: Int?
    package var enhanced: EnhancedCode?
    package var text: [UInt8]
    /// The host that gave the reply, which identifies the domain's provider; nil if the report names none.
    package var remoteHost: String?
    /// The complaint is already recorded as an unsubscribe, so it causes no suppression.
    package var isRecordedAsUnsubscribe = false
    /// Whether another upstream gets the message, or has got it.
    package var isSuperseded = false
    /// The SMTP user or API key that submitted the message; empty if there is none or it is unknown.
    package var user = ""
    /// What the provider's type says about a failure or delay; nil if the report has no such type.
    package var cause: ReportedCause?
    /// The address of the client that submitted the message, with or without its port; empty if it is unknown, and
    /// `baton` for Baton's own mail.
    package var client = ""
    /// The message's journal, and the time of the outcome that recorded the upstream's 250; nil if they are unknown.
    package var journal: JournalID?
    package var sentAt: WallTime?
    /// Nil if they are unknown.
    package var categories: MailCategories?

    package init(
        _ kind: FeedbackKind, of message: MessageID?, upstream: String, recipient: Address, code: Int? = nil,
        enhanced: EnhancedCode? = nil, text: [UInt8] = [], remoteHost: String? = nil
    ) {
        self.kind = kind
        self.message = message
        self.upstream = upstream
        self.recipient = recipient
        self.code = code
        self.enhanced = enhanced
        self.text = text
        self.remoteHost = remoteHost
    }

    var smtpReply: Reply { Reply(code ?? (kind == .deferred ? 451 : 550), enhanced, text: text) }

    /// Whether the upstream has given up retrying.
    var isExpiry: Bool { kind == .bounced && (cause == .expiry || hasExpiryCode) }

    /// X.4.7 is "delivery time expired" (RFC 3463 §3.5).
    private var hasExpiryCode: Bool { enhanced?.subject == 4 && enhanced?.detail == 7 }

    /// What the receiver said; nil if the text is the provider's own.
    var receiversReply: (code: Int?, enhanced: EnhancedCode?, text: [UInt8])? {
        guard let cause else { return (code, enhanced, text) }
        guard cause.dependsOnReplyText(hasCodes: code != nil || enhanced != nil) else { return nil }
        return hasExpiryCode
            ? QuotedReply(quotedIn: text).map { ($0.code, $0.enhanced, $0.text) } : (code, enhanced, text)
    }

    var reply: String {
        [code.map { "\($0)" }, enhanced?.description, String(decoding: text, as: UTF8.self)].compactMap { $0 }
            .joined(separator: " ")
    }
}
