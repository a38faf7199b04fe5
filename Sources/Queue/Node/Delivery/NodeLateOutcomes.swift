internal import Crashes
internal import Cluster
internal import Journal
internal import Primitives
internal import SMTP

/// A transaction that was in flight when this node lost its journal (`protocol.md`, 'Delivering').
struct Orphan: Sendable {
    let journal: JournalID
    let epoch: UInt64
    let message: MessageID
    let attempt: UInt32
    let recipients: [UInt32]
}

/// Late outcomes: results that a former owner of a journal learns, and that the current owner commits.
extension Node {
    /// How long a new owner waits for late outcomes before it retries the open attempts of a released epoch.
    static let lateOutcomeTimeout = Duration.minutes(10)

    // MARK: As the former owner

    /// Ends the jobs of a lost journal. Transactions that have not sent the final dot are aborted. The results of the
    /// others are sent to the journal's replicas as late outcomes.
    mutating func orphanTransactions(of id: JournalID, _ epoch: UInt64, _ now: Now, _ effects: inout [NodeEffect]) {
        for (ticket, settlement) in outbound.settling where queue[settlement.message].journal == id {
            outbound.settling[ticket] = nil
            sendLateOutcomes(settlement, now, &effects)
        }
        for key in unfinished(in: id) {
            if let pending = queue[key].pendingCommand.take() {
                effects.append(.commandAnswer(pending.ticket, .tryAgain))
            }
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

    /// Reports the final results of a transaction whose journal was lost.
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
        sendLateOutcomes(record, in: orphan.journal, orphan.epoch, now, &effects)
    }

    /// Whether a reply denies this node access, as by demanding a login. That does not reject the message, which is
    /// retried.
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

    private mutating func sendLateOutcomes(_ settlement: Settlement, _ now: Now, _ effects: inout [NodeEffect]) {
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
        sendLateOutcomes(
            record, in: queue[settlement.message].journal,
            journals[queue[settlement.message].journal]?.epoch ?? 0, now, &effects)
    }

    /// Sends an upstream's final results as late outcomes. Expiries and an operator's bounces are left for the new owner to redo.
    mutating func sendLateOutcomes(
        _ record: OutcomeRecord, in id: JournalID, _ epoch: UInt64, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        guard record.attempt != 0 else { return }
        for result in record.results where result.status == .delivered || result.status == .failed {
            var single = record
            single.results = [result]
            single.notice = nil
            guard let frame = try? Frame.encode(.outcome(single), epoch: epoch, journal: id, offset: 0) else {
                // The recipient stays uncertain, as if the outcome had been lost on its way.
                effects.append(.note(.lateOutcome(record.message, isUsed: false)))
                continue
            }
            let outcome = LateOutcome(
                journal: id, epoch: epoch, message: record.message, recipient: result.recipient,
                outcome: Array(frame[FrameHeader.size...]))
            run(.tellLateOutcome(outcome), now, &effects)
            // This node may have regained the journal, and it does not receive its own messages.
            lateOutcomeReceived(outcome, now, &effects)
        }
    }

    // MARK: As the current owner

    mutating func lateOutcomeReceived(_ outcome: LateOutcome, _ now: Now, _ effects: inout [NodeEffect]) {
        guard isActive(outcome.journal), journals[outcome.journal]?.scan == nil,
            let key = queue.key(of: outcome.message), queue[key].journal == outcome.journal
        else { return }
        let recipient = Int(outcome.recipient)
        useLateOutcomes(key, among: recipient..<recipient + 1, now, &effects)
    }

    /// Commits a message's late outcomes, provided that this node has not attempted the message since it became the owner.
    mutating func useLateOutcomes(
        _ key: MessageKey, among positions: Range<Int> = 0..<Int.max, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        guard cluster.lateOutcomes.count > 0, isActive(queue[key].journal),
            state == .serving, !queue[key].hasBegun || has(.lateOutcomeWrongEpoch),
            queue[key].pendingCommand == nil, !has(.lateOutcomeIgnored), !isQuarantined(key)
        else { return }
        let mark = Activity.begin("delivery", of: queue[key].id)
        defer { mark.end() }
        for recipient in queue[key].recipients.indices.clamped(to: positions)
        where !queue[key].recipients[recipient].isFinished && !outbound.isSettling(key, UInt32(recipient)) {
            guard
                let late = cluster.lateOutcomes.usable(
                    for: queue[key].id, recipient: UInt32(recipient), in: queue[key].journal,
                    ownerEpoch: journals.epoch(of: queue[key].journal)),
                let (record, verdict) = verdict(of: late),
                // Ignore the outcome if the recipient has since been queued again because that upstream failed to deliver.
                !queue[key].recipients[recipient].failedUpstreams.contains(record.upstream)
            else { continue }
            if case .busy(let job) = queue[key].recipients[recipient].state, !withdrawWhole(job, of: key, now) {
                continue
            }
            leaveParked([recipient], of: key, now)
            // Hold the recipient, so that no try begins while the header is read for a bounce.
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

    /// Removes a queued job from its lane and makes its recipients due again. Returns false if the job is already
    /// running.
    mutating func withdrawWhole(_ job: JobKey, of key: MessageKey, _ now: Now) -> Bool {
        guard withdraw(job) else { return false }
        returnRecipients(of: job, to: key, now)
        return true
    }

    /// Discards an unqueued job without counting its try, and makes its recipients due.
    mutating func returnRecipients(of job: JobKey, to key: MessageKey, _ now: Now) {
        for recipient in queue.jobs[job].recipients {
            queue[key].recipients[Int(recipient)].tries -= 1
            queue[key].recipients[Int(recipient)].state = .waiting(until: now.instant)
        }
        removeJob(job)
        queue[key].jobs -= 1
    }

    private func verdict(of late: LateOutcome) -> (OutcomeRecord, Verdict)? {
        // A valid outcome has one reply, an upstream name and a host name. Limit its size, because these are copied into a frame.
        guard late.outcome.count <= 4 * Settlement.replyLimit,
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
