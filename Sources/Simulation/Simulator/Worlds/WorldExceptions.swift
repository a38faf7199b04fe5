import Primitives
import SMTP

/// Why mail may arrive later than with the plain relay, or not at all, and how much later.
extension WorldComparison {
    enum Exception: String {
        /// Not an exception to the guarantee: Baton met a trouble that the plain relay escaped only by its timing.
        case timing
        case verdict, uncertain, suppression, hold, loginWait, backOff, hang
    }

    private static let firstRetry = Duration.seconds(66)
    private static let briefSuppression = Duration.minutes(5)
    private static let longestReturn = Duration.minutes(15)

    func exception(for addressee: PlainRelay.Addressee, _ outcome: Outcome, _ reference: PlainRelay.Delivery)
        -> Exception?
    {
        let own = (hitsByMail[addressee.mailNumber] ?? []).filter { isFatal($0, for: addressee.recipient) }
        guard let time = outcome.deliveredAt else {
            let isRejected = own.contains { wording(of: $0)?.reply.isPermanent == true }
            if isRejected, outcome.isBounced || outcome.isHeld { return outcome.isHeld ? .hold : .verdict }
            if outcome.isHeld { return hasSentSpam ? .hold : nil }
            return outcome.isBounced && maySuppress(addressee) ? .suppression : nil
        }
        if own.contains(where: { $0.step.stage == .finalDot && wording(of: $0) == nil }) { return .uncertain }
        if own.contains(where: { wording(of: $0)?.concernsRecipient == true && !trouble(of: $0).isSessionLimit }) {
            return .verdict
        }
        let mail = world.mail[addressee.mailNumber]
        var deadline = reference.at + Self.tolerance
        var reason: Exception?
        // One wait can lead into the next trouble, so follow them in order of time.
        for hit in hits where hit.step.at <= min(time, deadline) {
            let isOwn = hit.step.mailNumber == addressee.mailNumber && isFatal(hit, for: addressee.recipient)
            guard isOwn || concerns(hit, addressee),
                let (wait, exception) = permittedWait(
                    after: hit, isOwn: isOwn, isHeldBack: reason == .backOff, mail, reference),
                hit.step.at + wait + Self.tolerance > deadline
            else { continue }
            deadline = hit.step.at + wait + Self.tolerance
            reason = exception
        }
        return time <= deadline ? reason : nil
    }

    /// All mail shares the connections and the account. An MX host's throttle or block is taken to be about its whole site,
    /// even if it gives it for one mailbox.
    private func concerns(_ hit: WorldServers.Hit, _ addressee: PlainRelay.Addressee) -> Bool {
        let (trouble, mail) = (trouble(of: hit), world.mail[addressee.mailNumber])
        if trouble.covers(sender: mail.sender, recipients: [addressee.recipient], isSpam: mail.isSpam) { return true }
        if trouble.wording?.namesConnectionLimit == true || trouble.hangsTransactions { return true }
        if claimsAccountLimit(trouble) { return true }
        let domain = World.domain(of: addressee.recipient)
        guard trouble.throttlesOrBlocks || trouble.isNoise && trouble.wording?.throttlesOrBlocks == true else {
            return false
        }
        if world.setup == .direct { return hit.step.recipients.first.map(World.domain) == domain }
        return trouble.isNoise && domain.hasSuffix(".example") && areSmallDomainsBlocking(at: hit)
    }

    /// Whether three domains without a known provider have just named a block. They share one reputation.
    private func areSmallDomainsBlocking(at hit: WorldServers.Hit) -> Bool {
        let recent = hitsByTrouble[hit.troubleNumber, default: []].filter {
            (hit.step.at - .minutes(5)...hit.step.at).contains($0.step.at)
        }
        return wording(of: hit)?.hasLabel("policy-block") == true
            && Set(recent.flatMap(\.step.recipients).map(World.domain)).count >= 3
    }

