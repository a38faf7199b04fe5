internal import Crashes
internal import Cluster
internal import Journal
internal import Primitives
internal import SMTP

/// Late outcomes: results that a former owner of a journal learns, and that the current owner commits.
extension Node {
    /// How long a new owner waits for late outcomes before it retries the open attempts of a released epoch.
    static let lateOutcomeTimeout = Duration.minutes(10)

    // MARK: As the former owner

    /// Ends the jobs of a lost journal. Transactions that have not sent the final dot are aborted. The results of the
    /// others are sent to the journal's replicas as late outcomes.
    mutating func orphanTransactions(of id: JournalID, _ epoch: UInt64) {
        for (ticket, settlement) in outbound.suspendedSettlements where queue[settlement.message].journal == id {
            outbound.resumeSettlement(ticket)
            sendLateOutcomes(settlement)
        }
        for key in journals.unfinished(in: id, queue) {
            if let pending = queue[key].endCommand() {
                turn.emit(.commandAnswer(pending.submissionTicket, .tryAgain))
            }
            if queue[key].jobCount > 0 { abandonJobs(of: key, epoch) }
        }
    }

    /// Reports the final results of a transaction whose journal was lost.
    mutating func orphanedTransactionEnded(
        _ orphan: OrphanedTransaction, _ results: [SMTP.RecipientResult], _ source: LaneConnection.ResultOrigin
    ) {
        let record = orphan.outcome(
            of: results, at: outbound[source.lane].upstream.name, source, router.classifier,
            softBounce: configuration.softBounce, now)
        log(record, of: orphan.loggedMessage, to: record.results.map { orphan.addresses[$0.recipientIndex] }, .init())
        sendLateOutcomes(record, in: orphan.journal, orphan.epoch)
    }

    private mutating func sendLateOutcomes(_ settlement: Settlement) {
        let record = settlement.lateOutcome(of: queue[settlement.message].id, now)
        let journal = queue[settlement.message].journal
        let epoch = journals[journal]?.epoch ?? 0
        logUncommitted(record, of: settlement.message, settlement.facts, epoch)
        sendLateOutcomes(record, in: journal, epoch)
    }

    /// Logs an upstream's final results whose commit this node will not see. The next owner may find them in the journal, get
    /// them late, or never learn them, so it logs none of them.
    mutating func logUncommitted(
        _ record: OutcomeRecord, of key: MessageKey, _ facts: DeliveryLogDetails, _ epoch: UInt64
    ) {
        guard record.attempt != 0, !facts.isLogged, queue.contains(key) else { return }
        let addresses = record.results.map { queue[key].recipients[Int($0.recipientIndex)].address }
        log(record, of: LoggedMessage(queue[key], epoch: epoch), to: addresses, facts)
    }

    private mutating func log(
        _ record: OutcomeRecord, of message: LoggedMessage, to addresses: [Address?], _ facts: DeliveryLogDetails
    ) {
        for case (let result, let address?) in zip(record.results, addresses)
        where result.status == .delivered || result.status == .failed {
            let status: LogEvent.Result.Status = result.status == .delivered ? .sent : .bounced
            turn.log(message.logEvent(result, as: status, to: address, in: record, facts, at: now.wall))
        }
    }

    /// Sends an upstream's final results as late outcomes. Expiries and an operator's bounces are left for the new owner to redo.
    mutating func sendLateOutcomes(_ record: OutcomeRecord, in id: JournalID, _ epoch: UInt64) {
        guard record.attempt != 0 else { return }
        for result in record.results where result.status == .delivered || result.status == .failed {
            var single = record
            single.results = [result]
            single.notice = nil
            guard let frame = try? Frame.encode(.outcome(single), epoch: epoch, journal: id, offset: 0) else {
                // The recipient stays uncertain, as if the outcome had been lost on its way.
                turn.log(.lateOutcome(record.message, isUsed: false))
                continue
            }
            let outcome = LateOutcome(
                journal: id, epoch: epoch, message: record.message, recipient: result.recipientIndex,
                outcome: Array(frame[FrameHeader.size...]))
            run(.broadcastLateOutcome(outcome))
            // This node may have regained the journal, and it does not receive its own messages.
            lateOutcomeReceived(outcome)
        }
    }

