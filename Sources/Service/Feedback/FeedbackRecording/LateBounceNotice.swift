internal import Feedback
internal import Node
internal import Primitives
internal import SMTP
internal import Submission
internal import Synchronization

/// A bounce for a failure reported after the 250. The envelope sender was replaced, so only Baton can notify the original sender.
struct LateBounceNotice: Sendable {
    var record: FeedbackRecord
    var envelope: SentMailReader.Envelope
    var sender: Address
    /// The original message's header as the report returned it; empty if it was not returned.
    var originalHeader: [UInt8]
    /// The text of a plain bounce.
    var bounceText: String?

    func makeBounceMessage(_ id: MessageID, _ settings: FeedbackSettings, _ signer: DKIMSigner) -> PendingSubmission {
        let hasReply = record.code != nil || bounceText == nil
        let reply = hasReply ? Reply(record.code ?? 550, record.enhanced, text: record.text) : nil
        var recipient = DeliveryReport.Recipient(
            Address(parsed: record.recipient), .refused, reply: reply,
            remote: record.remoteHost.isEmpty ? record.upstream : record.remoteHost, lastAttempt: record.occurredAt)
        var header = originalHeader
        if header.isEmpty, !envelope.messageIDField.isEmpty {
            header = Array("Message-ID: ".utf8) + envelope.messageIDField + Array("\r\n".utf8)
        }
        let asked = envelope.options(of: record.recipient)
        recipient.original = asked.originalRecipient
        let from = settings.bounces.from ?? "postmaster@\(settings.hostname)"
        var notice = DeliveryReport(
            id: id, date: record.receivedAt, from: Address(parsed: Array(from.utf8)), to: sender,
            reportingHost: settings.hostname, originalID: record.message, arrival: envelope.acceptedAt,
            recipients: [recipient], original: .header(header))
        notice.envelopeID = envelope.options.envelopeID
        notice.quotedExplanation = bounceText ?? ""
        notice.futureRelease = envelope.options.hold
        let content = notice.content()
        var report = Envelope(
            reversePath: nil, recipients: [sender], body: content.body, smtputf8: content.smtputf8)
        report.options.priority = envelope.options.priority
        if envelope.options.tls == .required { report.options.tls = .required }
        var summary = ContentSummary()
        summary.size = UInt64(content.bytes.count)
        summary.hasEightBit = content.body == .eightBit
        var digest = signer.newDigest
        digest?.append(content.bytes)
        return PendingSubmission(
            id: id, envelope: report, content: .inline(content.bytes), summary: summary, digest: digest,
            client: "baton",
            origin: .report)
    }
}

extension FeedbackRecorder {
    /// Returns false if the bounce was not queued.
    func submit(_ notice: LateBounceNotice, _ gateway: any FeedbackGateway) async -> Bool {
        let settings = settings.withLock { $0 }
        return await gateway.submitBounce { notice.makeBounceMessage($0, settings, $1) }
    }
}
