internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// What the replies of one transaction reveal about the upstream, and the recipients that need a further decision.
private struct TransactionEvidence {
    /// The recipients that may fail over.
    var failed: [FailedRecipient] = []
    /// The last rejection that was not specific to a recipient.
    var refusal: Reply?
    /// Whether a rejection's wording blames the recipients' domain.
    var isOfDestination = false
    /// Whether the upstream rejected Baton's account or denied relaying.
    var isAccessRefused = false
    /// A rejection by the mailbox provider that counts against this upstream's reputation.
    var against: Reply?
    var tooFastAt: Stage?
    /// A refusal that may concern only this node's address.
    var denial: Reply?
    var isAnswered = false
    var delivered = 0
    /// Whether the upstream accepted a recipient for which it had denied access before.
    var hasAccessAgain = false
}

/// Turns the replies of a transaction into verdicts for its recipients, and updates the upstream's health and
/// reputation.
extension Node {
    /// After this time, "relaying denied" from an upstream that accepts other mail is blamed on the message, not the upstream.
    private static let accessBelievedAfter = Duration.hours(1)
    /// How long a node defers a blocked recipient instead of bouncing it, so that a peer can take the mail over.
    private static let blockBelievedAfter = Duration.minutes(1)

    /// Ends one transaction: gives its recipients their verdicts, or continues the job on another upstream or connection.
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
        let mark = Activity.begin("delivery", of: queue[key].id)
        defer { mark.end() }
        // A job is retried once after a dead connection without counting a failure; a second dead connection counts as a rejection.
        // A transaction that was only queued behind another does not use up that retry.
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
        if watchesSenders, !isStale { countTried(handed, of: key, now) }
        var evidence = TransactionEvidence()
        let limited = settlement.continuing.isEmpty ? nil : Set(settlement.continuing)
        for (recipient, result) in zip(handed.recipients, results) {
            switch result.outcome {
            case .delivered(let reply):
                evidence.delivered += 1
                noteDelivery(to: queue[key].recipients.read(Int(recipient)) { $0.address }, handed.provider, now)
                if queue[key].recipients.read(Int(recipient), { $0.accessRefused != nil }) {
                    evidence.hasAccessAgain = true
                }
                outbound.lanes[lane].results.add(isUnexplained: false, at: now.instant)
                settlement.verdicts.append((recipient, .delivered(reply)))
            case _ where limited?.contains(recipient) == true:
                settlement.verdicts.append((recipient, .notSent(result.reply, "too many connections")))
            case .unanswered(let reason):
                if recipient == handed.recipients[0], handed.stall == nil {
                    let failure = Failure(lane: lane, reply: Reply(451, 4, 4, 2, reason), stage: .finalDot)
                    blame(failure, handed.job, now, &effects)
                }
                settlement.verdicts.append((recipient, .unanswered(reason)))
            case .failed(let reply), .deferred(let reply):
                let verdict = judge(reply, at: result.stage, recipient, handed.job, source, &evidence, now, &effects)
                if let verdict { settlement.verdicts.append((recipient, verdict)) }
            case .notSent(.notPermitted, _) where handed.stall != nil:
                evidence.refusal = handed.stall
                let failure = handed.stall.map { Failure(lane: lane, reply: $0, stage: result.stage, cause: .stall) }
                if let failure { evidence.failed.append(FailedRecipient(recipient: recipient, failure: failure)) }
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
                let failure = Failure(lane: lane, reply: text, stage: result.stage)
                evidence.failed.append(FailedRecipient(recipient: recipient, failure: failure))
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
        if evidence.delivered > 0, outbound.hasFeedback { outbound.lanes[lane].confirmations.accepted(at: now) }
        if evidence.delivered > 0 { blameEarlierFailures(of: handed.job, witness: lane, now, &effects) }
        let failsOver =
            !evidence.failed.isEmpty && failOver(evidence.failed, of: handed.job, &settlement, now, &effects)
        learn(evidence, handed, lane, now, &effects)
        if !failsOver, !evidence.failed.isEmpty { noteUndelivered(evidence, settlement, handed.job, now) }
        // Blame the recipient's domain for a relay host's failure only if no other upstream is left that might still succeed.
        if limited == nil {
            recordDomainResults(
                handed, results, isDirect: source.isDirect, mayBlame: source.isDirect || !failsOver, now)
        }
        finish(&settlement, now, &effects)
    }

    /// Handles the end of a try in which no upstream accepted the failed recipients.
    private mutating func noteUndelivered(
        _ evidence: TransactionEvidence, _ settlement: Settlement, _ job: JobKey, _ now: Now
    ) {
        guard settlement.continuing.isEmpty, settlement.verdicts.contains(where: { $0.verdict.isDeferred }) else {
            return
        }
        awaitUpstreams(settlement.message, queue.jobs[job].tried, isAccess: evidence.isAccessRefused, now)
        awaitUnusableUpstreams(for: job, now)
        guard evidence.delivered == 0, !isKnownDestinationFault(evidence, job) else { return }
        for failure in queue.jobs[job].failures ?? [] where outbound.lanes[failure.lane].domains == nil {
            outbound.lanes[failure.lane].results.failed(failure.reply, at: now.instant)
        }
    }

    /// Whether the reply blames a domain that has failed before. Only failures at different domains implicate the upstream.
    private func isKnownDestinationFault(_ evidence: TransactionEvidence, _ job: JobKey) -> Bool {
        let address = queue[queue.jobs[job].message].recipients[Int(queue.jobs[job].recipients[0])].address
        return evidence.isOfDestination && waits.destinations.known(address) != nil
    }

    /// Records which sender was rejected, so that the resulting slowdown does not affect other senders.
    private mutating func noteRefused(_ handed: LaneConnection.Handed, by lane: Int, _ now: Now) {
        let key = queue.jobs[handed.job].message
        let sender = queue[key].senderKey
        outbound.refusedSenders.add(sender, at: .upstream(lane), now.instant)
        for recipient in handed.recipients {
            outbound.refusedSenders.add(sender, at: place(of: key, recipient, handed.provider), now.instant)
        }
    }

    /// Classifies one recipient's rejection. Returns its verdict, or nil if it may fail over.
    private mutating func judge(
        _ reply: Reply, at stage: Stage, _ recipient: UInt32, _ job: JobKey, _ source: LaneConnection.Source,
        _ evidence: inout TransactionEvidence, _ now: Now, _ effects: inout [NodeEffect]
    ) -> Verdict? {
        let (lane, isDirect) = (source.lane, source.isDirect)
        let (key, provider) = (queue.jobs[job].message, queue.jobs[job].provider)
        let meaning = classify(reply, at: stage, provider, key, recipient)
        noteGreylisting(meaning, of: recipient, key, by: lane, from: source.localAddress)
        let concernsRecipient = meaning.concernsRecipient(reply, at: stage, isDirect: isDirect)
        // With direct delivery, one domain's denial of access says nothing about other domains.
        let isAccess =
            !isDirect && (meaning.against.deniesAccess || reply.speaksOfUpstream(at: stage) || reply.deniesClientHost)
        // Denied access causes no bounce, so it does not count towards a bounce storm. Neither does mail that has already failed at
        // another upstream: a fallback upstream may get only such mail, which would distort its rejection rate.
        if !isAccess, queue.jobs[job].tried == 0 {
            outbound.lanes[lane].results.add(isUnexplained: reply.isPermanent && !concernsRecipient, at: now.instant)
        }
        if !concernsRecipient { evidence.refusal = reply }
        if meaning.blamesDestination(reply, at: stage) { evidence.isOfDestination = true }
        if stage != .mail { evidence.isAnswered = true }
        var isFinal = reply.isPermanent && !configuration.softBounce
        var cause = Failure.Cause.permission
        switch meaning.against {
        case _ where isAccess:
            evidence.isAccessRefused = true
            noteDenial(by: lane, reply)
            isFinal = isFinal && isAccessRefusedPermanently(key, Int(recipient), lane) && meaning.against != .account
        case .concurrency where !isDirect: isFinal = false
        case _ where meaning.against.isThrottling && provider == .other && stage != .mail:
            // One small domain's limit must not slow the mail to all domains without a known provider (NodeBackOff.swift).
            if isDirect { return .deferred(reply) }
            isFinal = false
        case .upstream, .sender, .pace, .concurrency:
            // With direct delivery, domains without a known provider share one reputation, so one domain's block must not count.
            if !isDirect || provider != .other { evidence.against = reply }
            if meaning.against.isThrottling { evidence.tooFastAt = stage }
            if meaning.against == .upstream { cause = .block }
            isFinal =
                isFinal && !meaning.against.isThrottling
                && !(cause == .block && leavesBlockToPeers(key, Int(recipient)))
            if !isFinal, cause == .block || meaning.against == .pace && reply.namesIPAddress { evidence.denial = reply }
        case _ where concernsRecipient && isFinal && meaning.replyClass == .badRecipient:
            return verdict(
                forUnknownUser: queue[key].recipients[Int(recipient)].address, reply, of: job, at: lane, now, &effects)
        case _ where concernsRecipient, _ where isDirect && meaning.replyClass == .sizeOrLimits:
            if isFinal, meaning.replyClass == .badDomain {
                countBounce(to: queue[key].recipients[Int(recipient)].address, of: job, now, &effects)
            }
            return isFinal ? .failed(reply) : .deferred(reply)
        case _ where reply.isTransient && stage != .mail && (isDirect || meaning.isCertainGreylisting):
            return .deferred(reply)
        default: cause = reply.isPermanent && meaning.replyClass == .content ? .spam : .unknown
        }
        evidence.failed.append(
            FailedRecipient(
                recipient: recipient, failure: Failure(lane: lane, reply: reply, stage: stage, cause: cause),
                isPermanent: isFinal, isUnknownUser: meaning.replyClass == .badRecipient && stage != .mail))
        return nil
    }

    /// Records that relaying was denied for this recipient. Returns true if the first denial was at least an hour ago
    /// and the upstream has accepted other mail since, which means that it refuses this particular message.
    private mutating func isAccessRefusedPermanently(_ key: MessageKey, _ recipient: Int, _ lane: Int) -> Bool {
        guard let first = queue[key].recipients[recipient].accessRefused else {
            queue[key].recipients[recipient].accessRefused = present.instant
            return false
        }
        return present.instant - first >= Node.accessBelievedAfter
            && outbound.lanes[lane].results.hasDelivered(since: first)
    }

    /// Whether to defer a blocked recipient instead of bouncing it, so that a peer can take the mail over. The block may apply
    /// only to this node's IP address, and the reply cannot show that, since NAT may hide the address.
    private mutating func leavesBlockToPeers(_ key: MessageKey, _ recipient: Int) -> Bool {
        guard cluster.journals[queue[key].journal]?.replicas.count ?? 1 > 1 else { return false }
        let first = queue[key].recipients[recipient].accessRefused ?? present.instant
        queue[key].recipients[recipient].accessRefused = first
        return present.instant - first < Node.blockBelievedAfter
    }

    /// The reason to repeat the transaction at once at the same upstream: it had too many recipients, or the null
    /// reverse-path was rejected. Nil if neither applies.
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
        // Switch senders once. If the substitute is rejected too, the null reverse-path was not the cause.
        outbound.lanes[lane].replacesNullSender.toggle()
        return outbound.lanes[lane].replacesNullSender ? "the upstream rejects the null sender" : nil
    }

