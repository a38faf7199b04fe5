internal import EventLoop
internal import Feedback
internal import Logging
internal import Primitives
package import SMTP

extension RelayHandle {
    /// Records a message from an upstream's sending mailbox, if it is a report. Returns false if it must be offered again.
    ///
    /// Every recipient knows the `Message-ID`, and so can write a report that matches. Unless a report is authentic, it is only
    /// logged: stored, it would count as a bounce, reach webhooks, and make the true report look like a duplicate.
    package func record(mailboxMessage message: [UInt8], of upstream: String, from origin: ReportOrigin) async -> Bool {
        let header = DeliveredHeader(message)
        guard let report = ReceivedReport(message: message, hasNullSender: header.hasNullSender) else { return true }
        let (events, isAuthentic) = (report.events(inReplyTo: header.inReplyTo), header.isAuthentic(origin))
        let failures = events.filter { isAuthentic && $0.kind == .bounced }
        let result = await feedback.record(failures, upstream: upstream, source: "mailbox")
        guard result.tryAgain == nil else { return false }
        let others = events.filter { !isAuthentic || $0.kind != .bounced }
        for (event, found) in zip(others, await feedback.searchDeliveries(others, upstream)) {
            guard let message = found.sent?.message else { continue }
            feedback.countEvent("ignored", at: upstream)
            if event.kind == .bounced {
                feedback.monitor.recordUnauthenticatedReport(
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
