package import Primitives
internal import Routing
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
    /// The SMTP user or API key that submitted the message; empty if there is none or it is unknown.
    package var user = ""
    /// The upstream itself calls the bounce hard.
    package var isHardBounce = false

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
}

extension Node {
    /// Updates reputation and suppressions from a report. The message itself is finished, and is never sent again.
    mutating func feedbackReceived(_ event: FeedbackEvent, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let upstream = router.upstreams.firstIndex(where: { $0.name == event.upstream }) else { return }
        let domain = event.recipient.domainKey
        if let host = event.remoteHost { router.providers.learn(domain: domain, mxHost: host) }
        let provider = router.providers.provider(of: domain)
        switch event.kind {
        case .delivered:
            router.reputation.record(
                .good, upstream: upstream, provider: provider, reply: "", fromFeedback: true, at: now.instant)
        case .deferred, .bounced:
            let text = String(decoding: event.text, as: UTF8.self)
            let found = router.classifier.classify(
                code: event.code, enhanced: event.enhanced?.description ?? "", text: text,
                provider: router.providers.name(provider), stage: nil)
            let isConfirmed = event.isHardBounce && found.allowsHardBounce
            if event.kind == .bounced, found.replyClass == .badRecipient || isConfirmed {
                let reply = Reply(event.code ?? 550, event.enhanced, text: event.text)
                // If the message is unknown, no earlier delivery to the address can be proved.
                let submitted = event.message?.ulid.time ?? WallTime(milliseconds: 0)
                confirmUnknownUser(
                    event.recipient, reply, provider, upstream: event.upstream, user: event.user, submitted: submitted,
                    isConfirmed: isConfirmed,
                    now, &effects)
            }
            // Throttling counts against the upstream too: although the upstream retries by itself, the mail is delayed.
            guard found.against == .upstream || found.against.isThrottling else { return }
            let codes = [event.code.map { "\($0)" }, event.enhanced?.description].compactMap { $0 }
            router.reputation.record(
                .refused, upstream: upstream, provider: provider, reply: (codes + [text]).joined(separator: " "),
                fromFeedback: true, at: now.instant)
        case .complained:
            // A complaint concerns the message and its sender, so it does not affect the upstream's reputation.
            let words = event.text.isEmpty ? "" : ": " + String(decoding: event.text, as: UTF8.self)
            suppress(
                event.recipient, cause: .complaint, reason: "the recipient complained\(words)",
                upstream: event.upstream, user: event.user, now, &effects)
        }
    }
}
