internal import Cluster
internal import Journal
internal import Primitives
internal import SMTP

/// A dot that was sent under an epoch which is over by the time the upstream answers (`protocol.md`, 'Delivering').
struct Orphan: Sendable {
    let journal: JournalID
    let epoch: UInt64
    let message: MessageID
    let attempt: UInt32
    let recipients: [UInt32]
}

/// What a former owner still learns, and what the present one makes of it.
extension Node {
    /// How long a new owner leaves the attempts of a released epoch alone.
    static let lateOutcomeTimeout = Duration.minutes(10)

    // MARK: As the former owner

    /// Ends the jobs of a journal that was lost. Before the dot a transaction is stopped; after it what the upstream says is
    /// told to those who have the journal now.
    mutating func orphanTransactions(of id: JournalID, _ epoch: UInt64, _ now: Now, _ effects: inout [NodeEffect]) {
        for (ticket, settlement) in outbound.settling where queue[settlement.message].journal == id {
            outbound.settling[ticket] = nil
            tellLate(settlement, now, &effects)
        }
        for key in unfinished(in: id) {
            if let pending = queue[key].pendingCommand.take() {
                effects.append(.commandAnswer(pending.ticket, .tryAgain))
            }
            // Whom it keeps waiting learns it here: its accept is void.
            if queue[key].jobs > 0 { endJobs(of: key, epoch, &effects) }
        }
    }

    private mutating func endJobs(of key: MessageKey, _ epoch: UInt64, _ effects: inout [NodeEffect]) {
        for recipient in queue[key].recipients.indices {
            guard case .busy(let job) = queue[key].recipients[recipient].state, queue.jobs.contains(job) else {
                continue
            }
            if !withdraw(job), case .running(let id) = queue.jobs[job].place, let connection = outbound.connection(id) {
                for handed in [connection.present, connection.next].compactMap({ $0 }) where handed.job == job {
                    outbound.transactions[SlabKey(number: handed.id)].orphan = Orphan(
                        journal: queue[key].journal, epoch: epoch, message: queue[key].id,
                        attempt: handed.attempt, recipients: handed.recipients)
                    if !handed.isDotSent { effects.append(.interrupt(id, transaction: handed.id)) }
                }
            }
            removeJob(job)
        }
        queue[key].jobs = 0
    }

    /// A transaction of a lost journal has ended.
    mutating func orphanEnded(
        _ orphan: Orphan, _ results: [SMTP.RecipientResult], _ source: LaneConnection.Source, _ now: Now,
        _ effects: inout [NodeEffect]
    ) {
        var record = OutcomeRecord(
            message: orphan.message, attempt: orphan.attempt, time: now.wall,
            upstream: outbound.lanes[source.lane].upstream.name, remote: source.remote, results: [])
        for (recipient, result) in zip(orphan.recipients, results) {
            switch result.outcome {
            case .delivered(let reply):
                record.results.append(final(.delivered, recipient, reply, isReportedOn: source.isReportedOn))
            case .failed(let reply) where !isAboutAccess(reply, at: result.stage) && !configuration.softBounce:
                record.results.append(final(.failed, recipient, reply))
            default: break
            }
        }
        tellLate(record, in: orphan.journal, orphan.epoch, now, &effects)
    }

    /// The upstream wants a login, say, or does not relay: that is no refusal of the message, which is tried again.
    private func isAboutAccess(_ reply: Reply, at stage: Stage) -> Bool {
        reply.speaksOfUpstream(at: stage) || reply.deniesClientHost
            || router.classifier.classify(reply, at: stage, provider: nil).against.deniesAccess
    }

    private func final(
        _ status: Journal.RecipientResult.Status, _ recipient: UInt32, _ reply: Reply, isReportedOn: Bool = false
    ) -> Journal.RecipientResult {
        var result = Journal.RecipientResult(
            recipient: recipient, status: status, code: UInt16(clamping: reply.code),
            enhanced: reply.enhanced?.description ?? "", reply: Array(reply.text.prefix(Settlement.replyLimit)))
        result.isReportedOn = isReportedOn
        return result
    }

    private mutating func tellLate(_ settlement: Settlement, _ now: Now, _ effects: inout [NodeEffect]) {
        var record = OutcomeRecord(
            message: queue[settlement.message].id, attempt: settlement.attempt, time: now.wall,
            upstream: settlement.upstream,
            remote: settlement.remote, results: [])
        for (recipient, verdict) in settlement.verdicts {
            switch verdict {
            case .delivered(let reply):
                record.results.append(
                    final(.delivered, recipient, reply, isReportedOn: settlement.isReportedOn))
            case .failed(let reply): record.results.append(final(.failed, recipient, reply))
            default: break
            }
        }
        tellLate(
            record, in: queue[settlement.message].journal,
            journals[queue[settlement.message].journal]?.epoch ?? 0, now, &effects)
    }