    // MARK: Upstream health and reputation

    private mutating func learn(
        _ evidence: TransactionEvidence, _ handed: LaneConnection.Handed, _ lane: Int, _ now: Now,
        _ effects: inout [NodeEffect]
    ) {
        let provider = handed.provider
        if evidence.delivered > 0 {
            outbound.lanes[lane].results.delivered(at: now.instant)
            if !outbound.lanes[lane].outliers.isEmpty, handed.stall == nil {
                outbound.lanes[lane].outliers.succeeded(scope(of: handed.job), at: now.instant)
            }
            outbound.lanes[lane].retryPauses = 0
            router.cost.sent(upstream: lane, recipients: evidence.delivered, at: now)
            let wasPaced = router.limits.hasPaces
            router.limits.succeeded(upstream: lane, provider: provider, at: now.instant)
            // The throttling has ended, so release the jobs that waited for it. They would delay later mail.
            if wasPaced, !router.limits.hasPaces {
                outbound.lanes.indices.forEach { outbound.lanes[$0].askLimits(at: now.instant) }
            }
        }
        if let stage = evidence.tooFastAt {
            // Throttling at MAIL applies to the whole upstream, not to one provider.
            router.limits.rateLimited(upstream: lane, provider: stage == .mail ? nil : provider, at: now.instant)
            outbound.lanes[lane].lastThrottled = now.instant
        }
        if let reply = evidence.against, evidence.failed.count > evidence.delivered {
            router.reputation.record(
                .refused, upstream: lane, provider: provider, reply: reply.description, fromFeedback: false,
                at: now.instant)
        } else if evidence.delivered > 0 {
            router.reputation.record(
                .good, upstream: lane, provider: provider, reply: "", fromFeedback: false, at: now.instant)
        }
        if evidence.isAnswered || evidence.delivered > 0,
            router.health[lane].answered(transaction: now.instant - handed.began, at: now.instant)
        {
            upstreamRecovered(lane, now, &effects)
        }
        // With direct delivery, one domain's rejections say nothing about other domains.
        guard outbound.lanes[lane].domains == nil else { return }
        if evidence.delivered > 0 {
            let wasRefusing = router.health[lane].isRefusing
            router.health[lane].isRefusing = false
            if wasRefusing { effects.append(.note(.upstreamUp(outbound.lanes[lane].upstream.name))) }
            if wasRefusing || evidence.hasAccessAgain { waits.upstreams.tryRefused(by: lane, now) }
        } else if let reply = evidence.refusal, !evidence.failed.isEmpty, !isKnownDestinationFault(evidence, handed.job)
        {
            outbound.lanes[lane].results.run.failures += 1
            outbound.lanes[lane].results.run.lastReply = reply
            guard outbound.lanes[lane].results.isRefusing, !router.health[lane].isRefusing else { return }
            router.health[lane].isRefusing = true
            effects.append(.note(.upstreamRefusing(outbound.lanes[lane].upstream.name, reply: reply.description)))
        }
    }

    /// Classifies a reply with its provider's rules, ignoring any addresses and host names that it merely quotes.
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

extension Classification {
    /// Whether the reply concerns the recipient, so that every upstream would give it. For a relay host, the wording alone is not
    /// enough, and a temporary failure to resolve a domain may be caused by the relay host's own DNS.
    fileprivate func concernsRecipient(_ reply: Reply, at stage: Stage, isDirect: Bool) -> Bool {
        guard against == .recipient || against == .domain, stage != .mail || isDirect && reply.isPermanent else {
            return false
        }
        return isDirect || isCertain && (against == .recipient || reply.isPermanent)
    }

    fileprivate var isCertainGreylisting: Bool { replyClass == .greylisted && isCertain }

    fileprivate func blamesDestination(_ reply: Reply, at stage: Stage) -> Bool {
        against == .destination || against == .domain || against == .nothing && concernsDestination(reply, at: stage)
    }
}

extension SMTP.RecipientResult {
    fileprivate var isDelivered: Bool { if case .delivered = outcome { true } else { false } }

    /// Whether MAIL was rejected permanently.
    fileprivate var refusesSender: Bool {
        if case .failed = outcome { stage == .mail } else { false }
    }
}
