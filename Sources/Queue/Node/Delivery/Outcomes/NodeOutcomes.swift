internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Writes verdicts as outcome frames, and acts on them after the commit.
extension Node {
    /// Ends a job without a transaction. All its recipients get the same verdict.
    mutating func end(_ key: JobKey, as verdict: Verdict) {
        let job = jobs.job(key)
        var settlement = Settlement(message: job.message, job: key, verdicts: job.recipients.map { ($0, verdict) })
        if case .stillWaiting = verdict { settlement.continuingRecipients = job.recipients }
        finishSettlement(&settlement)
    }

    // MARK: Writing outcomes

    /// Writes a settlement's outcome. If that includes a report to the sender, the part to quote is fetched first.
    mutating func finishSettlement(_ settlement: inout Settlement) {
        var unanswered: [UInt32] = []
        for case (let recipient, .unanswered) in settlement.verdicts { unanswered.append(recipient) }
        if !unanswered.isEmpty {
            let key = settlement.message
            markPossibleDuplicate(queue[key].id, recipients: unanswered, in: queue[key].journal, .noResult)
        }
        if settlement.verdicts.contains(where: { $0.verdict.isDeferred }), let job = settlement.job {
            waits.expireIfPastLifetime(&settlement, of: jobs.job(job), &queue, router, clock, configuration, now)
        }
        settlement.isDelayWarningDue = waits.lifetimes.isWarningDue(queue[settlement.message], clock, now)
        settlement.needsDeliveryReport = configuration.bounces.send && settlement.isReportDue(queue[settlement.message])
        if settlement.isDelayWarningDue, !settlement.needsDeliveryReport {
            // These recipients were woken for a delay warning that they do not want. Do not wake them again.
            let isInterrupted = settlement.verdicts.contains {
                if case .stillWaiting = $0.verdict { true } else { false }
            }
            if isInterrupted { queue[settlement.message].markWarned() }
        }
        guard settlement.needsDeliveryReport else { return write(settlement, original: []) }
        let content = queue.content(of: queue[settlement.message])
        if settlement.verdicts.count <= Settlement.recipientsPerBatch,
            let original = content.cachedPrefix(settlement.maximumQuotedBytes(queue[settlement.message]))
        {
            return write(settlement, original: original)
        }
        readOriginal(for: settlement)
    }

    /// Suspends a settlement until the part of the message that its report quotes has been read from the disk.
    private mutating func readOriginal(for settlement: Settlement) {
        if let job = settlement.job { jobs.awaitContentRead(job) }
        let ticket = turn.makeTicket()
        outbound.suspend(settlement, until: ticket)
        let limit = settlement.maximumQuotedBytes(queue[settlement.message])
        turn.emit(.readContent(ticket, queue.content(of: queue[settlement.message]), limit: limit))
    }

    mutating func contentRead(_ ticket: Ticket, _ bytes: [UInt8]?) {
        if let settlement = outbound.resumeSettlement(ticket) {
            writeBatch(of: settlement, original: bytes ?? [])
        } else if let key = damage.endRead(ticket) {
            reaccept(key, bytes)
        }
    }

    /// Writes the next batch of verdicts. The remaining verdicts wait for another disk read, and so are written in a later turn.
    private mutating func writeBatch(of settlement: Settlement, original: [UInt8]) {
        guard settlement.verdicts.count > Settlement.recipientsPerBatch else {
            return write(settlement, original: original)
        }
        let mark = Activity.begin("delivery", of: queue[settlement.message].id)
        defer { mark.end() }
        let (batch, rest) = settlement.splitBatch(queue[settlement.message])
        writeOutcomes(batch, original: original)
        readOriginal(for: rest)
    }

    /// Writes the outcome, in several frames if there are many recipients, and then continues or ends the job.
    mutating func write(_ settlement: Settlement, original: [UInt8]) {
        let mark = Activity.begin("delivery", of: queue[settlement.message].id)
        defer { mark.end() }
        writeOutcomes(settlement, original: original)
        continueOrEndJob(settlement)
    }

    @inline(__always)
    private mutating func writeOutcomes(_ settlement: Settlement, original: [UInt8]) {
        let key = settlement.message
        var rest = settlement.verdicts[...]
        var wait = Duration.zero
        if settlement.verdicts.contains(where: { $0.verdict.isDeferred }) {
            let tries = settlement.verdicts.map { queue[key].recipients[Int($0.recipient)].tries }.max() ?? 1
            wait = configuration.retryWait(
                tries: tries, age: now.wall - queue[key].earliestSendTime,
                route: settlement.job.map { jobs.job($0).route },
                router, &random)
            if settlement.verdicts.contains(where: { $0.verdict.pendingRejection?.isProvisional == true }) {
                wait = router.monitor.filterObservationPeriod
            }
            if egress.faulty != 0, let job = settlement.job {
                egress.recordDeferred(jobs.job(job), at: settlement.upstream, queue, router)
            }
        }
        var isWhole =
            settlement.needsDeliveryReport && settlement.returnsFullMessage(queue[settlement.message])
            && original.count == queue[key].contentByteCount
        while !rest.isEmpty {
            let chunk = rest.prefix(Settlement.recipientsPerOutcome)
            rest = rest.dropFirst(chunk.count)
            writeOutcome(
                settlement, chunk, wait: wait, original: original, isWhole: &isWhole,
                pendingAnswer: rest.isEmpty ? settlement.pendingCommandAnswer : nil)
        }
    }

