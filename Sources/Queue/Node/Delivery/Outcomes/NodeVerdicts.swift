internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Turns the replies of a transaction into verdicts for its recipients.
extension Node {
    /// Ends one transaction: gives its recipients their verdicts, or continues the job on another upstream or connection.
    mutating func settleTransaction(
        _ assignment: LaneConnection.AssignedTransaction, _ source: LaneConnection.ResultOrigin,
        results: [SMTP.RecipientResult],
        isStale: Bool
    ) {
        let lane = source.lane
        jobs.endTransaction(assignment, at: lane, results: results, isStale: isStale, &router.limits, now)
        let transaction = outbound.endTransaction(assignment.id)
        if let orphan = transaction?.orphan {
            return orphanedTransactionEnded(orphan, results, source)
        }
        guard jobs.contains(assignment.job) else { return }
        let key = jobs.message(of: assignment.job)
        let mark = Activity.begin("delivery", of: queue[key].id)
        defer { mark.end() }
        let results = overrulingSecondAddress(results, of: assignment.job, source)
        // A job is retried once after a dead connection without counting a failure; a second dead connection counts as a rejection.
        // A transaction that was only queued behind another does not use up that retry.
        let isStale = isStale && (assignment.isAwaitingStart || !jobs.job(assignment.job).hadStaleConnection)
        if isStale, !assignment.isAwaitingStart { jobs.record(.staleConnection, for: assignment.job) }
        var settlement = Settlement(
            message: key, job: assignment.job, attempt: assignment.attempt,
            upstream: outbound[lane].upstream.name,
            remote: source.remote, verdicts: [])
        settlement.upstreamSupportsDSN = source.upstreamSupportsDSN
        settlement.facts = DeliveryLogDetails(
            queueDuration: assignment.began - assignment.queued, transactionDuration: now.instant - assignment.began,
            provider: assignment.provider)
        if source.isDirect, now.instant - assignment.began > router.overdueThreshold,
            let site = jobs.job(assignment.job).hostsHash
        {
            flow.recordHang(of: site, at: now.instant)
        }
        var reason = isStale ? nil : reasonToRepeat(results, of: assignment.job, at: lane)
        if !isStale, let id = transaction?.connection,
            replaceUsedUpSession(id, after: results, of: assignment.job, source)
        {
            reason = "too many messages for one session"
        }
        if let reason {
            settlement.verdicts = zip(assignment.recipients, results).map { ($0, .notSent($1.reply, reason)) }
            settlement.continuingRecipients = assignment.recipients
            return finishSettlement(&settlement)
        }
        if let id = transaction?.connection, !results.allSatisfy(\.isDelivered) {
            settlement.continuingRecipients = applyConcurrencyLimit(results, assignment, on: id, source)
        }
        var whyRepeated = "too many connections"
        if let id = transaction?.connection, !isStale, settlement.continuingRecipients.isEmpty {
            settlement.continuingRecipients = tryNextAddress(after: results, assignment, on: id, source)
            whyRepeated = "the next address is tried"
        }
        if watchesSenders, !isStale { senders.countTried(assignment, of: key, queue, journals, configuration, now) }
        var found = TransactionFindings()
        let limited = settlement.continuingRecipients.isEmpty ? nil : Set(settlement.continuingRecipients)
        let actions =
            source.isDirect && !isStale
            ? processDirectReplies(assignment, source, results, mayDetour: limited == nil) : nil
        for (recipient, result) in zip(assignment.recipients, results) {
            if let action = actions?[recipient], limited?.contains(recipient) != true {
                found.add(action, for: recipient, at: result.stage, lane, to: &settlement)
                continue
            }
            switch result.outcome {
            case .delivered(let reply):
                found.evidence.deliveredRecipientCount += 1
                outages.recordDelivery(
                    to: queue[key].recipients.read(Int(recipient)) { $0.address }, assignment.provider, now)
                if queue[key].recipients.read(Int(recipient), { $0.hasEarlierTry && $0.hasUnbelievedRejection }) {
                    found.hasAccessAgain = true
                }
                reviewDenials(afterDeliveryTo: Int(recipient), of: key, by: lane)
                // Each rejection causes a bounce, so delivered bounces would keep a storm at half of the results.
                found.evidence.deliveredOwnMail = queue[key].isOwnMail
                if !found.evidence.deliveredOwnMail {
                    router.monitor.record(.recipientResult(isUnexplained: false), of: lane, at: now.instant)
                }
                settlement.verdicts.append((recipient, .delivered(reply)))
            case _ where limited?.contains(recipient) == true:
                settlement.verdicts.append((recipient, .notSent(result.reply, whyRepeated)))
            case .unanswered(let reason):
                if recipient == assignment.recipients[0], assignment.stallReply == nil {
                    let failure = TransactionFailure(
                        upstream: lane, reply: Reply(451, 4, 4, 2, reason), stage: .finalDot)
                    blame(failure, assignment.job)
                }
                settlement.verdicts.append((recipient, .unanswered(reason)))
            case .failed(let reply), .deferred(let reply):
                let verdict = judgeRejection(
                    reply, at: result.stage, recipient, jobs.job(assignment.job), source, &found)
                if let verdict { settlement.verdicts.append((recipient, verdict)) }
            case .notSent(.notPermitted, _) where assignment.stallReply != nil:
                found.evidence.refusal = assignment.stallReply
                let failure = assignment.stallReply.map {
                    TransactionFailure(upstream: lane, reply: $0, stage: result.stage, cause: .stall)
                }
                if let failure {
                    found.failoverCandidates.append(FailedRecipient(recipient: recipient, failure: failure))
                }
            case .notSent(.tooManyRecipients, let reply):
                settlement.verdicts.append((recipient, .notSent(reply, "too many recipients for one transaction")))
                settlement.continuingRecipients.append(recipient)
            case .notSent(let reason, let reply) where isStale || reason == .notPermitted:
                settlement.verdicts.append((recipient, .notSent(reply, reason.description)))
                settlement.continuingRecipients.append(recipient)
            case .notSent(let reason, let reply):
                // A firewall or a proxy may end the session without a reply.
                var isAboutNode = !source.isDirect
                if let reply {
                    found.evidence.refusal = reply
                    let meaning = router.classify(
                        reply, at: result.stage, assignment.provider, key, recipient, queue, configuration)
                    queue.recordGreylisting(meaning, of: recipient, key, by: lane, from: source.sourceAddressIndex)
                    found.add(meaning, reply)
                    isAboutNode =
                        source.isDirect
                        ? meaning.blocksSourceIPAddress(reply, at: result.stage) : reply.mentionsIPAddress
                }
                let text = reply ?? Reply(451, 4, 4, 2, reason.description)
                let failure = TransactionFailure(upstream: lane, reply: text, stage: result.stage)
                found.failoverCandidates.append(FailedRecipient(recipient: recipient, failure: failure))
                if isAboutNode { found.nodeDenialReply = text }
            }
        }
        found.extendContentVerdict(to: &settlement)
        if found.evidence.refusal != nil || found.senderRejection?.kind == .spam {
            router.recordSenderRefusal(assignment, of: key, by: lane, queue, now)
        }
        if let denial = found.nodeDenialReply, found.evidence.deliveredRecipientCount == 0 {
            let domain = source.isDirect ? queue[key].recipients[Int(assignment.recipients[0])].address.domainKey : ""
            egress.recordDenial(by: lane, denial, domain: domain, router, now)
        }
        if found.evidence.deliveredRecipientCount > 0 { blameEarlierFailures(of: assignment.job, witness: lane) }
        let failsOver =
            !found.failoverCandidates.isEmpty && failOver(found.failoverCandidates, of: assignment.job, &settlement)
        updateUpstreamHealth(&found, assignment, lane)
        if !failsOver, !found.failoverCandidates.isEmpty {
            waits.recordUndelivered(found, settlement, jobs.job(assignment.job), &queue, &router, now)
        }
        if found.evidence.deliveredRecipientCount < results.count,
            settlement.verdicts.contains(where: { $0.verdict.pendingRejection?.isProvisional == false })
        {
            waits.upstreams.add(key, of: &queue, awaiting: .only(lane))
        }
        if limited != nil, !failsOver, !found.failoverCandidates.isEmpty {
            jobs.record(.rejectionSettled(at: lane), for: assignment.job)
        }
        if !isStale, waits.gates.hasRecentRefusals || found.evidence.deliveredRecipientCount < results.count {
            let repeated = failsOver ? limited ?? [] : Set(settlement.continuingRecipients)
            recordAtGates(results, of: assignment, at: lane, repeated: repeated)
        }
        finishSettlement(&settlement)
    }

