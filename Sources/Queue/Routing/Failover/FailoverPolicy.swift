internal import Primitives
package import SMTP

/// What follows from a 4xx or 5xx reply (`ops/docs/reference/replies.md`, 'What follows from a refusal'). These
/// functions have no state.
package enum FailoverPolicy {
    /// What shows that an upstream which is not declared authoritative has rejected the message as a filter.
    package enum FilterEvidence: Sendable {
        /// It has accepted the sender's mail before, but may just have begun to reject everything.
        case provisional
        /// The mail has waited, and the upstream has not turned out to reject everything.
        case confirmed
    }

    /// The circumstances of one recipient's rejection.
    package struct Context: Sendable {
        package var isDirect = false
        /// For direct delivery and a throttled mailbox, whether the route has another usable upstream.
        package var hasOtherUpstream = false
        package var hasKnownProvider = false
        package var isAuthoritative = false
        package var filterEvidence: FilterEvidence?
        /// Whether the upstream still accepts other mail to this provider (`RejectionWatch`).
        package var deliversOtherMail = false
        /// Whether canaries have taken the mail from another upstream, which might accept it.
        package var isDiverted = false
        package var softBounce = false
        /// Whether the mail is Baton's own report, of whose failure nobody would be told.
        package var isReport = false
        /// Whether another node could take the mail over.
        package var hasPeers = false
        /// The time since the first judgement of this recipient that had `startsBounceGracePeriod`.
        package var elapsedGracePeriod = Duration.zero
        /// Whether the upstream has accepted other mail in that time.
        package var hasDeliveredInGrace = false

        package init() {}
    }

    package enum Action: Hashable, Sendable {
        case bounce
        /// Bounce, and count the address as bad.
        case bounceUnknownUser, bounceUnknownDomain
        /// A final verdict: bounce without trying another upstream, but defer the mail during a bounce storm.
        case bounceUnlessStorm
        case retryLater
        /// The rejection may neither bounce the recipient yet, nor fail over.
        case retrySameUpstream
        /// The same, but soon, and only until the upstream turns out to reject everything.
        case observeFilter
        /// `decide` says what comes next. With `isPermanent`, the recipient bounces if no other upstream accepts it.
        case failOver(TransactionFailure.Cause, isPermanent: Bool)
    }

    /// The action for the recipient, and what the reply shows about the upstream.
    package struct Judgement: Hashable, Sendable {
        package var action = Action.retryLater
        /// Whether the reply may show a fault of the upstream, and not only of this recipient or message.
        package var mayBeUpstreamFault = true
        /// Whether the upstream rejected Baton's account or denied relaying.
        package var deniesAccess = false
        /// Whether the refusal may concern only this node's address.
        package var mayBlockOnlyThisNode = false
        package var blamesDestination = false
        package var lowersReputation = false
        /// Whether this permanent reply is believed only if it is repeated later.
        package var startsBounceGracePeriod = false
        /// What the upstream has against this sender or its mail.
        package var objection: RejectedSenders.RejectionReason?
    }

    /// After this time, "relaying denied", a block or the rejection of a report is believed, if the upstream accepts other mail.
    private static let bounceGracePeriod = Duration.hours(1)
    /// For how long a peer may take blocked mail over. The block may apply only to this node's IP address, and the reply cannot
    /// show that, since NAT may hide the address.
    private static let blockHandoverGracePeriod = Duration.minutes(1)

    package static func judge(_ reply: Reply, at stage: Stage, _ meaning: Classification, _ context: Context)
        -> Judgement
    {
        if context.filterEvidence == .provisional {
            return Judgement(action: .observeFilter, mayBeUpstreamFault: false)
        }
        let isDirect = context.isDirect
        let isFiltered = context.filterEvidence == .confirmed
        let concernsRecipient = meaning.concernsRecipient(reply, at: stage, isDirect: isDirect)
        var result = Judgement(
            mayBeUpstreamFault: !concernsRecipient, blamesDestination: meaning.blamesDestination(reply, at: stage))
        // With direct delivery, one domain's denial of access says nothing about other domains.
        result.deniesAccess =
            !isDirect && meaning.deniesAccess(reply, at: stage, needsProof: context.isAuthoritative || isFiltered)
        let isDoubted =
            result.deniesAccess || meaning.attribution == .upstream && !isFiltered
            || context.isReport && !meaning.callsRecipientBad(reply, at: stage, isDirect: isDirect)
        let isGraceOver = context.elapsedGracePeriod >= bounceGracePeriod && context.hasDeliveredInGrace
        let isFinal = reply.isPermanent && !context.softBounce && (!isDoubted || isGraceOver)
        result.startsBounceGracePeriod = reply.isPermanent && isDoubted
        switch meaning.attribution {
        case .forbidden where reply.isPermanent:
            return Judgement(
                action: isFinal ? .bounceUnlessStorm : .retrySameUpstream, mayBeUpstreamFault: false,
                startsBounceGracePeriod: isDoubted, objection: .forbiddenContent)
        case _ where isFiltered:
            return Judgement(
                action: isFinal ? .bounceUnlessStorm : .retrySameUpstream, mayBeUpstreamFault: false,
                objection: meaning.mentionsSpam ? .spam : .policy)
        case _ where result.deniesAccess:
            result.action = .failOver(.permission, isPermanent: isFinal && meaning.attribution != .account)
        case _ where isDirect && meaning.attribution.isThrottling:
            // Only the site or the domain is slowed down.
            result.action = context.hasOtherUpstream ? .failOver(.permission, isPermanent: false) : .retryLater
        case .concurrency: result.action = .failOver(.permission, isPermanent: false)
        case .pace where stage != .mail && reply.hasRecipientStatus && !reply.namesAccountRate:
            result.mayBeUpstreamFault = false
            // It may be the account's limit after all: Google's relay gives it a mailbox's status.
            result.action = context.hasOtherUpstream ? .failOver(.permission, isPermanent: false) : .retryLater
        case .pace:
            // A provider names the address that it distrusts. A relay host's own limit says nothing about that, and one small
            // domain's limit must not affect the mail to all domains without a known provider.
            let isWide = context.hasKnownProvider || stage == .mail
            result.lowersReputation = isWide && reply.containsIPAddress
            result.mayBlockOnlyThisNode = isWide && reply.mentionsIPAddress
            result.action = .failOver(.permission, isPermanent: false)
        case _ where context.isAuthoritative && reply.isPermanent && !concernsRecipient:
            result.mayBeUpstreamFault = meaning.attribution != .message
            result.objection =
                meaning.mentionsSpam ? .spam : meaning.replyClass == .badRecipient && stage == .rcpt ? nil : .policy
            result.action = isFinal ? .bounceUnlessStorm : .retrySameUpstream
        case .upstream:
            // A provider's customers can have blocks of their own.
            result.lowersReputation = !isDirect || meaning.blocksSourceIPAddress(reply, at: stage)
            result.mayBlockOnlyThisNode =
                reply.isTransient || context.hasPeers && context.elapsedGracePeriod < blockHandoverGracePeriod
            result.action = .failOver(.block, isPermanent: isFinal)
        case .sender:
            result.objection = .sender
            result.action = .failOver(.sender, isPermanent: isFinal)
        case _ where concernsRecipient, _ where isDirect && meaning.replyClass == .sizeOrLimits:
            result.action = isFinal ? bounceAction(for: meaning.replyClass, at: stage) : .retryLater
        case _
        where reply.isTransient && stage != .mail
            && (isDirect && !context.hasOtherUpstream || meaning.isCertainGreylisting):
            result.action = .retryLater
        case _ where reply.isPermanent && meaning.mentionsSpam:
            // An upstream that still delivers other mail is filtering, even if another accepts this message.
            result.mayBeUpstreamFault = !context.deliversOtherMail
            result.objection = .spam
            result.action = .failOver(.spam, isPermanent: isFinal)
        default: result.action = .failOver(.unknown, isPermanent: isFinal)
        }
        if context.isDiverted, [.bounce, .bounceUnknownUser, .bounceUnknownDomain, .retryLater].contains(result.action)
        {
            result.action = .failOver(.unknown, isPermanent: isFinal)
        }
        // With direct delivery, domains without a known provider share one reputation, so one domain's block must not count.
        if isDirect, !context.hasKnownProvider { result.lowersReputation = false }
        return result
    }

    private static func bounceAction(for replyClass: ReplyClass, at stage: Stage) -> Action {
        switch replyClass {
        // The server has not heard of a recipient yet, so it is the sender that it does not know.
        case _ where stage == .mail: .bounce
        case .badRecipient: .bounceUnknownUser
        case .badDomain: .bounceUnknownDomain
        default: .bounce
        }
    }

    // MARK: Reports after the 250

    /// The cause of a reported failure that is specific to the upstream; nil if another upstream would fare no better.
    ///
    /// - Parameter meaning: The meaning of the receiver's reply, if the report has one.
    package static func cause(ofReport reply: Reply, typed type: ReportedCause?, _ meaning: Classification?)
        -> TransactionFailure
        .Cause?
    {
        switch type {
        case .account: .permission
        case .sender: .sender
        // Providers also call it a block when the receiver objects to the content or to the recipient.
        case .block where meaning.map({ $0.attribution == .nothing || $0.attribution.isThrottling }) ?? true: .block
        default: meaning.flatMap { cause(ofReport: reply, $0) }
        }
    }

    package static func cause(ofReport reply: Reply, _ meaning: Classification) -> TransactionFailure.Cause? {
        switch meaning.attribution {
        case .upstream: .block
        case .pace, .concurrency: reply.containsIPAddress ? .block : nil
        case .account: .permission
        // These may also come from the recipient, as for a closed mailing list or a blocked sender, so check the wording.
        case .access: reply.mentions("account", "sending") ? .permission : nil
        case .sender: reply.isAboutAuthentication ? .sender : nil
        default: nil
        }
    }

    // MARK: The next upstream

    /// The best of the route's upstreams that have not been tried.
    package enum RemainingUpstreams: Sendable { case usable, unavailable, disabled, nothing }

    package enum Decision: Sendable {
        case failOver, retryLater, bounce
        /// Fail over if the sender has not used up its second opinions.
        case secondOpinion
    }

    /// Whether a second upstream has rejected mail that the first called spam. That mail bounces.
    package static func confirmsSpam(_ failure: TransactionFailure, after earlier: [TransactionFailure]) -> Bool {
        failure.isUnexplainedRejection && earlier.contains { $0.cause == .spam }
    }

    /// - Parameter wereAllPermanent: Whether all earlier failures of this try were permanent.
    package static func decide(after failure: TransactionFailure, remaining: RemainingUpstreams, wereAllPermanent: Bool)
        -> Decision
    {
        switch remaining {
        case .usable: failure.cause == .spam ? .secondOpinion : .failOver
        // If the message itself may have caused the failure, do not wait for upstreams that an operator has disabled.
        case .disabled where failure.mayConcernMessage, .nothing: wereAllPermanent ? .bounce : .retryLater
        case .unavailable, .disabled: .retryLater
        }
    }
}
