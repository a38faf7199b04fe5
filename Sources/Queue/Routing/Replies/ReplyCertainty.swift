internal import SMTP

extension Classification {
    /// Phrases that, in a reply to RCPT, prove a mailbox problem even without an enhanced status code.
    private static let mailboxPhrases = [
        "user unknown", "unknown user", "no such user", "no such mailbox", "no such recipient", "unknown recipient",
        "recipient unknown", "user not found", "mailbox not found", "user does not exist", "mailbox does not exist",
        "mailbox full", "mailbox is full",
    ].map { Array($0.utf8) }
    private static let greylistingPhrases = [
        "greylist", "graylist", "grey-list", "gray-list", "grey list", "gray list",
    ]
    .map { Array($0.utf8) }

    /// Whether the status code (RFC 3463 §3.2, §3.3; RFC 7505 §4) or an unmistakable phrase confirms the class.
    func isConfirmed(by enhanced: EnhancedCode?, _ folded: [UInt8], at stage: ReplyStage?) -> Bool {
        switch (attribution, enhanced?.subject, enhanced?.detail) {
        case (.recipient, 1, 1), (.recipient, 1, 3), (.recipient, 1, 6), (.recipient, 1, 10), (.recipient, 2, 1),
            (.recipient, 2, 2), (.domain, 1, 1), (.domain, 1, 2), (.domain, 1, 10):
            true
        case (.recipient, _, _): stage == .rcpt && Self.mailboxPhrases.contains { folded.contains($0) }
        default: replyClass == .greylisted && Self.greylistingPhrases.contains { folded.contains($0) }
        }
    }
}
