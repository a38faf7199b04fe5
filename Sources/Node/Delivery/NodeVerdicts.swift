internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// What one transaction says of its upstream, beside what it says of each recipient.
private struct TransactionEvidence {
    /// Whom another upstream may take: refused for the upstream's sake, or before any recipient was looked at.
    var refused: [(recipient: UInt32, verdict: Verdict)] = []
    /// Refused for good because of the content, or without a cause: one other upstream may judge it.
    var doubtful: [(recipient: UInt32, reply: Reply, isSpam: Bool)] = []
    /// The latest words that are no matter of recipients.
    var refusal: Reply?
    /// Those words are about the recipients' domain, which can't be reached or has trouble.
    var isOfDestination = false
    /// Our account there, or our right to relay, was refused.
    var isAccessRefused = false
    /// The provider's words against this upstream.
    var against: Reply?
    var tooFastAt: Stage?
    /// A refusal that may concern only this node's address.
    var denial: Reply?
    var isAnswered = false
    var delivered = 0
    /// It took a recipient whom it had refused for our account's sake.
    var hasAccessAgain = false
    /// Whose mailboxes do not exist.
    var hardBounces: [(recipient: UInt32, reply: Reply)] = []
}

/// From replies to verdicts: what each recipient's result means, and what is learnt of the upstream.
extension Node {
    /// After this long a repeated refusal of our right to relay is believed to be about the message, if the upstream took
    /// other mail meanwhile.
    private static let accessBelievedAfter = Duration.hours(1)
    /// How long a node defers a blocked recipient instead of bouncing it, so that a peer can take the mail over.
    private static let blockBelievedAfter = Duration.minutes(1)

    /// Ends one transaction: decides recipients, or lets the job go on with another upstream or connection.
    mutating func settle(
        _ handed: LaneConnection.Handed, _ source: LaneConnection.Source, results: [SMTP.RecipientResult],
        isStale: Bool,
        _ now: Now, _ effects: inout [NodeEffect]
    ) {
        let transaction = outbound.transactions.remove(SlabKey(number: handed.id))
        let lane = source.lane
        if handed.isRetry { outbound.lanes[lane].busyRetries -= 1 }
        if isStale {
            router.limits.giveBack(
                upstream: lane, provider: handed.provider, recipients: handed.recipients.count, at: now.instant)
        } else {
            router.limits.finished(upstream: lane, provider: handed.provider, at: now.instant)
            router.limits.refundBudget(
                upstream: lane, recipients: handed.recipients.count, accepted: results.count(where: \.isDelivered))
        }
        if let orphan = transaction?.orphan {
            return orphanEnded(
                orphan, results, source, now, &effects)
        }
        guard queue.jobs.contains(handed.job) else { return }
        let key = queue.jobs[handed.job].message
        let isStopping = queue[key].pendingCommand != nil
        // Once: a second dead connection is as good as a refusal. One that only waited behind another has tried none.
        let isStale = isStale && (handed.isAhead || !queue.jobs[handed.job].hadStaleConnection)
        if isStale, !handed.isAhead {
            queue.jobs[handed.job].hadStaleConnection = true
            queue.jobs[handed.job].needsFreshConnection = true
        }
        var settlement = Settlement(
            message: key, job: handed.job, attempt: handed.attempt, upstream: outbound.lanes[lane].upstream.name,
            remote: source.remote, verdicts: [])
        settlement.isReportedOn = source.isReportedOn
        settlement.facts = DeliveryFacts(
            queued: handed.began - handed.queued, transaction: now.instant - handed.began, provider: handed.provider)
        if !isStale, let reason = reasonToRepeat(results, handed, lane) {
            settlement.verdicts = zip(handed.recipients, results).map { ($0, .notSent($1.reply, reason)) }
            settlement.continuing = handed.recipients
            return finish(&settlement, now, &effects)
        }
        if let id = transaction?.connection, !results.allSatisfy(\.isDelivered) {
            settlement.continuing = applyConcurrencyLimit(results, handed, on: id, lane, now, &effects)
        }
        if settlement.continuing.isEmpty { hearDestinations(handed, results, isDirect: source.isDirect, now) }
        var evidence = TransactionEvidence()
        for (recipient, result) in zip(handed.recipients, results) {
            switch result.outcome {
            case .delivered(let reply):
                evidence.delivered += 1
                noteDelivery(to: queue[key].recipients.read(Int(recipient)) { $0.address }, handed.provider, now)
                if queue[key].recipients.read(Int(recipient), { $0.accessRefused != nil }) {
                    evidence.hasAccessAgain = true
                }
                outbound.lanes[lane].results.add(isStrange: false, at: now.instant)
                settlement.verdicts.append((recipient, .delivered(reply)))
            case _ where settlement.continuing.contains(recipient):
                settlement.verdicts.append((recipient, .notSent(result.reply, "too many connections")))
            case .unanswered(let reason): settlement.verdicts.append((recipient, .unanswered(reason)))
            case .failed(let reply), .deferred(let reply):
                judge(reply, at: result.stage, recipient, handed.job, source, &evidence, &settlement)
            case .notSent(.tooManyRecipients, let reply):
                settlement.verdicts.append((recipient, .notSent(reply, "too many recipients for one transaction")))
                settlement.continuing.append(recipient)
            case .notSent(let reason, let reply) where isStale || reason == .notPermitted:
                settlement.verdicts.append((recipient, .notSent(reply, reason.description)))
                settlement.continuing.append(recipient)
            case .notSent(let reason, let reply):
                if let reply {
                    evidence.refusal = reply
                    let meaning = classify(reply, at: result.stage, handed.provider, key, recipient)
                    noteGreylisting(meaning, of: recipient, key, by: lane, from: source.localAddress)
                }
                let text = reply ?? Reply(451, 4, 4, 2, reason.description)
                evidence.refused.append((recipient, .deferred(text)))
                // A firewall or a proxy may end the session without a reply.
                let isAboutNode = reply.map(\.namesIPAddress) ?? !source.isDirect
                if isAboutNode { evidence.denial = text }
            }
        }
        if evidence.refusal != nil { noteRefused(handed, by: lane, now) }
        if let denial = evidence.denial, evidence.delivered == 0 {
            let domain = source.isDirect ? queue[key].recipients[Int(handed.recipients[0])].address.domainKey : ""
            noteDenial(by: lane, denial, domain: domain)
        }
        learnFromSecond(handed.job, evidence.delivered > 0, now)
        decideFailover(evidence.refused, lane, handed.job, isStopping: isStopping, &settlement)
        decideDoubtful(evidence.doubtful, lane, handed.job, isStopping: isStopping, &settlement, now, &effects)
        for (recipient, reply) in evidence.hardBounces {
            let address = queue[key].recipients[Int(recipient)].address
            if !confirmUnknownUser(
                address, reply, handed.provider, upstream: settlement.upstream, user: queue[key].userName, now, &effects
            ),
                let position = settlement.verdicts.firstIndex(where: { $0.recipient == recipient })
            {
                settlement.verdicts[position].verdict = .deferred(reply)
            }
        }
        learn(evidence, lane, queue.jobs[handed.job].provider, took: settlement.facts.transaction, now, &effects)
        if settlement.continuing.isEmpty, !evidence.refused.isEmpty {
            awaitUpstreams(key, queue.jobs[handed.job].tried, isAccess: evidence.isAccessRefused, now)
        }
        finish(&settlement, now, &effects)
    }

