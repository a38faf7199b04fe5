internal import EventLoop
internal import Feedback
internal import Logging
internal import Node
internal import Platform
internal import Primitives
internal import SMTP
internal import Submission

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
    func start(with host: NodeHost, _ pipeline: Pipeline) {
        let (loop, confirmations) = (host.loop, Batcher<Never, Bool>())
        start(
            NodeCallbacks(
                applyFeedback: { await host.applyFeedback($0) },
                confirmSuppressions: { await confirmations.run([]) { _ in await host.confirmSuppressions() } },
                confirmReports: { await host.confirmReports() },
                submitBounce: { [self] notice in
                    let settings = settings.withLock { $0 }
                    return await withUnsafeContinuation { continuation in
                        loop.spawn { _ in
                            let report = notice.makeBounceMessage(host.allotMessageID(), settings, pipeline.signer)
                            if case .queued = await report.submit(to: pipeline, at: Clock.wall()) {
                                continuation.resume(returning: true)
                            } else {
                                continuation.resume(returning: false)
                            }
                        }
                    }
                },
                log: { record in host.log.log("feedback", .info, record.logFields) },
                storeReports: { [localNode] reports in
                    if let failure = await host.unsubscribe(after: reports) { return .failed(failure) }
                    return await host.record(reports, on: localNode)
                },
                applyToKeptMail: { matches in
                    await withUnsafeContinuation { continuation in
                        loop.spawn { _ in continuation.resume(returning: await host.applyToKeptMail(matches)) }
                    }
                },
                askPeers: { request, node in await loop.perform { await host.askPeers(request, only: node) } }))
    }
}

extension FeedbackRecord {
    /// The log fields, whose keys are stable and match those of other log lines.
    fileprivate var logFields: [LogWriter.Field] {
        var fields: [LogWriter.Field] = [
            .init("id", message.description), .init("to", String(decoding: recipient, as: UTF8.self)),
            .init("upstream", upstream), .init("event", kind.rawValue), .init("by", arrivalChannel),
        ]
        if let cause { fields.append(.init("cause", cause.rawValue)) }
        if let code { fields.append(.init("code", "\(code)")) }
        if let enhanced { fields.append(.init("enhanced", enhanced.description)) }
        if !text.isEmpty { fields.append(.init("reply", String(decoding: text, as: UTF8.self))) }
        if !remoteHost.isEmpty { fields.append(.init("remote", remoteHost)) }
        return fields
    }
}
