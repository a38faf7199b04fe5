internal import Primitives
internal import Routing
internal import SMTP

/// Gives the recipients that an MX host has not accepted another session within the same try: one from another source address,
/// and one at the next host, as with Postfix's `smtp_mx_session_limit = 2`.
extension Node {
    /// What happens to a recipient instead of what `FailoverPolicy` would decide.
    enum DirectAction {
        case tryAgain(Reply), retryLater(Reply), failOver(Reply)
    }

    private struct Rejection {
        let recipient: UInt32
        let reply: Reply
        let stage: Stage
        /// Nil if the session ended without a reply.
        let meaning: Classification?

        var isBlock: Bool { meaning?.blocksAddress(reply, at: stage) == true }
        var isGreylisting: Bool { meaning?.replyClass == .greylisted }
        var concernsRecipient: Bool { (meaning?.against == .recipient || reply.hasRecipientStatus) && stage != .mail }

        /// Throttling that cannot be about one recipient or domain.
        var throttlesSite: Bool {
            meaning?.against.isThrottling == true && !concernsRecipient
                && (stage == .mail || reply.code == 421 || reply.containsIPAddress)
        }
    }

    /// Records what a direct transaction shows about its site and source address, and plans the next session.
    ///
    /// - Parameter mayDetour: False if some recipients already continue at the same host.
    mutating func reviewDirect(
        _ handed: LaneConnection.Handed, _ source: LaneConnection.Source, _ results: [SMTP.RecipientResult],
        mayDetour: Bool, _ now: Now
    ) -> [UInt32: DirectAction] {
        let (key, lane) = (handed.job, source.lane)
        guard var mail = queue.jobs[key].direct else { return [:] }
        let address = outbound.lanes[lane].sourceAddress(at: source.localAddress) ?? ""
        let site = outbound.lanes[lane].sites.touch(.hosts(mail.hosts.site))
        let rejections = zip(handed.recipients, results).compactMap { rejection(of: $0, $1, handed) }
        let delivered = results.count(where: \.isDelivered)
        // A host that takes some of the recipients does not block the address.
        let blocks = delivered > 0 || mail.isAtNextHost ? [] : rejections.filter(\.isBlock)
        let receiver = receiver(of: key, mail)
        let failed = rejections.count(where: \.reply.isPermanent)
        var found = [SourceWatch.Result.replies(sent: delivered, deferred: rejections.count - failed, failed: failed)]
        if let block = blocks.first { found.append(.blocked(block.reply)) }
        for result in found { router.monitor.record(.source(address, receiver, result), of: lane, at: now.instant) }
        learn(rejections, hasDelivered: delivered > 0, isRepeated: !mayDetour, handed, source, at: site, now)
        guard !rejections.isEmpty else { return [:] }

        let all = outbound.lanes[lane].upstream.sourceAddresses
        let hasOtherSource = !router.monitor.sources[lane].unblocked(all, at: receiver, now.instant).isEmpty
        var actions: [UInt32: DirectAction] = [:]
        func keep(_ rejection: Rejection, stays: Bool) {
            let leaves = !stays && hasOtherUpstream(for: key, than: lane, now)
            actions[rejection.recipient] = leaves ? .failOver(rejection.reply) : .retryLater(rejection.reply)
        }
        // A later try can use an address that is not blocked.
        if hasOtherSource { for block in blocks { keep(block, stays: false) } }
        for rejection in rejections {
            if rejection.isGreylisting, rejection.reply.isTransient {
                queue[queue.jobs[key].message].recipients[Int(rejection.recipient)].greylisting =
                    Greylisting(lane: lane, source: source.localAddress)
                keep(rejection, stays: true)
            } else if rejection.concernsRecipient, rejection.reply.isTransient {
                keep(rejection, stays: true)
            } else if mail.isAtNextHost, let first = mail.detour, isOverruled(rejection, by: first) {
                keep(rejection, stays: first.staying.contains(rejection.recipient))
            } else if rejection.meaning?.against == .access, !rejection.isBlock, !mail.hosts.prefers(source.host) {
                // A backup host denies relaying. The preferred one may be back soon.
                keep(rejection, stays: false)
            }
        }
        guard mayDetour, !mail.isAtNextHost, !results.contains(where: \.isLeftForNextTransaction) else {
            return actions
        }

        var detour = mail.detour ?? DirectTry.Detour(lane: lane)
        var moving = rejections.filter(\.reply.isTransient)
        if !blocks.isEmpty, hasOtherSource, detour.blockedSource == nil {
            moving = blocks
            detour.blockedSource = address
        } else if !moving.isEmpty, let others = mail.hosts.without(source.host),
            outbound.lanes[lane].sites[health: site].hasNextHost(at: now.instant)
        {
            mail.hosts = others
            detour.keptSource = address
        } else {
            return actions
        }
        detour.remote = source.remote
        for rejection in moving {
            detour.replies[rejection.recipient] = rejection.reply
            if rejection.isGreylisting || rejection.concernsRecipient { detour.staying.insert(rejection.recipient) }
            actions[rejection.recipient] = .tryAgain(rejection.reply)
        }
        mail.detour = detour
        queue.jobs[key].direct = mail
        return actions
    }