    /// How long mail in the scope of a trouble may wait after a hit.
    ///
    /// - Parameter isOwn: Whether the hit has failed this very mail.
    /// - Parameter isHeldBack: Whether the mail waits for a test of a throttle or block, which the hit may have been.
    private func permittedWait(
        after hit: WorldServers.Hit, isOwn: Bool, isHeldBack: Bool, _ mail: World.Mail, _ reference: PlainRelay.Delivery
    ) -> (Duration, Exception)? {
        let trouble = trouble(of: hit)
        let timeout = trouble.isSilent ? ClientTimeouts().limit(at: trouble.stage) * 2 : .zero
        // The retry schedule waits at most five times as long as the mail has waited already.
        let retry = max(Self.firstRetry, (hit.step.at + timeout - mail.at) * 6)
        let timeToReturn = min(.minutes(2) + hit.step.at - trouble.period.lowerBound, Self.longestReturn)
        if trouble.isRefusedLogin || trouble.stage == .greeting && trouble.wording?.reply.isPermanent == true {
            return (max(.minutes(1) * world.nodeCount, mail.at < hit.step.at ? retry : .zero), .loginWait)
        }
        if trouble.hangsTransactions, isOwn || areConnectionsHanging(at: hit) {
            return (timeout + (isOwn ? retry : .zero), .hang)
        }
        if trouble.hosts != .all, hasAddressHung(before: hit) { return (max(retry, timeToReturn), .hang) }
        if trouble.hangsTransactions,
            !trouble.covers(sender: mail.sender, recipients: mail.recipients, isSpam: mail.isSpam)
        {
            return nil
        }
        if trouble.throttlesOrBlocks || trouble.mayLookLikeBlock || isNoiseOfSite(trouble)
            || claimsAccountLimit(trouble)
        {
            return (max(timeToReturn, isOwn ? retry : .zero), .backOff)
        }
        if isHeldBack, trouble.stage == .finalDot, case .drop = trouble.symptom { return (timeToReturn, .backOff) }
        let hasTestHung = trouble.isSilent && isHeldBack
        let isLuck =
            switch trouble.pattern {
            case .once: true
            case .always:
                trouble.period.lowerBound > reference.triedAt
                    || trouble.period.upperBound <= reference.triedAt && trouble.stage.isBeforeMail
            case .greylisting, .rateLimit: isOwn
            case .sessionLimit: false
            }
        guard isLuck, isOwn || mail.at <= hit.step.at && (trouble.stage.isBeforeMail || trouble.pattern == .always)
        else { return hasTestHung ? (timeout, .backOff) : nil }
        return (timeout + retry, hasTestHung ? .backOff : .timing)
    }

    /// Whether a relay host says, for mail that it keeps deferring, that the account sends too much.
    private func claimsAccountLimit(_ trouble: Trouble) -> Bool {
        world.setup != .direct && trouble.isNoise && trouble.wording?.namesAccountLimit == true
    }

    private func isNoiseOfSite(_ trouble: Trouble) -> Bool {
        world.setup == .direct && trouble.isNoise && trouble.wording?.throttlesOrBlocks == true
    }

    /// Whether ten messages have been called spam. All senders share one client.
    private var hasSentSpam: Bool {
        hits.count { wording(of: $0)?.hasLabel("content") == true } >= 10
    }

    /// Whether enough transactions hang to fill one node's share of the connections, or a site's.
    private func areConnectionsHanging(at hit: WorldServers.Hit) -> Bool {
        let timeout = ClientTimeouts().limit(at: hit.step.stage)
        return hitsByTrouble[hit.troubleNumber, default: []].count {
            abs(($0.step.at - hit.step.at).inSeconds) < timeout.inSeconds
        } >= 5
    }

    /// Whether the other address of the hit's relay host has lately hung or left a final dot unanswered, and so gets no second sessions.
    private func hasAddressHung(before hit: WorldServers.Hit) -> Bool {
        world.setup == .twoAddresses
            && hits.contains {
                let avoided = $0.step.at...$0.step.at + ClientTimeouts().limit(at: $0.step.stage) + .minutes(5)
                let isUnanswered = trouble(of: $0).isSilent || $0.step.stage == .finalDot && wording(of: $0) == nil
                return $0.step.host != hit.step.host && isUnanswered && avoided.contains(hit.step.at)
            }
    }

    /// Whether a rejection justifies the suppression that has bounced this mail.
    private func maySuppress(_ addressee: PlainRelay.Addressee) -> Bool {
        let time = world.mail[addressee.mailNumber].at
        let rejections = hits.filter { hit in
            guard let wording = wording(of: hit), wording.reply.isPermanent else { return false }
            return hit.step.at <= time && hit.step.recipients.contains(addressee.recipient)
        }
        guard let first = rejections.first?.step.at, let last = rejections.last?.step.at else { return false }
        let isKnown = outcomes.contains { other, outcome in
            other.recipient == addressee.recipient
                && outcome.deliveredAt.map { $0 + .seconds(5) < first && first - $0 < .days(1) } == true
        }
        // Each node may give the address one more chance.
        return !isKnown || last - first >= Self.briefSuppression || time <= last + Self.briefSuppression + .seconds(5)
    }

    /// Whether the hit has failed this recipient of its transaction.
    private func isFatal(_ hit: WorldServers.Hit, for recipient: String) -> Bool {
        hit.step.stage != .rcpt || hit.step.recipients.contains(recipient) || wording(of: hit)?.reply.code ?? 421 == 421
    }
}
