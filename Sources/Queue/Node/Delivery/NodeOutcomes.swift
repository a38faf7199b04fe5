internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Writes verdicts as outcome frames, and acts on them after the commit.
extension Node {
    /// Ends a job without a transaction.
    mutating func end(_ key: JobKey, with verdicts: [(recipient: UInt32, verdict: Verdict)]) {
        var settlement = Settlement(message: queue.jobs[key].message, job: key, verdicts: verdicts)
        for (recipient, verdict) in verdicts {
            if case .stillWaiting = verdict { settlement.continuing.append(recipient) }
        }
        finish(&settlement)
    }

    // MARK: Writing outcomes

    /// Writes a settlement's outcome. If that includes a report to the sender, the part to quote is fetched first.
    mutating func finish(_ settlement: inout Settlement) {
        var unanswered: [UInt32] = []
        for case (let recipient, .unanswered) in settlement.verdicts { unanswered.append(recipient) }
        if !unanswered.isEmpty {
            let key = settlement.message
            mark(queue[key].id, recipients: unanswered, in: queue[key].journal, .noResult)
        }
        expireLate(&settlement)
        settlement.isLate = waits.lifetimes.isWarningDue(queue[settlement.message], clock, now)
        settlement.needsNotice = configuration.bounces.send && settlement.isReportDue(queue[settlement.message])
        if settlement.isLate, !settlement.needsNotice {
            // These recipients were woken for a delay warning that they do not want. Do not wake them again.
            let isInterrupted = settlement.verdicts.contains {
                if case .stillWaiting = $0.verdict { true } else { false }
            }
            if isInterrupted { queue[settlement.message].hasWarned = true }
        }
        guard settlement.needsNotice else { return write(settlement, original: []) }
        let content = queue.content(of: queue[settlement.message])
        if settlement.verdicts.count <= Settlement.recipientsPerBatch, let frame = content.frame,
            let run = content.runs.first, run.offset >= content.frameOffset,
            run.offset - content.frameOffset + UInt64(run.count) <= UInt64(frame.count)
        {
            let (start, limit) = (
                Int(run.offset - content.frameOffset), settlement.quotedLimit(queue[settlement.message])
            )
            return write(settlement, original: Array(frame[start..<start + min(Int(run.count), limit)]))
        }
        readOriginal(for: settlement)
    }

    /// Suspends a settlement until the part of the message that its report quotes has been read from the disk.
    private mutating func readOriginal(for settlement: Settlement) {
        if let job = settlement.job { queue.jobs[job].place = .settling }
        let ticket = turn.makeTicket()
        outbound.settling[ticket] = settlement
        let limit = settlement.quotedLimit(queue[settlement.message])
        turn.emit(.readContent(ticket, queue.content(of: queue[settlement.message]), limit: limit))
    }

    mutating func contentRead(_ ticket: Ticket, _ bytes: [UInt8]?) {
        if let settlement = outbound.settling.removeValue(forKey: ticket) {
            writeBatch(of: settlement, original: bytes ?? [])
        } else if let key = storage.damage.reaccepting.removeValue(forKey: ticket) {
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
        var (batch, rest) = (settlement, settlement)
        batch.verdicts = Array(settlement.verdicts[..<Settlement.recipientsPerBatch])
        batch.asker = nil
        rest.verdicts = Array(settlement.verdicts[Settlement.recipientsPerBatch...])
        if batch.returnsWhole(queue[batch.message]) { rest.mayReturnWhole = false }
        writeOutcomes(batch, original: original)
        readOriginal(for: rest)
    }

    private mutating func expireLate(_ settlement: inout Settlement) {
        guard settlement.verdicts.contains(where: { $0.verdict.isDeferred }), let job = settlement.job,
            waits.lifetimes.isOver(
                queue[settlement.message], route: router.lifetime(route: queue.jobs[job].route),
                begun: queue.jobs[job].begun, clock, now)
        else { return }
        for position in settlement.verdicts.indices {
            switch settlement.verdicts[position].verdict {
            case .deferred(let reply): settlement.verdicts[position].verdict = .expired(reply)
            case .unanswered(let reason) where configuration.uncertain == .resend:
                settlement.verdicts[position].verdict = .expired(Reply(451, 4, 4, 2, reason))
                queue[settlement.message].isUncertain = true
            default: break
            }
        }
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
            wait = retryWait(
                tries: tries, age: now.wall - queue[key].start, route: settlement.job.map { queue.jobs[$0].route })
            if egress.faulty != 0, let job = settlement.job { noteDeferred(job, at: settlement.upstream) }
        }
        var isWhole =
            settlement.needsNotice && settlement.returnsWhole(queue[settlement.message])
            && original.count == queue[key].contentCount
        while !rest.isEmpty {
            let chunk = rest.prefix(Settlement.recipientsPerOutcome)
            rest = rest.dropFirst(chunk.count)
            writeOutcome(
                settlement, chunk, wait: wait, original: original, isWhole: &isWhole,
                asker: rest.isEmpty ? settlement.asker : nil)
        }
    }

