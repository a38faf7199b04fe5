internal import EventStore
package import Feedback
package import MailEvents
internal import MailHistory
internal import Primitives
internal import Routing
internal import SMTP

extension MatchedReport {
    /// The event that takes the report to the history and to webhooks.
    func mailEvent(recordedBy node: String, _ settings: FeedbackSettings) -> MailEvent {
        var mailEvent = MailEvent(record, user: user, node: node)
        // An application would stop writing to the whole group after a hard bounce.
        if mailEvent.kind == .bounced, concernsForwardedAddress { mailEvent.cause = .soft }
        // If the mail was first sent to an upstream without feedback, that `250` has already produced a delivery event.
        let interceptRepeat =
            mailEvent.kind == .delivered
            && notes.contains { $0.kind == .resent && settings.formatsByUpstream[$0.upstream] == nil }
        // Senders must not learn of the archive copy.
        let isArchive = settings.recipientPolicy.isArchive(Address(parsed: record.recipient))
        let isDoubtful = mailEvent.kind == .unsubscribed && !isRecipientVerified
        if mailEvent.kind == .complained { mailEvent.report?.source += MailNote.uncountedSuffix }
        if interceptRepeat || isDoubtful || isArchive || record.isSuperseded || isDuplicate
            || event.isBounceWithoutRecipient
        {
            mailEvent.kind = .relayed
        }
        return mailEvent
    }
}

extension MailEvent {
    package init(_ record: FeedbackRecord, user: String, node: String) {
        let text = String(decoding: record.text, as: UTF8.self)
        let kind: Kind =
            switch record.kind {
            case .delivered: .delivered
            case .deferred: .deferred
            case .bounced: .bounced
            case .complained: .complained
            case .unsubscribed: .unsubscribed
            }
        self.init(
            kind, of: MessageFacts(record.message, user: user, flags: .partial),
            to: String(decoding: record.recipient, as: UTF8.self), at: record.receivedAt,
            serial: kind == .deferred ? MailEvent.serial(of: record.eventID + text) : 1)
        (upstream, code, enhanced, reply) = (
            record.upstream, record.code ?? 0, record.enhanced?.description ?? "", text
        )
        var report = UpstreamReportDetails(kind: kind.rawValue, at: record.occurredAt)
        (report.source, report.host, report.node) = (record.arrivalChannel, record.remoteHost, node)
        report.isSuperseded = record.isSuperseded
        self.report = report
        if kind == .unsubscribed { linkOrListName = MailingList.wildcardName }
        guard kind == .bounced else { return }
        cause = Cause(of: record)
        if record.cause?.isProviderSuppression == true { self.kind = .suppressed }
    }
}

extension MailEvent.Cause {
    fileprivate init(of bounce: FeedbackRecord) {
        let hasReply = bounce.cause?.dependsOnReplyText(hasCodes: bounce.code != nil || bounce.enhanced != nil) ?? true
        switch bounce.cause {
        case .earlierBounce: self = .suppression
        case .earlierComplaint: self = .complaint
        case .earlierUnsubscribe: self = .unsubscribe
        case let cause where hasReply && cause?.mayBeHardBounce != false:
            self.init(
                bounce: String(decoding: bounce.text, as: UTF8.self), code: bounce.code,
                enhanced: bounce.enhanced?.description ?? "",
                isCalledHard: cause == .address)
        case let cause: self = cause == .address ? .hard : .soft
        }
    }
}