    // MARK: As the current owner

    /// Delays the retry of these messages' open attempts. Their former owner has released the journal, and is still running.
    mutating func awaitLateOutcomes(of keys: [MessageKey], in id: JournalID) {
        let recipients = Dictionary(uniqueKeysWithValues: keys.map { ($0, queue.recipientsWithOpenAttempt($0)) })
        let wait = HeldJournal.LateOutcomeWait(end: now.instant + Node.lateOutcomeTimeout, recipients: recipients)
        journals[id]?.begin(wait)
        for key in keys { delayIfAwaitingLateOutcome(key) }
    }

    /// Also needed after a hold has ended, because a release makes a recipient due at once.
    mutating func delayIfAwaitingLateOutcome(_ key: MessageKey) {
        guard let wait = journals[queue[key].journal]?.lateOutcomeWait, wait.end > now.instant else { return }
        for position in wait.recipients[key] ?? [] where queue[key].recipients.state(position).isWaiting {
            queue[key].wait(position, until: wait.end)
        }
    }

    /// Retries the open attempts, because a dead process sends no late outcomes.
    mutating func stopAwaitingLateOutcomes(in id: JournalID) {
        guard let wait = journals[id]?.forgetPredecessor(), cluster.isActiveOwner(id) else { return }
        for key in journals.unfinished(in: id, queue) where queue.contains(key) {
            guard let positions = wait.recipients[key] else { continue }
            for position in positions {
                guard case .waiting(until: wait.end) = queue[key].recipients.state(position) else { continue }
                queue[key].wait(position, until: now.instant)
            }
            if state == .serving { beginTry(key) }
        }
    }

    mutating func lateOutcomeReceived(_ outcome: LateOutcome) {
        guard cluster.isActiveOwner(outcome.journal), journals[outcome.journal]?.scan == nil,
            let key = queue.key(of: outcome.message), queue[key].journal == outcome.journal
        else { return }
        let recipient = Int(outcome.recipient)
        commitLateOutcomes(key, among: recipient..<recipient + 1)
    }

    /// Commits a message's late outcomes, provided that this node has not attempted the message since it became the owner.
    mutating func commitLateOutcomes(_ key: MessageKey, among positions: Range<Int> = 0..<Int.max) {
        guard cluster.lateOutcomes.count > 0, cluster.isActiveOwner(queue[key].journal),
            state == .serving, !queue[key].hasAttemptInThisEpoch || isMutationEnabled(.lateOutcomeWrongEpoch),
            queue[key].pendingCommand == nil, !isMutationEnabled(.lateOutcomeIgnored), !isQuarantined(key)
        else { return }
        let mark = Activity.begin("delivery", of: queue[key].id)
        defer { mark.end() }
        for recipient in queue[key].recipients.indices.clamped(to: positions)
        where !queue[key].recipients[recipient].isFinished && !outbound.isSettling(key, UInt32(recipient)) {
            guard
                let late = cluster.lateOutcomes.usableOutcome(
                    for: queue[key].id, recipient: UInt32(recipient), in: queue[key].journal,
                    ownerEpoch: journals.epoch(of: queue[key].journal)),
                let (record, verdict) = late.decoded(),
                // Ignore the outcome if the recipient has since been queued again because that upstream failed to deliver.
                !queue[key].recipients[recipient].failedUpstreams.contains(record.upstream)
            else { continue }
            if case .busy(let job) = queue[key].recipients[recipient].state, !withdrawAndUndoTry(job) { continue }
            waits.endStall(of: [recipient], key, in: &queue, now)
            // Hold the recipient, so that no try begins while the header is read for a bounce.
            queue[key].suspend(recipient)
            turn.log(.lateOutcome(queue[key].id, isUsed: true))
            var settlement = Settlement(
                message: key, job: nil, attempt: record.attempt, upstream: record.upstream,
                remote: record.remoteEndpoint,
                verdicts: [(UInt32(recipient), verdict)])
            settlement.upstreamSupportsDSN = record.results.contains { $0.isDSNDelegated }
            settlement.facts.isLogged = true
            finishSettlement(&settlement)
            guard queue.contains(key) else { return }
        }
    }
}