    /// Only what is final and what an upstream said: a bounce by command or an expiry is decided again.
    mutating func tellLate(
        _ record: OutcomeRecord, in id: JournalID, _ epoch: UInt64, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        guard record.attempt != 0 else { return }
        for result in record.results where result.status == .delivered || result.status == .failed {
            var single = record
            single.results = [result]
            single.notice = nil
            let frame = Frame.encode(.outcome(single), epoch: epoch, journal: id, offset: 0)
            let outcome = LateOutcome(
                journal: id, epoch: epoch, message: record.message, recipient: result.recipient,
                outcome: Array(frame[FrameHeader.size...]))
            run(.tellLateOutcome(outcome), now, &effects)
            // Nobody tells it itself that it won the journal back meanwhile.
            lateOutcomeCame(outcome, now, &effects)
        }
    }

    // MARK: As the present owner

    mutating func lateOutcomeCame(_ outcome: LateOutcome, _ now: Now, _ effects: inout [NodeEffect]) {
        guard isActive(outcome.journal), journals[outcome.journal]?.scan == nil,
            let key = queue.key(of: outcome.message), queue[key].journal == outcome.journal
        else { return }
        useLateOutcomes(key, now, &effects)
    }

    /// Commits what former owners learned of a message that this one has not begun itself.
    mutating func useLateOutcomes(_ key: MessageKey, _ now: Now, _ effects: inout [NodeEffect]) {
        guard cluster.lateOutcomes.count > 0, isActive(queue[key].journal),
            state == .serving, !queue[key].hasBegun || has(.lateOutcomeWrongEpoch),
            queue[key].pendingCommand == nil, !has(.lateOutcomeIgnored)
        else { return }
        for recipient in queue[key].recipients.indices
        where !queue[key].recipients[recipient].isFinished && !outbound.isSettling(key, UInt32(recipient)) {
            guard
                let late = cluster.lateOutcomes.usable(
                    for: queue[key].id, recipient: UInt32(recipient), in: queue[key].journal,
                    ownerEpoch: journals.epoch(of: queue[key].journal)),
                let (record, verdict) = verdict(of: late)
            else { continue }
            if case .busy(let job) = queue[key].recipients[recipient].state, !withdrawWhole(job, of: key, now) {
                continue
            }
            leaveParked(recipient, of: key, now)
            // The header may have to be read first, and no try may begin meanwhile.
            queue[key].recipients[recipient].state = .held
            effects.append(.note(.lateOutcome(queue[key].id, isUsed: true)))
            var settlement = Settlement(
                message: key, job: nil, attempt: record.attempt, upstream: record.upstream, remote: record.remote,
                verdicts: [(UInt32(recipient), verdict)])
            settlement.isReportedOn = record.results.contains { $0.isReportedOn }
            finish(&settlement, now, &effects)
            guard queue.contains(key) else { return }
        }
    }

    /// Takes a job that has not begun away from its lane; its recipients wait again. False when a connection has it.
    mutating func withdrawWhole(_ job: JobKey, of key: MessageKey, _ now: Now) -> Bool {
        guard withdraw(job) else { return false }
        returnRecipients(of: job, to: key, now)
        return true
    }

    /// Ends a job that is in no line, as if it had not begun: its recipients are due.
    mutating func returnRecipients(of job: JobKey, to key: MessageKey, _ now: Now) {
        for recipient in queue.jobs[job].recipients {
            queue[key].recipients[Int(recipient)].tries -= 1
            queue[key].recipients[Int(recipient)].state = .waiting(until: now.instant)
        }
        removeJob(job)
        queue[key].jobs -= 1
    }

    private func verdict(of late: LateOutcome) -> (OutcomeRecord, Verdict)? {
        guard
            case .outcome(let record)? = try? Frame.decodeRecord(
                kind: FrameKind.outcome.rawValue, body: late.outcome, at: 0, content: .located),
            let result = record.results.first, result.recipient == late.recipient
        else { return nil }
        let reply = Reply(
            Int(result.code), EnhancedCode(leading: Array(result.enhanced.utf8)), text: result.reply)
        switch result.status {
        case .delivered: return (record, .delivered(reply))
        case .failed: return (record, .failed(reply))
        default: return nil
        }
    }
}
