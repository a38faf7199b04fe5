internal import Primitives
internal import Routing
internal import SMTP

/// What an upstream's reports say about that upstream.
extension Router {
    /// Whether another upstream may succeed with a bounced message, and may be given it.
    mutating func deservesResend(_ event: FeedbackEvent) -> Bool {
        let fault = upstreamFaultCause(event)
        guard fault != nil || event.cause == .provider else { return false }
        return fault == .permission || monitor.authoritativeUpstreams & mask(of: [event.upstream]) == 0
    }

    private mutating func upstreamFaultCause(_ event: FeedbackEvent) -> TransactionFailure.Cause? {
        FailoverPolicy.cause(ofReport: event.smtpReply, typed: event.cause, meaning(of: event))
    }

    /// What a deferral means for a later expiry. One that gives no reason leaves the earlier reason in place.
    mutating func deferral(_ event: FeedbackEvent, after earlier: KeptMail.DeferralReason?) -> KeptMail.DeferralReason {
        if upstreamFaultCause(event) != nil { return .blocked }
        return event.receiversReply == nil && event.cause != .mailbox ? earlier ?? .deferred : .deferred
    }

    mutating func meaning(of event: FeedbackEvent) -> Classification? {
        guard let reply = event.receiversReply else { return nil }
        let provider = providers.provider(of: event.recipient.domainKey)
        return classifier.classify(
            code: reply.code, enhanced: reply.enhanced?.description ?? "",
            text: String(decoding: reply.text, as: UTF8.self), provider: providers.name(provider), stage: nil)
    }

    /// Counts a report on kept mail for or against its upstream. Only the kept copy shows who sent the mail. Returns the
    /// ejection that the report causes, if any.
    mutating func recordUpstreamFeedback(
        _ event: FeedbackEvent, on position: Int, of key: MessageKey, _ queue: borrowing MessageQueue,
        _ rules: MailRules, _ now: Now
    ) -> (ejection: UpstreamMonitor.EjectionSummary, failure: TransactionFailure)? {
        guard !event.kind.isRecipientAction, let lane = index(of: event.upstream),
            event.kind != .delivered || !monitor.outliers[lane].isEmpty
        else { return nil }
        let recipient = queue[key].recipients[position]
        let provider = providers.provider(of: recipient.address.domainKey)
        let mail = SenderDestinationKey(
            senderHash: queue[key].senderKey, domainHash: recipient.address.domainHash, provider: provider)
        guard event.kind != .delivered else {
            monitor.record(.retainedMailConfirmed(mail), of: lane, at: now.instant)
            return nil
        }
        guard let cause = upstreamFaultCause(event) else { return nil }
        let failure = TransactionFailure(upstream: lane, reply: event.smtpReply, stage: .finalDot, cause: cause)
        let route = route(of: recipient, key, queue, rules, now)
        let ejected = monitor.blame(
            reported: failure, for: mail, senderAndDestinationNames(of: key, UInt32(position), provider, queue),
            recipient: recipient.address.senderKey(user: ""),
            alternatives: upstreamMask(route: route, isNullSender: false) & monitor.usableUpstreams,
            at: now.instant)
        return ejected.map { ($0, failure) }
    }

    /// The upstreams that accepted a recipient of the message during their silence, and have not reported on it since.
    func overdueUpstreams(of message: borrowing Message) -> Set<String> {
        var names: Set<String> = []
        for recipient in message.recipients where recipient.isUnconfirmed {
            guard let lane = index(of: recipient.upstream), let time = recipient.keptSince else {
                continue
            }
            let mail = SenderDestinationKey(
                senderHash: message.senderKey, domainHash: recipient.address.domainHash, provider: .other)
            if monitor.confirmationWatches[lane].isOverdue(mail, accepted: time) { names.insert(recipient.upstream) }
        }
        return names
    }

    func wasRecentlySilent(
        on recipient: Recipient, within period: Duration, _ clock: ClockState, _ configuration: NodeConfiguration,
        _ now: Now
    ) -> Bool {
        guard configuration.keep.duration != nil, let lane = index(of: recipient.upstream),
            let silence = monitor.confirmationWatches[lane].state.silence,
            silence.concerns(domain: recipient.address.domainHash)
        else { return false }
        return silence.end.map { !configuration.keep.hasPassed(period, since: $0, clock, now) } ?? true
    }

    /// The key of both the gossip record with this node's confirmation counts and the cluster record with the shared state.
    func confirmationKey(_ lane: UpstreamID) -> String { "confirmations/" + upstreams[lane].name }
}