    /// What is learnt of this refusal holds up this sender, and nobody who was not refused.
    private mutating func noteRefused(_ handed: LaneConnection.Handed, by lane: Int, _ now: Now) {
        let key = queue.jobs[handed.job].message
        let sender = queue[key].senderKey
        outbound.refusedSenders.add(sender, at: .upstream(lane), now.instant)
        for recipient in handed.recipients {
            outbound.refusedSenders.add(sender, at: place(of: key, recipient, handed.provider), now.instant)
        }
    }

    /// What one refusal means for its recipient.
    private mutating func judge(
        _ reply: Reply, at stage: Stage, _ recipient: UInt32, _ job: JobKey, _ source: LaneConnection.Source,
        _ evidence: inout TransactionEvidence, _ settlement: inout Settlement
    ) {
        let (lane, provider) = (source.lane, queue.jobs[job].provider)
        let meaning = classify(reply, at: stage, provider, settlement.message, recipient)
        let speaksOfRecipient = meaning.against == .recipient || meaning.against == .domain
        let isDirect = outbound.lanes[lane].domains != nil
        // One domain's host that wants a login, or does not relay, says nothing of all others.
        let isAccess =
            !isDirect && (meaning.against.deniesAccess || reply.speaksOfUpstream(at: stage) || reply.deniesClientHost)
        // What does not bounce makes no storm of bounces.
        if !isAccess {
            outbound.lanes[lane].results.add(isStrange: reply.isPermanent && !speaksOfRecipient, at: present.instant)
        }
        if !speaksOfRecipient { evidence.refusal = reply }
        if meaning.against == .destination || meaning.against == .nothing && speaksOfDestination(reply, at: stage) {
            evidence.isOfDestination = true
        }
        let isFinal = reply.isPermanent && !configuration.softBounce
        if stage != .mail { evidence.isAnswered = true }
        switch meaning.against {
        case _ where isAccess:
            evidence.isAccessRefused = true
            noteDenial(by: lane, reply)
            let isEnd =
                isFinal && isAccessRefusedForGood(settlement.message, Int(recipient), lane)
                && meaning.against != .account
            evidence.refused.append((recipient, isEnd ? .failed(reply) : .deferred(reply)))
        case .concurrency where !isDirect: evidence.refused.append((recipient, .deferred(reply)))
        case _ where meaning.against.isThrottling && provider == .other && stage != .mail:
            // One of many small ones: it is the domain that is asked less (`NodeBackOff`).
            settlement.verdicts.append((recipient, .deferred(reply)))
        case .upstream, .sender, .pace, .concurrency:
            // Another upstream may be trusted, or may send as this sender: it is not the message's end.
            // A small domain's own list against us is no matter of the whole long tail.
            if !isDirect || provider != .other { evidence.against = reply }
            if meaning.against.isThrottling { evidence.tooFastAt = stage }
            let isBlock = meaning.against == .upstream
            let isEnd =
                isFinal && !meaning.against.isThrottling
                && !(isBlock && leavesBlockToPeers(settlement.message, Int(recipient)))
            if !isEnd, isBlock || meaning.against == .pace && reply.namesIPAddress { evidence.denial = reply }
            evidence.refused.append((recipient, isEnd ? .failed(reply) : .deferred(reply)))
        case _ where stage == .mail && reply.isTransient: evidence.refused.append((recipient, .deferred(reply)))
        case _ where isFinal && !speaksOfRecipient && meaning.replyClass != .sizeOrLimits:
            evidence.doubtful.append((recipient, reply, isSpam: meaning.replyClass == .content))
        default:
            settlement.verdicts.append((recipient, isFinal ? end(reply, lane, speaksOfRecipient) : .deferred(reply)))
            if isFinal, meaning.replyClass == .badRecipient { evidence.hardBounces.append((recipient, reply)) }
        }
        noteGreylisting(meaning, of: recipient, settlement.message, by: lane, from: source.localAddress)
    }