    /// Whether the first host's deferral counts for more than this reply of the next. Backup hosts are often outdated, and
    /// deny relaying or lack new mailboxes.
    private func isOverruled(_ rejection: Rejection, by first: DirectTry.Detour) -> Bool {
        let against = rejection.meaning?.against
        if rejection.reply.isPermanent, against == .forbidden { return false }
        if first.staying.contains(rejection.recipient) { return true }
        return rejection.reply.isPermanent && against != .recipient && against != .message
    }

    private func rejection(of recipient: UInt32, _ result: SMTP.RecipientResult, _ handed: LaneConnection.Handed)
        -> Rejection?
    {
        let reply: Reply
        switch result.outcome {
        case .delivered, .unanswered, .notSent(.tooManyRecipients, _), .notSent(.notPermitted, _): return nil
        case .deferred(let said), .failed(let said): reply = said
        case .notSent(let reason, let said):
            reply = said.flatMap { $0.isTransient ? $0 : nil } ?? Reply(451, 4, 4, 2, reason.description)
        }
        let message = queue.jobs[handed.job].message
        let meaning = result.reply.map { classify($0, at: result.stage, handed.provider, message, recipient) }
        return Rejection(recipient: recipient, reply: reply, stage: result.stage, meaning: meaning)
    }

    /// - Parameter isRepeated: Whether a lower connection limit has already dealt with the rejections.
    private mutating func learn(
        _ rejections: [Rejection], hasDelivered: Bool, isRepeated: Bool, _ handed: LaneConnection.Handed,
        _ source: LaneConnection.Source, at site: SiteKey, _ now: Now
    ) {
        let lane = source.lane
        let address = outbound.lanes[lane].sourceAddress(at: source.localAddress) ?? ""
        let sender = queue[queue.jobs[handed.job].message].senderKey
        if hasDelivered {
            outbound.lanes[lane].sites.network.heard(at: now.instant)
            outbound.lanes[lane].sites[health: site].accepted(from: address, sender: sender, began: handed.began)
        } else if !isRepeated, queue.jobs[handed.job].direct?.isAtNextHost == false,
            let reply = rejections.first(where: \.throttlesSite)?.reply
        {
            outbound.lanes[lane].sites[health: site].backOff(
                address,
                SiteHealth.BackOff(
                    cause: .throttling, reply: reply.asDeferral, remote: source.remote,
                    sender: reply.containsIPAddress ? nil : sender, since: handed.began, last: now.instant))
        }
    }

    /// Retires a connection that later mail should not use: its host has deferred MAIL, or is a backup that took nothing. Returns
    /// true if the host only limits the messages in one session, so that the job should get a new one.
    mutating func reviewSession(
        _ id: ConnectionID, _ key: JobKey, _ results: [SMTP.RecipientResult], _ now: Now, _ effects: inout [NodeEffect]
    ) -> Bool {
        guard !results.contains(where: \.isDelivered), let first = results.first, let reply = first.reply else {
            return false
        }
        let isUsedUp = reply.isTransient && reply.limitsSession
        let isBackup = outbound.connection(id)?.direct.map { !$0.hosts.prefers($0.host) } == true
        if isUsedUp || isBackup || reply.isTransient && first.stage == .mail { retire(id, now, &effects) }
        guard isUsedUp, results.allSatisfy({ $0.reply == reply }), !queue.jobs[key].hadStaleConnection else {
            return false
        }
        queue.jobs[key].hadStaleConnection = true
        queue.jobs[key].needsFreshConnection = true
        return true
    }

    /// Limits the source address to its other connections at the job's site. Returns false if it has none.
    mutating func reduceSiteConnections(
        for key: JobKey, without id: ConnectionID, _ source: LaneConnection.Source, _ now: Now
    ) -> Bool {
        guard let name = queue.jobs[key].direct?.hosts.site else { return false }
        let lane = source.lane
        let site = outbound.lanes[lane].sites.touch(.hosts(name))
        let address = outbound.lanes[lane].sourceAddress(at: source.localAddress) ?? ""
        let others = outbound.lanes[lane].sites.connections(to: site).count {
            $0 != id && outbound.connections[$0.key].direct?.source == address
        }
        guard others > 0 else { return false }
        outbound.lanes[lane].sites[health: site].limitConnections(of: address, to: others, at: now.instant)
        return true
    }
}

extension SMTP.RecipientResult {
    fileprivate var isLeftForNextTransaction: Bool {
        if case .notSent(.tooManyRecipients, _) = outcome { true } else { false }
    }
}