    private mutating func writeOutcome(
        _ settlement: Settlement, _ chunk: ArraySlice<(recipient: UInt32, verdict: Verdict)>, wait: Duration,
        original: [UInt8], isWhole: inout Bool, asker: Asker?
    ) {
        let key = settlement.message
        var record = OutcomeRecord(
            message: queue[key].id, attempt: settlement.attempt, time: now.wall, upstream: settlement.upstream,
            remote: settlement.remote, results: [])
        if settlement.needsNotice {
            record.notice = report(on: chunk, settlement, original: original, isWhole: &isWhole)
        }
        record.results.reserveCapacity(chunk.count)
        for (recipient, verdict) in chunk {
            record.results.append(
                queue[key].apply(
                    verdict, to: Int(recipient), wait: wait, isReplyCut: chunk.count > 10,
                    uncertain: configuration.uncertain, now))
            // Mail can be greylisted and then be handed over on its way to another MX host, which counts as not sent.
            if let greylisting = queue[key].recipients[Int(recipient)].greylisting,
                [.deferred, .notSent].contains(record.results.last?.status),
                outbound.lanes[greylisting.lane].upstream.name == settlement.upstream
            {
                record.results[record.results.count - 1].greylistedSource =
                    outbound.lanes[greylisting.lane].sourceAddress(at: greylisting.source) ?? ""
            }
            if settlement.isReportedOn, queue[key].options.recipient(Int(recipient)).wants(.success) {
                record.results[record.results.count - 1].isReportedOn = true
            }
        }
        if checks.wantsSample(at: now.instant) { sampleSender(of: settlement) }
        if outbound.hasFeedback { keepDelivered(&record, of: key) }
        queue[key].uncommitted += 1
        let journal = queue[key].journal
        var noticeKey: MessageKey?
        let end = journals.append(record, to: journal)
        if settlement.needsNotice, let notice = record.notice, case .inline(let content) = notice.content {
            // The report's content is at the very end of the frame.
            let run = ContentPiece(ofLast: content.count, before: end)
            noticeKey = insert(Message(notice, in: journal, runs: [run], at: now), notice)
        }
        journals.follow(journal, by: .outcome(key, record, settlement.facts, notice: noticeKey, asker))
    }

    private mutating func continueOrEndJob(_ settlement: Settlement) {
        let key = settlement.message
        guard let job = settlement.job else {
            // A settlement without a job may be an operator's `bounce`. Clear the pending command, which has blocked new tries.
            queue[key].pendingCommand = nil
            queue.scheduleAfterJob(key, at: now.instant)
            return
        }
        // End jobs from before a reload, as their route may be gone. A job in failover continues, to keep its failure list.
        let isOutdated =
            queue.jobs[job].generation < waits.review.routesChanged
            && queue.jobs[job].tried | queue.jobs[job].stalledAt == 0
        if queue[key].pendingCommand != nil || settlement.continuing.isEmpty || state != .serving || isOutdated {
            queue[key].undoTry(of: settlement.continuing, until: now.instant)
            return endJob(job)
        }
        queue.jobs[job].recipients = settlement.continuing
        queue.jobs[job].place = .unplaced
        queue.jobs[job].queued = now.instant
        place(job)
    }

    mutating func endJob(_ job: JobKey) {
        let key = queue.jobs[job].message
        removeJob(job)
        queue[key].jobs -= 1
        queue.scheduleAfterJob(key, at: now.instant)
        if queue[key].jobs == 0 { carryOutPending(key) }
    }

    // MARK: Committed

