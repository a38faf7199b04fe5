/// Classifies a message without a machine-readable report that was sent to the envelope sender of our mail.
enum ReturnedMailKind {
    case failure, delay, complaint
    /// An out-of-office reply, a read receipt or a notice of success.
    case autoReply
    /// Ordinary mail.
    case other

    init(_ message: MessageParts, _ text: BounceText, hasNullSender: Bool) {
        let header = message.header
        // Only the start of the subject is reliable, because the original's subject often follows.
        let subject = NormalizedText(EncodedWordDecoder.decoded(header.value("subject") ?? "").utf8)
        let body = NormalizedText(
            text.linesWithoutEchoedHeaders.joined(separator: [0x20]).prefix(PlainBounce.maximumExcerptBytes))
        let saysFailure = subject.starts(withAny: Self.failureSubjects)
        // Bounces also carry `Auto-Submitted` (RFC 3834 §5), so these fields alone do not identify an auto-reply.
        let isAutomatic =
            header.value("auto-submitted").map { $0.lowercased() != "no" }
            ?? ["x-autoreply", "x-autorespond", "x-auto-response-suppress"].contains { header.value($0) != nil }

        // Google answers with `Re:` when the account has reached a sending limit.
        let saysNotSent = header.isFromMailSystem && body.contains(any: ["your message was not sent"])

        if header.value("x-failed-recipients") != nil || saysNotSent {
            self = .failure
        } else if subject.starts(withAny: ["complaint about message from"]), message.has("message/rfc822") {
            self = .complaint  // Microsoft's Junk Mail Reporting Program.
        } else if subject.starts(withAny: Self.autoReplySubjects) || message.has("message/disposition-notification")
            || isAutomatic && subject.starts(withAny: ["re:"]) && !body.contains(any: Self.failurePhrases)
        {
            self = .autoReply
        } else if !header.isFromMailSystem, !saysFailure, isAutomatic || body.contains(any: Self.outOfOfficePhrases) {
            self = isAutomatic || hasNullSender ? .autoReply : .other
        } else if !header.isFromMailSystem, !saysFailure, !hasNullSender, !body.contains(any: Self.failurePhrases) {
            self = .other
        } else {
            let saysDelay = subject.starts(withAny: Self.delaySubjects) || body.contains(any: Self.delayPhrases)
            self = saysDelay && !body.contains(any: Self.permanentFailurePhrases) ? .delay : .failure
        }
    }

    private static let autoReplySubjects = [
        "auto:", "auto reply", "auto-reply", "autoreply", "auto response", "automatic reply", "out of office",
        "out of the office", "return receipt", "successful mail delivery", "delivered:", "relayed:",
        "delivery status notification (success)", "delivery status notification (relay)",
        "delivery status notification: success",
    ]
    private static let outOfOfficePhrases = [
        "out of office", "out of the office", "on vacation", "on holiday", "i am away",
    ]
    private static let failureSubjects = [
        "undeliver", "returned mail", "failure notice", "delivery failure", "mail delivery failed",
        "delivery status notification",
    ]
    private static let failurePhrases = ["not be delivered", "unable to deliver", "delivery has failed"]
    private static let delaySubjects = [
        "warning", "delayed", "delivery delayed", "delivery status notification (delay)",
    ]
    private static let delayPhrases = [
        "warning only", "warning message only", "only a warning", "not yet been delivered", "has been delayed",
        "is delayed", "will be retried", "will retry", "will keep trying", "attempts will continue",
        "do not need to resend",
    ]
    /// Phrases of a final bounce. They override `delayPhrases`, because a bounce after expiry often quotes a temporary error.
    private static let permanentFailurePhrases = ["this is a permanent", "failed permanently", "given up"]
}

extension HeaderFields {
    var isFromMailSystem: Bool {
        value("x-failed-recipients") != nil
            || NormalizedText((value("from") ?? "").utf8.filter { !"-_. ".utf8.contains($0) })
                .contains(any: ["mailerdaemon", "postmaster", "maildeliver"])
    }
}