    /// A refusal for good. One that no recipient explains is not believed while nearly everything is refused so.
    func end(_ reply: Reply, _ lane: Int, _ speaksOfRecipient: Bool = false) -> Verdict {
        !speaksOfRecipient && outbound.lanes[lane].results.isRaging(at: present.instant)
            ? .withheld(reply) : .failed(reply)
    }

    /// Notes that our right to relay was refused for this recipient. True when that was so an hour ago too, and the upstream
    /// took other mail since then: then it is this message that it does not relay.
    private mutating func isAccessRefusedForGood(_ key: MessageKey, _ recipient: Int, _ lane: Int) -> Bool {
        guard let first = queue[key].recipients[recipient].accessRefused else {
            queue[key].recipients[recipient].accessRefused = present.instant
            return false
        }
        return present.instant - first >= Node.accessBelievedAfter
            && outbound.lanes[lane].results.hasDelivered(since: first)
    }

    /// A block for poor reputation may concern only this node's address. The reply cannot tell, since NAT may hide that address.
    /// So if the mail can move, the first rejections only defer it, and the peers get a turn.
    private mutating func leavesBlockToPeers(_ key: MessageKey, _ recipient: Int) -> Bool {
        guard cluster.journals[queue[key].journal]?.replicas.count ?? 1 > 1 else { return false }
        let first = queue[key].recipients[recipient].accessRefused ?? present.instant
        queue[key].recipients[recipient].accessRefused = first
        return present.instant - first < Node.blockBelievedAfter
    }

    /// Whether those that this upstream refused go to the next one within this try, or what their end is.
    private mutating func decideFailover(
        _ refused: [(recipient: UInt32, verdict: Verdict)], _ lane: Int, _ job: JobKey, isStopping: Bool,
        _ settlement: inout Settlement
    ) {
        guard let first = refused.first else { return }
        queue.jobs[job].tried |= 1 << Router.Mask(lane)
        queue.jobs[job].refusal = first.verdict.reply
        // It begins anew elsewhere, and stands behind what waits there.
        queue.jobs[job].hasBegun = false
        let isNullSender = queue[settlement.message].reversePath == nil
        let excluded = queue.jobs[job].tried | queue.jobs[job].lacking
        let another = router.hasUsable(
            route: queue.jobs[job].route, provider: queue.jobs[job].provider, excluding: excluded,
            isNullSender: isNullSender,
            at: present.instant)
        let isExhausted = router.mask(route: queue.jobs[job].route, isNullSender: isNullSender) & ~excluded == 0
        for (recipient, verdict) in refused {
            if case .failed = verdict {} else { queue.jobs[job].isRefusedForGood = false }
            if another || isStopping {
                settlement.verdicts.append((recipient, .notSent(verdict.reply, "")))
                settlement.continuing.append(recipient)
            } else if case .failed(let reply) = verdict {
                let isEnd = isExhausted && queue.jobs[job].isRefusedForGood
                settlement.verdicts.append((recipient, isEnd ? end(reply, lane) : .deferred(reply)))
            } else {
                settlement.verdicts.append((recipient, verdict))
            }
        }
    }

