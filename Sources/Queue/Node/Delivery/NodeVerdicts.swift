internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Turns the replies of a transaction into verdicts for its recipients, and updates the upstream's health and
/// reputation.
extension Node {
    /// Ends one transaction: gives its recipients their verdicts, or continues the job on another upstream or connection.
    mutating func settle(
        _ handed: LaneConnection.Handed, _ source: LaneConnection.Source, results: [SMTP.RecipientResult], isStale: Bool
    ) {
        let transaction = outbound.transactions.remove(SlabKey(number: handed.id))
        let lane = source.lane
        if handed.isRetry { outbound.lanes[lane].endRetry() }
        if isStale {
            router.limits.giveBack(
                upstream: lane, provider: handed.provider, recipients: handed.recipients.count, at: now.instant)
        } else {
            router.limits.finished(upstream: lane, provider: handed.provider, at: now.instant)
            router.limits.refundBudget(
                upstream: lane, recipients: handed.recipients.count, accepted: results.count(where: \.isDelivered))
        }
        // The transaction's place in a provider's `maximumConnections` is free.
        if source.isDirect { outbound.lanes[lane].askLimits(at: now.instant) }
        if let orphan = transaction?.orphan {
            return orphanEnded(orphan, results, source)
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
        var reason = isStale ? nil : reasonToRepeat(results, handed, lane)
        if source.isDirect, let id = transaction?.connection, reviewSession(id, handed.job, results) {
            reason = "too many messages for one session"
        }
        if let reason {
            settlement.verdicts = zip(handed.recipients, results).map { ($0, .notSent($1.reply, reason)) }
            settlement.continuing = handed.recipients
            return finish(&settlement)
        }
        if let id = transaction?.connection, !results.allSatisfy(\.isDelivered) {
            settlement.continuing = applyConcurrencyLimit(results, handed, on: id, source)
        }
        if watchesSenders, !isStale { countTried(handed, of: key) }
        var found = TransactionFindings()
        let limited = settlement.continuing.isEmpty ? nil : Set(settlement.continuing)
        let actions =
            source.isDirect && !isStale ? reviewDirect(handed, source, results, mayDetour: limited == nil) : nil
        for (recipient, result) in zip(handed.recipients, results) {
            if let action = actions?[recipient], limited?.contains(recipient) != true {
                found.add(action, for: recipient, at: result.stage, lane, to: &settlement)
                continue
            }
            switch result.outcome {
            case .delivered(let reply):
                found.evidence.delivered += 1
                shared.outages.recordDelivery(
                    to: queue[key].recipients.read(Int(recipient)) { $0.address }, handed.provider, now)
                if queue[key].recipients.read(Int(recipient), { $0.accessRefused != nil }) {
                    found.hasAccessAgain = true
                }
                router.monitor.record(.result(isUnexplained: false), of: lane, at: now.instant)
                settlement.verdicts.append((recipient, .delivered(reply)))
            case _ where limited?.contains(recipient) == true:
                settlement.verdicts.append((recipient, .notSent(result.reply, "too many connections")))
            case .unanswered(let reason):
                if recipient == handed.recipients[0], handed.stall == nil {
                    let failure = Failure(upstream: lane, reply: Reply(451, 4, 4, 2, reason), stage: .finalDot)
                    blame(failure, handed.job)
                }
                settlement.verdicts.append((recipient, .unanswered(reason)))
            case .failed(let reply), .deferred(let reply):
                let verdict = judge(reply, at: result.stage, recipient, handed.job, source, &found)
                if let verdict { settlement.verdicts.append((recipient, verdict)) }
            case .notSent(.notPermitted, _) where handed.stall != nil:
                found.evidence.refusal = handed.stall
                let failure = handed.stall.map {
                    Failure(upstream: lane, reply: $0, stage: result.stage, cause: .stall)
                }
                if let failure { found.failed.append(FailedRecipient(recipient: recipient, failure: failure)) }
            case .notSent(.tooManyRecipients, let reply):
                settlement.verdicts.append((recipient, .notSent(reply, "too many recipients for one transaction")))
                settlement.continuing.append(recipient)
            case .notSent(let reason, let reply) where isStale || reason == .notPermitted:
                settlement.verdicts.append((recipient, .notSent(reply, reason.description)))
                settlement.continuing.append(recipient)
            case .notSent(let reason, let reply):
                // A firewall or a proxy may end the session without a reply.
                var isAboutNode = !source.isDirect
                if let reply {
                    found.evidence.refusal = reply
                    let meaning = classify(reply, at: result.stage, handed.provider, key, recipient)
                    noteGreylisting(meaning, of: recipient, key, by: lane, from: source.localAddress)
                    isAboutNode =
                        source.isDirect ? meaning.blocksAddress(reply, at: result.stage) : reply.namesIPAddress
                }
                let text = reply ?? Reply(451, 4, 4, 2, reason.description)
                let failure = Failure(upstream: lane, reply: text, stage: result.stage)
                found.failed.append(FailedRecipient(recipient: recipient, failure: failure))
                if isAboutNode { found.denial = text }
            }
        }
        found.extendContentVerdict(to: &settlement)
        if found.evidence.refusal != nil || found.objection?.kind == .spam { noteRefused(handed, by: lane) }
        if let denial = found.denial, found.evidence.delivered == 0 {
            let domain = source.isDirect ? queue[key].recipients[Int(handed.recipients[0])].address.domainKey : ""
            noteDenial(by: lane, denial, domain: domain)
        }
        if found.evidence.delivered > 0 { blameEarlierFailures(of: handed.job, witness: lane) }
        let failsOver =
            !found.failed.isEmpty && failOver(found.failed, of: handed.job, &settlement)
        learn(&found, handed, lane)
        if !failsOver, !found.failed.isEmpty { noteUndelivered(found, settlement, handed.job) }
        if limited == nil {
            // Blame the recipient's domain only if no other host or upstream is left that might still succeed, and a relay host
            // does not defer all domains. A probe always counts, so that parked mail can expire.
            let isOutage = router.monitor.results[lane].defersEverything && queue.jobs[handed.job].countedBy == nil
            let mayBlame = source.isDirect ? settlement.continuing.isEmpty : !failsOver && !isOutage
            recordDomainResults(handed, results, isDirect: source.isDirect, mayBlame: mayBlame)
        }
        finish(&settlement)
    }

    /// Handles the end of a try in which no upstream accepted the failed recipients.
    private mutating func noteUndelivered(_ found: TransactionFindings, _ settlement: Settlement, _ job: JobKey) {
        guard settlement.continuing.isEmpty, settlement.verdicts.contains(where: { $0.verdict.isDeferred }) else {
            return
        }
        // One small site's trouble is not the upstream's.
        let isOfSite = queue.jobs[job].provider == .other && found.failed.allSatisfy { $0.failure.cause == .unknown }
        let awaited = queue.jobs[job].tried & ~(isOfSite ? router.monitor.direct : 0)
        waits.upstreams.add(settlement.message, of: &queue, awaiting: awaited)
        if found.isAccessRefused { waits.upstreams.scheduleProbes(of: awaited, among: outbound.lanes.indices, now) }
        awaitUnusableUpstreams(for: job)
        if found.objection?.kind == .spam, found.evidence.refusal == nil { return }
        guard found.evidence.delivered == 0, !found.evidence.isKnownDestinationFault else { return }
        for failure in queue.jobs[job].failures ?? [] where !outbound.lanes[failure.upstream].isDirect {
            router.monitor.record(.delayed(failure.reply), of: failure.upstream, at: now.instant)
        }
    }

    /// Records which sender was rejected, so that the resulting slowdown does not affect other senders.
    private mutating func noteRefused(_ handed: LaneConnection.Handed, by lane: Int) {
        let key = queue.jobs[handed.job].message
        let sender = queue[key].senderKey
        router.monitor.recordRefusal(of: sender, at: .upstream(lane), now.instant)
        for recipient in handed.recipients {
            router.monitor.recordRefusal(of: sender, at: place(of: key, recipient, handed.provider), now.instant)
        }
    }

    /// Classifies one recipient's rejection. Returns its verdict, or nil if it may fail over.
    private mutating func judge(
        _ reply: Reply, at stage: Stage, _ recipient: UInt32, _ job: JobKey, _ source: LaneConnection.Source,
        _ found: inout TransactionFindings
    ) -> Verdict? {
        let lane = source.lane
        let key = queue.jobs[job].message
        let meaning = classify(reply, at: stage, queue.jobs[job].provider, key, recipient)
        noteGreylisting(meaning, of: recipient, key, by: lane, from: source.localAddress)
        let judgement = FailoverPolicy.judge(reply, at: stage, meaning, context(of: recipient, job, source))
        if judgement.objection == .spam || judgement.objection == .policy {
            // A retry stays with this upstream, like a greylisted one. By weight it could evade the verdict.
            queue[key].recipients[Int(recipient)].greylisting = Greylisting(lane: lane, source: nil)
        }
        found.add(judgement, reply, at: stage)
        // Denied access causes no bounce, so it does not count towards a bounce storm. Neither does mail that has already failed at
        // another upstream: a fallback upstream may get only such mail, which would distort its rejection rate.
        if judgement.deniesAccess {
            noteDenial(by: lane, reply)
        } else if queue.jobs[job].tried == 0 {
            // Verdicts on one sender after another suggest a broken filter. A message with many recipients counts once.
            let isSuspect =
                judgement.isRefusal
                || judgement.action == .bounceUnlessStorm && found.contentVerdict == nil
                    && router.monitor.rejectedSenders[lane].lastSender != queue[key].senderKey
            router.monitor.record(
                .result(isUnexplained: reply.isPermanent && isSuspect), of: lane, at: now.instant)
        }
        if judgement.beginsGrace, queue[key].recipients[Int(recipient)].accessRefused == nil {
            queue[key].recipients[Int(recipient)].accessRefused = now.instant
        }
        let address = queue[key].recipients[Int(recipient)].address
        let isUnknownUser = meaning.replyClass == .badRecipient && stage != .mail
        switch judgement.action {
        case .bounce: return .failed(reply)
        case .bounceUnknownUser: return verdict(forUnknownUser: address, reply, of: job, at: lane)
        case .bounceUnknownDomain:
            countBounce(to: address, of: job, isDomainDead: true)
            return .failed(reply)
        case .bounceUnlessStorm:
            let failure = Failure(upstream: lane, reply: reply, stage: stage)
            let failed = FailedRecipient(
                recipient: recipient, failure: failure, isUnknownUser: isUnknownUser && stage == .rcpt)
            let verdict = bounceOrHold(failed, of: job, isChecked: false)
            if stage == .finalDot { found.contentVerdict = verdict }
            return verdict
        case .hold:
            found.contentVerdict = .withheld(reply)
            return found.contentVerdict
        case .retryLater: return .deferred(reply)
        case .failOver(let cause, let isPermanent):
            found.failed.append(
                FailedRecipient(
                    recipient: recipient, failure: Failure(upstream: lane, reply: reply, stage: stage, cause: cause),
                    isPermanent: isPermanent, isUnknownUser: isUnknownUser))
            return nil
        }
    }

    private func context(of recipient: UInt32, _ job: JobKey, _ source: LaneConnection.Source)
        -> FailoverPolicy.Context
    {
        let key = queue.jobs[job].message
        var context = FailoverPolicy.Context()
        context.isDirect = source.isDirect
        context.hasOtherUpstream = source.isDirect && hasOtherUpstream(for: job, than: source.lane)
        context.hasKnownProvider = queue.jobs[job].provider != .other
        context.isAuthoritative = router.monitor.authoritative.has(upstream: source.lane)
        context.deliversOtherMail = router.monitor.deliversOtherMail(
            source.lane, to: queue.jobs[job].provider, at: now.instant)
        context.softBounce = configuration.softBounce
        context.hasPeers = cluster.journals[queue[key].journal]?.replicas.count ?? 1 > 1
        if let first = queue[key].recipients[Int(recipient)].accessRefused {
            context.graceUsed = now.instant - first
            context.hasDeliveredInGrace = router.monitor.results[source.lane].hasDelivered(since: first)
        }
        return context
    }

    /// The reason to repeat the transaction at once at the same upstream: it had too many recipients, or the null
    /// reverse-path was rejected. Nil if neither applies.
    private mutating func reasonToRepeat(
        _ results: [SMTP.RecipientResult], _ handed: LaneConnection.Handed, _ lane: Int
    ) -> String? {
        if results.count > 1, results.allSatisfy({ $0.reply?.countsRecipients == true }) {
            if let name = queue.jobs[handed.job].direct?.hosts.site {
                let site = outbound.lanes[lane].sites.touch(.hosts(name))
                outbound.lanes[lane].sites[health: site].refusedCount = results.count
            } else {
                outbound.lanes[lane].recordTooManyRecipients(results.count)
            }
            return "too many recipients for one transaction"
        }
        let isReport = queue[queue.jobs[handed.job].message].reversePath == nil
        guard isReport, outbound.lanes[lane].upstream.nullSender, !outbound.lanes[lane].isDirect,
            results.allSatisfy({ $0.refusesSender })
        else { return nil }
        return outbound.lanes[lane].switchReportSender() ? "the upstream rejects the null sender" : nil
    }

    // MARK: Upstream health and reputation

    private mutating func learn(_ found: inout TransactionFindings, _ handed: LaneConnection.Handed, _ lane: Int) {
        found.evidence.began = handed.began
        found.evidence.failed = found.failed.count
        found.evidence.isOverdue = handed.stall != nil
        let key = queue.jobs[handed.job].message
        if !found.failed.isEmpty {
            let first = queue[key].recipients[Int(handed.recipients[0])]
            found.evidence.isFirstTry = first.tries <= 1
            found.evidence.isMessageRejected = found.failed.contains(where: \.failure.isUnexplainedRejection)
            found.evidence.isKnownDestinationFault =
                found.isOfDestination && waits.destinations.known(first.address) != nil
                && !router.monitor.results[lane].defersEverything
        }
        if let (kind, reply) = found.objection {
            let user = queue[key].userName
            let name = (queue[key].reversePath?.description ?? "<>") + (user.isEmpty ? "" : " (user \(user))")
            router.monitor.record(
                .objection(kind, reply, sender: queue[key].senderKey, name: name), of: lane, at: now.instant)
        }
        if found.evidence.delivered > 0 { countSent(found.evidence.delivered, to: handed.provider, lane) }
        if let stage = found.evidence.throttledAt {
            // Throttling at MAIL applies to the whole upstream, not to one provider.
            router.limits.rateLimited(upstream: lane, provider: stage == .mail ? nil : handed.provider, at: now.instant)
        }
        let changes = router.monitor.record(found.evidence, of: lane, for: queue.mail(of: handed.job), at: now)
        guard changes.rawValue != 0 || found.hasAccessAgain else { return }
        let name = outbound.lanes[lane].upstream.name
        if changes.contains(.cameUp) { upstreamRecovered(lane) }
        if changes.contains(.beganRefusing), let reply = found.evidence.refusal {
            turn.log(.upstreamRefusing(name, reply: reply.description))
        }
        if changes.contains(.stoppedRefusing) { turn.log(.upstreamUp(name)) }
        if changes.contains(.stoppedDeferring), waits.upstreams.tryRefused(by: lane, now) {
            waits.destinations.probeAll(onlyRelayed: true)
        } else if changes.contains(.stoppedRefusing) || found.hasAccessAgain && !outbound.lanes[lane].isDirect {
            waits.upstreams.tryRefused(by: lane, now)
        }
    }

    private mutating func countSent(_ recipients: Int, to provider: ProviderID, _ lane: Int) {
        outbound.lanes[lane].resetRetryPauses()
        router.cost.sent(upstream: lane, recipients: recipients, at: now)
        let wasPaced = router.limits.hasPaces
        router.limits.succeeded(upstream: lane, provider: provider, at: now.instant)
        // The throttling has ended, so release the jobs that waited for it. They would delay later mail.
        if wasPaced, !router.limits.hasPaces {
            outbound.lanes.indices.forEach { outbound.lanes[$0].askLimits(at: now.instant) }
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
                names: [configuration.hostname] + configuration.upstreams.flatMap(\.heloNames)))
    }
}

extension SMTP.RecipientResult {
    var isDelivered: Bool { if case .delivered = outcome { true } else { false } }

    /// Whether MAIL was rejected permanently.
    fileprivate var refusesSender: Bool {
        if case .failed = outcome { stage == .mail } else { false }
    }
}
