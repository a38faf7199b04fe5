internal import Primitives
internal import Routing
internal import SMTP

extension Node {

    /// Updates reputation and suppressions from a report. `NodeResending.swift` applies the report to the message itself.
    mutating func feedbackReceived(_ event: FeedbackEvent) {
        guard let upstream = router.index(of: event.upstream) else { return }
        let domain = event.recipient.domainKey
        if let host = event.remoteHost { router.providers.learn(domain: domain, mxHost: host) }
        let provider = router.providers.provider(of: domain)
        // A report does not name the sender.
        let mail = SenderDestinationKey(senderHash: 0, domainHash: event.recipient.domainHash, provider: provider)
        if !event.kind.isRecipientAction, let sent = event.sentAt ?? event.message?.ulid.time {
            router.monitor.recordReport(
                by: upstream, domain: mail.domainHash, sent: sent, isConfirmation: event.kind == .delivered, at: now)
        }
        if event.kind == .bounced {
            flow.count(lateBounce: event, router.meaning(of: event), at: now)
            if !event.isSuperseded { statistics.recordLateBounce(at: now.instant) }
        }
        switch event.kind {
        case .delivered:
            router.monitor.record(.deliveryConfirmed(mail), of: upstream, at: now.instant)
        case .unsubscribed: break
        case .bounced where event.cause?.isProviderSuppression == true: adoptSuppression(event)
        case .deferred, .bounced:
            let found = router.meaning(of: event)
            if event.kind == .bounced, event.cause?.mayBeHardBounce != false {
                suppressIfBadRecipient(event, found, provider)
            }
            outbound.recordReportedFailure(event, found, mail, at: upstream, &router, now)
        case .complained:
            // A complaint concerns the message and its sender, so it does not affect the upstream's reputation.
            let words = event.text.isEmpty ? "" : ": " + String(decoding: event.text, as: UTF8.self)
            if !event.isRecordedAsUnsubscribe {
                suppress(
                    event.recipient, cause: .complaint, reason: "the recipient complained\(words)",
                    upstream: event.upstream, user: event.user)
            }
            countReport(event, provider)
        }
    }

    private mutating func suppressIfBadRecipient(
        _ event: FeedbackEvent, _ found: Classification?, _ provider: ProviderID
    ) {
        let isConfirmed =
            event.cause == .address && !event.isExpiry && found?.allowsHardBounce(status: event.enhanced) != false
        if isConfirmed || found?.replyClass == .badRecipient {
            // If the message is unknown, no earlier delivery to the address can be proved.
            let submitted = event.message?.ulid.time ?? WallTime(milliseconds: 0)
            confirmUnknownUser(
                event.recipient, event.smtpReply, provider, upstream: event.upstream, user: event.user,
                submitted: submitted, isConfirmed: isConfirmed)
        }
        if isConfirmed || [.badRecipient, .badDomain].contains(found?.replyClass) {
            countReport(event, provider, isDomainDead: found?.replyClass == .badDomain)
        }
    }

    /// Applies what one provider remembers to all upstreams. Nothing new has happened, so it counts against nobody.
    private mutating func adoptSuppression(_ event: FeedbackEvent) {
        let isComplaint = event.cause == .earlierComplaint
        guard !event.isRecordedAsUnsubscribe,
            isComplaint || event.cause == .earlierBounce && configuration.suppressions.hardBounces
        else { return }
        suppress(
            event.recipient, cause: isComplaint ? .complaint : .bounce,
            reason: "on the suppression list of \(event.upstream): \(event.reply)", upstream: event.upstream,
            user: event.user)
    }

}
