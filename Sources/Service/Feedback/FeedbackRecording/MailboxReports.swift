internal import EventLoop
internal import Feedback
internal import Logging
internal import Primitives
package import SMTP

extension FeedbackRecorder {
    /// Records a message from an upstream's sending mailbox, if it is a report. Returns false if it must be offered again.
    ///
    /// Every recipient knows the `Message-ID`, and so can write a report that matches. Unless a report is authentic, it is only
    /// logged: stored, it would count as a bounce, reach webhooks, and make the true report look like a duplicate.
    ///
    /// - Parameter lastRecipients: The recipients of the last transaction with this `Message-ID` that still count as delivered;
    ///   nil if that cannot be told now.
    package func record(
        mailboxMessage message: [UInt8], of upstream: String, from origin: ReportOrigin,
        lastRecipients: (_ messageID: String) async -> [String]?
    ) async -> Bool {
        let header = DeliveredHeader(message)
        guard let report = ReceivedReport(message: message, hasNullSender: header.hasNullSender) else { return true }
        let isAuthentic = header.isAuthentic(origin)
        var events = report.events(inReplyTo: header.inReplyTo)
        if isAuthentic, let notice = report.wholeMessageFailure, let messageID = header.inReplyTo {
            guard let recipients = await lastRecipients(messageID) else { return false }
            events = recipients.map { recipient in
                var event = ReportedEvent(.bounced, recipient: recipient)
                (event.messageID, event.text, event.cause) = (messageID, notice, .account)
                return event
            }
            if events.isEmpty {
                log.log("feedback-ignored", .info, [.init("upstream", upstream), .init("type", "unmatched")])
            }
        }
        let failures = events.filter { isAuthentic && $0.kind == .bounced }
        let result = await record(failures, upstream: upstream, source: "mailbox")
        guard result.tryAgain == nil else { return false }
        let others = events.filter { !isAuthentic || $0.kind != .bounced }
        for (event, found) in zip(others, await searchDeliveries(others, upstream)) {
            guard let message = found.sent?.message else { continue }
            countEvent("ignored", at: upstream)
            if event.kind == .bounced {
                monitor.recordUnauthenticatedReport(
                    at: upstream, hasUsualAuthor: header.claimsToBe(from: origin), Clock.instant())
            }
            let type = isAuthentic ? event.kind.rawValue : "unauthenticated"
            log.log(
                "feedback-ignored", .info,
                [.init("id", "\(message)"), .init("upstream", upstream), .init("type", type)])
        }
        return true
    }
}

extension ReceivedReport {
    /// The text of a failure notice that names no recipient, such as Google's when the account has reached a sending limit.
    fileprivate var wholeMessageFailure: String? {
        guard let plain, plain.mentionedRecipients.isEmpty, plain.overallResult.kind == .bounced else { return nil }
        return String(decoding: plain.overallResult.text, as: UTF8.self)
    }

    fileprivate func events(inReplyTo: String?) -> [ReportedEvent] {
        guard let messageID = originalMessageID.isEmpty ? inReplyTo : String(decoding: originalMessageID, as: UTF8.self)
        else { return [] }
        return (plain?.mentionedRecipients ?? recipients).filter { !$0.address.isEmpty }.compactMap { recipient in
            var event = event(for: recipient, nil)
            event?.messageID = messageID
            return event
        }
    }
}
