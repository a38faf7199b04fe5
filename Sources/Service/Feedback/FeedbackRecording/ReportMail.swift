package import Feedback
internal import Logging
internal import Primitives
package import SMTP
internal import Synchronization

extension FeedbackRecorder {
    package var reportDomain: String? { settings.withLock { $0.reportDomain } }

    /// Records a report that was mailed to a tagged sender, and returns the reply to its client.
    package func receive(_ report: ReceivedReport, about tag: EnvelopeTags.Tag) async -> Reply {
        if report.kind == .informational {
            log.log(
                "feedback-ignored", .info,
                [.init("id", "\(tag.message)"), .init("upstream", tag.upstream), .init("type", report.feedbackType)])
        } else if let reason = await record(report, about: tag).tryAgain {
            return Reply(451, 4, 3, 0, "The report cannot be recorded now: \(reason)")
        }
        return Reply(250, 2, 0, 0, "Ok: report recorded")
    }

    private func record(_ report: ReceivedReport, about tag: EnvelopeTags.Tag) async -> RecordingResult {
        func record(_ recipients: [ReceivedReport.Recipient]) async -> RecordingResult {
            await self.record(
                recipients.compactMap { report.event(for: $0, tag) }, upstream: tag.upstream, source: "report",
                header: report.originalHeader, quote: report.plain?.explanationExcerpt)
        }
        guard tag.recipient == nil else { return await record(report.soleRecipient.map { [$0] } ?? []) }
        let taken = await record(
            (report.plain?.mentionedRecipients ?? report.recipients).filter { !$0.address.isEmpty })
        guard let plain = report.plain, taken.new + taken.known == 0, taken.tryAgain == nil else { return taken }
        // The report names none of the recipients, but the sender must still be notified of the failure.
        return await record([plain.overallResult])
    }
}

extension ReceivedReport {
    /// The outcome of a transaction with one recipient, whom the report may name by a forwarding address or not at all.
    fileprivate var soleRecipient: Recipient? {
        if let plain {
            var summary = plain.overallResult
            // The address to which the quoted reply belongs.
            summary.final = plain.mentionedRecipients.first { $0.code != nil }?.final ?? []
            return summary
        }
        guard kind == .complaint, recipients.isEmpty else { return recipients.first { $0.kind != nil } }
        var anonymous = Recipient()
        anonymous.kind = .complained
        return anonymous
    }

    func event(for recipient: Recipient, _ tag: EnvelopeTags.Tag?) -> ReportedEvent? {
        guard let kind = recipient.kind else { return nil }
        // An address in free text must not stand in for the one that the tag identifies.
        let address = plain != nil && tag?.recipient != nil ? [] : recipient.address
        var event = ReportedEvent(kind, recipient: String(decoding: address, as: UTF8.self))
        event.tag = tag
        // The event id omits the address, so that every node recognizes a repeated report even if it names another address.
        if let tag, let index = tag.recipient { event.eventID = "\(tag.message)/\(index)/\(kind.rawValue)" }
        if kind != .complained { event.finalRecipient = String(decoding: recipient.final, as: UTF8.self) }
        event.code = recipient.code
        event.enhanced = recipient.status
        event.text = kind == .complained ? feedbackType : String(decoding: recipient.text, as: UTF8.self)
        event.remoteHost = recipient.remoteHost
        // Free text is too uncertain to suppress an address or to lower an upstream's reputation.
        event.isOnlyRecorded = plain != nil && recipient.code == nil
        return event
    }
}