    mutating func outcomeCommitted(
        _ key: MessageKey, _ record: OutcomeRecord, _ facts: DeliveryFacts, notice: MessageKey?, _ asker: Asker?
    ) {
        let mark = Activity.begin("delivery", of: record.message)
        defer { mark.end() }
        queue[key].uncommitted -= 1
        if journals.isReclaimed(queue[key].journal), record.results.contains(where: { $0.status == .delivered }) {
            noteReclaimed(queue[key].journal)
        }
        let lane = outbound.lanes.index(of: record.upstream)
        var delivered: Int?
        var rejection: FlowCounts.Reason?
        for result in record.results {
            let recipient = queue[key].recipients.read(Int(result.recipient)) { $0.address }
            let provider = facts.provider ?? router.providers.provider(of: recipient.domainKey)
            var replyClass: ReplyClass?
            if result.code >= 400 {
                let meaning = classify(result.smtpReply, at: nil, provider, key, result.recipient)
                rejection = noteFailure(result, meaning, of: key, at: lane) ?? rejection
                replyClass = meaning.replyClass
            }
            if result.status == .delivered { delivered = Int(result.recipient) }
            note(result, of: key, record, facts, (lane, provider, replyClass))
        }
        if let delivered {
            countDeparture(of: delivered, in: key, by: lane, facts)
        } else if let rejection {
            countRejection(of: key, rejection)
        }
        if let asker { turn.emit(.commandAnswer(asker.ticket, asker.answer)) }
        if let notice, let accept = record.notice {
            acceptCommitted(notice, since: now.instant, Note.Accepted(accept))
        }
        removeIfFinished(key)
    }

    private mutating func note(
        _ result: Journal.RecipientResult, of key: MessageKey, _ record: OutcomeRecord, _ facts: DeliveryFacts,
        _ labels: (lane: Int?, provider: ProviderID, replyClass: ReplyClass?)
    ) {
        let (lane, provider, replyClass) = labels
        let status: Note.Result.Status
        let kind: RecentCounts.Kind
        switch result.status {
        case .delivered: (status, kind) = (.sent, .sent)
        case .failed: (status, kind) = (result.isSuppressed ? .suppressed : .bounced, .bounced)
        case .expired: (status, kind) = (.expired, .bounced)
        case .unanswered: (status, kind) = (.uncertain, .uncertain)
        case .deferred where result.isHeld: (status, kind) = (.held, .deferred)
        case .deferred: (status, kind) = (.deferred, .deferred)
        case .notSent:
            // Without a rejection there is nothing to log: the try continues on another upstream or connection.
            guard result.code >= 400 else { return }
            (status, kind) = (.deferred, .deferred)
        }
        let delay = max(.zero, now.wall - queue[key].start)
        if result.status == .delivered { statistics.counters.timeToSend.record(delay) }
        if result.status == .unanswered { statistics.counters.uncertain += 1 }
        statistics.recent.add(kind, at: now.instant)
        if let lane {
            // The upstream's statistics count a 5xx reply as a bounce, even if the mail fails over or is held.
            outbound.lanes[lane].count(status, as: result.code >= 500 ? .bounced : kind, at: now.instant)
        }
        let recipient = queue[key].recipients.read(Int(result.recipient)) { $0.address }
        statistics.add(ResultKind(lane: lane ?? -1, provider: provider, status: status, replyClass: replyClass))
        turn.log(
            .result(
                Note.Result(
                    id: record.message, to: recipient.bytes,
                    upstream: record.upstream, remote: record.remote, status: status, code: result.code,
                    enhanced: result.enhanced, reply: result.reply, attempt: record.attempt, delay: delay,
                    queued: facts.queued, transaction: facts.transaction,
                    epoch: journals.epoch(of: queue[key].journal),
                    next: result.due.map { max(.zero, $0 - now.wall) },
                    replyClass: replyClass?.rawValue ?? "", messageIDField: queue[key].messageIDField,
                    recipient: result.recipient, journal: queue[key].journal, user: queue[key].userName,
                    client: queue[key].clientAddress, categories: queue[key].categories)))
    }

    /// Removes a message from the index once all its recipients are finished, none is kept, and their outcomes are committed.
    mutating func removeIfFinished(_ key: MessageKey) {
        guard queue[key].unfinished == 0, queue[key].uncommitted == 0, queue[key].jobs == 0 else { return }
        if !queue[key].isOnlyKept { noteDone(key) }
        setOnlyKept(queue[key].keptCount > 0, key)
        guard queue[key].keptCount == 0, let message = queue.remove(key) else { return }
        journals.countFinished(size: message.size, in: message.journal)
        noteFinished(message.id, size: message.size, in: message.journal)
        retireIfFinished(message.journal)
    }

    private mutating func noteDone(_ key: MessageKey) {
        var sent = 0
        var bounced = 0
        for index in queue[key].recipients.indices {
            switch queue[key].recipients.state(index) {
            case .finished(.delivered): sent += 1
            case .finished(.failed), .finished(.expired): bounced += 1
            default: break
            }
        }
        let id = queue[key].id
        turn.log(.done(message: id, sent: sent, bounced: bounced, age: now.wall - queue[key].accepted))
        if bounced > 0, queue[key].reversePath == nil {
            statistics.counters.bouncesDropped += 1
            turn.log(.bounceDropped(id, reason: "the message has the null sender"))
        }
    }
}