    private mutating func writeOutcome(
        _ settlement: Settlement, _ chunk: ArraySlice<(recipient: UInt32, verdict: Verdict)>, wait: Duration,
        original: [UInt8], isWhole: inout Bool, pendingAnswer: PendingCommandAnswer?
    ) {
        let key = settlement.message
        var record = OutcomeRecord(
            message: queue[key].id, attempt: settlement.attempt, time: now.wall, upstream: settlement.upstream,
            remoteEndpoint: settlement.remote, results: [])
        if settlement.needsDeliveryReport {
            record.notice = makeDeliveryReport(on: chunk, settlement, original: original, isWhole: &isWhole)
        }
        record.results = outbound.applyVerdicts(
            chunk, of: settlement, wait: wait, uncertain: configuration.uncertain, &queue, now)
        if checks.wantsSample(at: now.instant) {
            checks.sampleSender(of: settlement, jobs, queue, router, outbound, now)
        }
        if outbound.hasUpstreamWithFeedback { keepDelivered(&record, of: key) }
        queue[key].countAppendedFrame()
        let journal = queue[key].journal
        var noticeKey: MessageKey?
        let end = journals.append(record, to: journal)
        if settlement.needsDeliveryReport, let notice = record.notice, case .inline(let content) = notice.content {
            // The report's content is at the very end of the frame.
            let run = ContentPiece(ofLast: content.count, before: end)
            noticeKey = insert(Message(notice, in: journal, runs: [run], at: now), notice)
        }
        journals.followCommit(journal, by: .outcome(key, record, settlement.facts, notice: noticeKey, pendingAnswer))
    }

    private mutating func continueOrEndJob(_ settlement: Settlement) {
        let key = settlement.message
        guard let job = settlement.job else {
            // A settlement without a job may be an operator's `bounce`. Clear the pending command, which has blocked new tries.
            queue[key].endCommand()
            queue.scheduleAfterJob(key, at: now.instant)
            return
        }
        if queue[key].pendingCommand != nil || settlement.continuingRecipients.isEmpty || state != .serving
            || isOutdated(jobs.job(job))
        {
            queue[key].undoTry(of: settlement.continuingRecipients, until: now.instant)
            return endJob(job)
        }
        jobs.failOver(job, with: settlement.continuingRecipients, at: now.instant)
        routeJob(job)
    }

    /// A job from before a reload ends, as its route may be gone. One in failover continues, to keep its failure list.
    private func isOutdated(_ job: Job) -> Bool {
        job.routingGeneration < waits.review.routeChangeGeneration && job.tried | job.stalledUpstreams == 0
    }

    mutating func endJob(_ job: JobKey) {
        let key = jobs.message(of: job)
        jobs.finish(job, &queue)
        queue.scheduleAfterJob(key, at: now.instant)
        if queue[key].jobCount == 0 { applyPendingCommand(key) }
    }

    // MARK: Committed

    mutating func outcomeCommitted(
        _ key: MessageKey, _ record: OutcomeRecord, _ facts: DeliveryLogDetails, notice: MessageKey?,
        _ pendingAnswer: PendingCommandAnswer?
    ) {
        let mark = Activity.begin("delivery", of: record.message)
        defer { mark.end() }
        queue[key].countCommittedFrame()
        if journals.awaitsFirstDeliveryAfterTakeover(queue[key].journal),
            record.results.contains(where: { $0.status == .delivered })
        {
            logFirstDelivery(queue[key].journal)
        }
        let lane = outbound.index(of: record.upstream)
        var found = FlowFindings()
        for result in record.results {
            let recipient = queue[key].recipients.read(Int(result.recipientIndex)) { $0.address }
            let provider = facts.provider ?? router.providers.provider(of: recipient.domainKey)
            var replyClass: ReplyClass?
            if result.code >= 400 {
                let meaning = router.classify(
                    result.smtpReply, at: nil, provider, key, result.recipientIndex, queue, configuration)
                found.addFailure(result, meaning, of: key, at: lane, &queue, router, now.instant)
                if queue[key].originalMessageID != nil {
                    droppedReports.record(result, meaning, to: recipient, wasTried: lane != nil, at: now.instant)
                }
                replyClass = meaning.replyClass
            }
            if result.status == .delivered { found.addDelivery(to: Int(result.recipientIndex)) }
            statistics.record(
                result, of: key, record, facts, (lane, provider, replyClass), queue, journals, &outbound, &turn)
        }
        flow.count(found, of: key, by: lane, facts, queue, router, outbound, now)
        if let pendingAnswer { turn.emit(.commandAnswer(pendingAnswer.ticket, pendingAnswer.answer)) }
        if let notice, let accept = record.notice {
            acceptCommitted(notice, since: now.instant, LogEvent.Accepted(accept))
        }
        removeIfFinished(key)
    }

    /// Removes a message from the index once all its recipients are finished, none is kept, and their outcomes are committed.
    mutating func removeIfFinished(_ key: MessageKey) {
        guard queue[key].unfinishedRecipientCount == 0, queue[key].uncommittedFrameCount == 0, queue[key].jobCount == 0
        else { return }
        if !queue[key].isFinishedButKept { statistics.recordDone(key, queue, &turn) }
        kept.setFinishedButKept(queue[key].keptRecipientCount > 0, key, &queue, &journals)
        guard queue[key].keptRecipientCount == 0, let message = queue.remove(key) else { return }
        journals.countFinished(size: message.size, in: message.journal)
        journals.recordFinished(message.id, size: message.size, in: message.journal, records, turn)
        retireIfFinished(message.journal)
    }

}