    // MARK: Once more, in another way

    /// Why the same recipients go to the same upstream at once: it takes fewer of them, or no null reverse-path.
    private mutating func reasonToRepeat(
        _ results: [SMTP.RecipientResult], _ handed: LaneConnection.Handed, _ lane: Int
    ) -> String? {
        if results.count > 1, results.allSatisfy({ $0.reply?.countsRecipients == true }) {
            outbound.lanes[lane].refusedCount = results.count
            return "too many recipients for one transaction"
        }
        let isReport = queue[queue.jobs[handed.job].message].reversePath == nil
        guard isReport, outbound.lanes[lane].upstream.nullSender, outbound.lanes[lane].domains == nil,
            results.allSatisfy({ $0.refusesSender })
        else { return nil }
        // Once: if the other sender is refused too, it is not for the null reverse-path.
        outbound.lanes[lane].namesSenderOfReports.toggle()
        return outbound.lanes[lane].namesSenderOfReports ? "the upstream rejects the null sender" : nil
    }

    // MARK: What is learnt of the upstream

    private mutating func learn(
        _ evidence: TransactionEvidence, _ lane: Int, _ provider: ProviderID, took: Duration, _ now: Now,
        _ effects: inout [NodeEffect]
    ) {
        if evidence.delivered > 0 {
            outbound.lanes[lane].results.delivered(at: now.instant)
            outbound.lanes[lane].retryPauses = 0
            router.cost.sent(upstream: lane, recipients: evidence.delivered, at: now)
            let wasPaced = router.limits.hasPaces
            router.limits.succeeded(upstream: lane, provider: provider, at: now.instant)
            // What waits for a pace that is no more would hold up those who came after it.
            if wasPaced, !router.limits.hasPaces {
                outbound.lanes.indices.forEach { outbound.lanes[$0].askLimits(at: now.instant) }
            }
        }
        if let stage = evidence.tooFastAt {
            // Said of MAIL it is no matter of where the mail goes.
            router.limits.rateLimited(upstream: lane, provider: stage == .mail ? nil : provider, at: now.instant)
        }
        if let reply = evidence.against, evidence.refused.count > evidence.delivered {
            router.reputation.record(
                .refused, upstream: lane, provider: provider, reply: reply.description, fromFeedback: false,
                at: now.instant)
        } else if evidence.delivered > 0 {
            router.reputation.record(
                .good, upstream: lane, provider: provider, reply: "", fromFeedback: false, at: now.instant)
        }
        if evidence.isAnswered || evidence.delivered > 0,
            router.health[lane].answered(transaction: took, at: now.instant)
        {
            cameBack(lane, now, &effects)
        }
        // One domain's host says nothing of all others.
        guard outbound.lanes[lane].domains == nil else { return }
        if evidence.delivered > 0 {
            let wasRefusing = router.health[lane].accepted()
            if wasRefusing { effects.append(.note(.upstreamUp(outbound.lanes[lane].upstream.name))) }
            if evidence.hasAccessAgain { waits.upstreams.tryRefused(by: lane, now) }
        } else if !evidence.isOfDestination, let reply = evidence.refusal,
            router.health[lane].refused(reply.description)
        {
            effects.append(
                .note(.upstreamRefusing(outbound.lanes[lane].upstream.name, reply: reply.description)))
        }
    }

    /// What a reply means, by what is known of its provider. What it repeats of the envelope says nothing.
    func classify(
        _ reply: Reply, at stage: Stage?, _ provider: ProviderID, _ message: MessageKey, _ recipient: UInt32
    ) -> Classification {
        let addresses = [queue[message].reversePath, queue[message].recipients[Int(recipient)].address]
        return router.classifier.classify(
            reply, at: stage, provider: provider == .other ? nil : router.providers.name(provider),
            quoting: QuotedCommands(
                addresses: addresses.compactMap { $0 },
                names: [configuration.hostname] + configuration.upstreams.compactMap(\.helo)))
    }
}

extension SMTP.RecipientResult {
    fileprivate var isDelivered: Bool { if case .delivered = outcome { true } else { false } }

    /// MAIL was refused for good.
    fileprivate var refusesSender: Bool {
        if case .failed = outcome { stage == .mail } else { false }
    }
}
