internal import Primitives
internal import Routing
internal import SMTP

extension Node {
    /// Whether another upstream may succeed with a bounced message, and may be given it.
    mutating func deservesResend(_ event: FeedbackEvent) -> Bool {
        let fault = upstreamsFault(event)
        guard fault != nil || event.cause == .provider else { return false }
        return fault == .permission || router.monitor.authoritative & outbound.lanes.mask(of: [event.upstream]) == 0
    }

    private mutating func upstreamsFault(_ event: FeedbackEvent) -> Failure.Cause? {
        FailoverPolicy.cause(ofReport: event.smtpReply, typed: event.cause, classify(event))
    }

    /// What a deferral means for a later expiry. One that gives no reason leaves the earlier reason in place.
    mutating func deferral(_ event: FeedbackEvent, after earlier: KeptMail.Deferral?) -> KeptMail.Deferral {
        if upstreamsFault(event) != nil { return .blocked }
        return event.receiversReply == nil && event.cause != .mailbox ? earlier ?? .deferred : .deferred
    }

    /// Counts a report on kept mail for or against its upstream. Only the kept copy shows who sent the mail.
    mutating func weigh(_ event: FeedbackEvent, on position: Int, of key: MessageKey) {
        guard !event.kind.isByRecipient, let lane = outbound.lanes.index(of: event.upstream),
            event.kind != .delivered || !router.monitor.outliers[lane].isEmpty
        else { return }
        let recipient = queue[key].recipients[position]
        let provider = router.providers.provider(of: recipient.address.domainKey)
        let mail = MailKey(sender: queue[key].senderKey, domain: recipient.address.destinationKey, provider: provider)
        guard event.kind != .delivered else {
            router.monitor.record(.confirmedKept(mail), of: lane, at: now.instant)
            return
        }
        guard let cause = upstreamsFault(event) else { return }
        let failure = Failure(upstream: lane, reply: event.smtpReply, stage: .finalDot, cause: cause)
        let route = route(of: recipient, key)
        let ejected = router.monitor.blame(
            reported: failure, for: mail, names(of: key, UInt32(position), provider),
            recipient: recipient.address.senderKey(user: ""),
            alternatives: router.mask(route: route, isNullSender: false) & router.monitor.usable, at: now.instant)
        if let ejected { noteEjection(ejected, after: failure) }
    }

    private mutating func classify(_ event: FeedbackEvent) -> Classification? {
        guard let reply = event.receiversReply else { return nil }
        let provider = router.providers.provider(of: event.recipient.domainKey)
        return router.classifier.classify(
            code: reply.code, enhanced: reply.enhanced?.description ?? "",
            text: String(decoding: reply.text, as: UTF8.self), provider: router.providers.name(provider), stage: nil)
    }

    /// Updates reputation and suppressions from a report. `NodeResending.swift` applies the report to the message itself.
    mutating func feedbackReceived(_ event: FeedbackEvent) {
        guard let upstream = router.upstreams.firstIndex(where: { $0.name == event.upstream }) else { return }
        let domain = event.recipient.domainKey
        if let host = event.remoteHost { router.providers.learn(domain: domain, mxHost: host) }
        let provider = router.providers.provider(of: domain)
        // A report does not name the sender.
        let mail = MailKey(sender: 0, domain: event.recipient.destinationKey, provider: provider)
        if !event.kind.isByRecipient, let sent = event.sentAt ?? event.message?.ulid.time {
            router.monitor.recordReport(
                by: upstream, domain: mail.domain, sent: sent, isConfirmation: event.kind == .delivered, at: now)
        }
        switch event.kind {
        case .delivered:
            router.monitor.record(.confirmed(mail), of: upstream, at: now.instant)
        case .unsubscribed: break
        case .bounced where event.cause?.isRemembered == true: adoptSuppression(event)
        case .deferred, .bounced:
            let found = classify(event)
            if event.kind == .bounced, event.cause?.mayBeHard != false {
                judgeAddress(event, found, provider)
            }
            let cause = FailoverPolicy.cause(ofReport: event.smtpReply, typed: event.cause, found)
            if event.kind == .bounced, let cause {
                outbound.lanes[upstream].countLateFailure(at: now.instant)
                router.monitor.record(.reportedFailure(event.smtpReply, cause, provider), of: upstream, at: now.instant)
            }
            // Throttling counts against the upstream too: although the upstream retries by itself, the mail is delayed.
            guard found?.against.isThrottling == true || cause == .block || cause == .permission else { return }
            let recipient = event.recipient.senderKey(user: "")
            router.monitor.record(
                .reportedBlock(mail, reply: event.reply, recipient: recipient), of: upstream, at: now.instant)
        case .complained:
            // A complaint concerns the message and its sender, so it does not affect the upstream's reputation.
            let words = event.text.isEmpty ? "" : ": " + String(decoding: event.text, as: UTF8.self)
            if !event.endsListMail {
                suppress(
                    event.recipient, cause: .complaint, reason: "the recipient complained\(words)",
                    upstream: event.upstream, user: event.user)
            }
            countReport(event, provider)
        }
    }

    private mutating func judgeAddress(_ event: FeedbackEvent, _ found: Classification?, _ provider: ProviderID) {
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
        guard !event.endsListMail,
            isComplaint || event.cause == .earlierBounce && configuration.suppressions.hardBounces
        else { return }
        suppress(
            event.recipient, cause: isComplaint ? .complaint : .bounce,
            reason: "on the suppression list of \(event.upstream): \(event.reply)", upstream: event.upstream,
            user: event.user)
    }
}