    /// Classifies one recipient's rejection. Returns its verdict, or nil if it may fail over.
    private mutating func judgeRejection(
        _ reply: Reply, at stage: Stage, _ recipient: UInt32, _ job: Job, _ source: LaneConnection.ResultOrigin,
        _ found: inout TransactionFindings
    ) -> Verdict? {
        let lane = source.lane
        let key = job.message
        let meaning = router.classify(reply, at: stage, job.provider, key, recipient, queue, configuration)
        queue.recordGreylisting(meaning, of: recipient, key, by: lane, from: source.sourceAddressIndex)
        let address = queue[key].recipients[Int(recipient)].address
        var context = router.failoverContext(of: recipient, job, source, queue, cluster, configuration, now)
        context.isReport = queue[key].isOwnReport
        context.filterEvidence = filterEvidence(reply, at: stage, meaning, for: recipient, of: job, by: lane)
        if meaning.attribution == .pace, !source.isDirect {
            context.hasOtherUpstream = router.hasOtherUpstream(for: job, than: lane, queue, now)
        }
        let judgement = FailoverPolicy.judge(reply, at: stage, meaning, context)

        if judgement.objection == .spam || judgement.objection == .policy {
            // A retry stays with this upstream, like a greylisted one. By weight it could evade the verdict.
            queue[key].setGreylisting(GreylistedSource(lane: lane, source: nil), of: Int(recipient))
        }
        found.add(judgement, reply, at: stage)
        found.add(meaning, reply)
        if judgement.lowersReputation {
            found.evidence.isBlockRepeated =
                job.failures?.contains { $0.cause == .block } == true
                || queue[key].recipients[Int(recipient)].lastReply.hasPrefix("\(reply.code) ")
                    && queue[key].recipients[Int(recipient)].hasEarlierTry
        }
        // Denied access causes no bounce, so it does not count towards a bounce storm. Neither does mail that has already failed at
        // another upstream, or was rejected before: an upstream may get only such mail, which would distort its rejection rate.
        if judgement.deniesAccess {
            egress.recordDenial(by: lane, reply, router, now)
            if stage == .rcpt, meaning.attribution == .access {
                egress.recordRelayDenial(by: lane, reply, to: address, in: queue[key].journal, router, at: now.instant)
            }
        } else if job.tried == 0, !queue[key].recipients[Int(recipient)].hasUnbelievedRejection {
            // Verdicts on one sender after another suggest a broken filter. A message with many recipients counts once.
            let isSuspect =
                judgement.mayBeUpstreamFault
                || judgement.action == .bounceUnlessStorm && found.contentVerdict == nil
                    && router.monitor.rejectedSenders[lane].lastSender != queue[key].senderKey
            router.monitor.record(
                .recipientResult(isUnexplained: reply.isPermanent && isSuspect), of: lane, at: now.instant)
        }
        if judgement.startsBounceGracePeriod { queue[key].beginAccessDenialGrace(of: Int(recipient), at: now.instant) }
        let isUnknownUser = meaning.replyClass == .badRecipient && stage != .mail
        switch judgement.action {
        case .bounce: return .failed(reply)
        case .bounceUnknownUser: return verdict(forUnknownUser: address, reply, at: stage, of: job, by: lane)
        case .bounceUnknownDomain:
            countBounce(to: address, of: job, isDomainDead: true)
            return .failed(reply)
        case .bounceUnlessStorm:
            let failure = TransactionFailure(upstream: lane, reply: reply, stage: stage)
            let failed = FailedRecipient(
                recipient: recipient, failure: failure, isUnknownUser: isUnknownUser && stage == .rcpt)
            let verdict = bounceOrDefer(failed, of: job, isChecked: false, onlyUpstream: lane)
            if stage == .finalDot { found.contentVerdict = verdict }
            return verdict
        case .retrySameUpstream, .observeFilter:
            var rejection = queue[key].recipients[Int(recipient)].pendingRejection ?? PendingRejection()
            rejection.onlyUpstream = outbound[lane].upstream.name
            rejection.isProvisional = judgement.action == .observeFilter
            if stage == .finalDot { found.contentVerdict = .deferredAfterRejection(reply, rejection) }
            return .deferredAfterRejection(reply, rejection)
        case .retryLater: return .deferred(reply)
        case .failOver(let cause, let isPermanent):
            found.failoverCandidates.append(
                FailedRecipient(
                    recipient: recipient,
                    failure: TransactionFailure(upstream: lane, reply: reply, stage: stage, cause: cause),
                    isPermanent: isPermanent, isUnknownUser: isUnknownUser))
            return nil
        }
    }
}
