internal import Cluster
internal import Journal
internal import Primitives
internal import Routing

/// Operator commands on messages and upstreams (`queue.md`, 'Commands').
extension Node {
    /// The most bytes of an operator's name, and of a reason, that frames and bounces keep.
    static let commandTextLimit = 1024

    mutating func handleCommand(_ ticket: Ticket, _ command: Command) {
        var command = command
        if isMutationEnabled(.cancelLeavesKept) { command.discardsKeptCopies = false }
        guard let key = queue.key(of: command.message), queue[key].isCommitted else {
            // The message may only seem to be missing while an index is being rebuilt.
            let isUnsure = state != .serving || journals.values.contains { $0.scan != nil }
            turn.emit(.commandAnswer(ticket, isUnsure ? .tryAgain : .notFound))
            return
        }
        guard command.verb != .resend else { return resend(key, ticket, command) }
        let copies = queue[key].keptRecipients(coveredBy: command)
        guard copies.isEmpty || mayChangeKeptMail(in: queue[key].journal) else {
            return turn.emit(.commandAnswer(ticket, .tryAgain))
        }
        let targets = queue[key].targetRecipients(of: command)
        if targets.isEmpty, !copies.isEmpty {
            return discardCopies(copies, of: key, command, PendingCommandAnswer(ticket: ticket, answer: .sent))
        }
        // All recipients are finished. The message is kept, or its last outcome is waiting for its commit.
        guard queue[key].unfinishedRecipientCount > 0 else {
            turn.emit(.commandAnswer(ticket, queue[key].hasDeliveredRecipient ? .sent : .nothingToDo))
            return
        }
        // Only the journal's active owner can write the command's frame.
        guard state == .serving, cluster.isActiveOwner(queue[key].journal),
            queue[key].pendingCommand == nil, !outbound.isSettlingWithoutJob(key)
        else {
            turn.emit(.commandAnswer(ticket, .tryAgain))
            return
        }
        guard !isQuarantined(key) || command.verb == .hold || command.verb == .cancel else {
            turn.emit(.commandAnswer(ticket, .quarantined))
            return
        }
        guard !targets.isEmpty else {
            turn.emit(.commandAnswer(ticket, .nothingToDo))
            return
        }
        let pending = PendingCommand(submissionTicket: ticket, command: command, recipientIndices: targets)
        switch command.verb {
        // `retry` sends a scheduled message early. That must survive a restart, so it is written as a `release` frame.
        case .retry where queue[key].isScheduled: sendEarly(key, pending)
        case .retry: turn.emit(.commandAnswer(ticket, retry(targets, of: key)))
        case .release, .restore: release(key, pending)
        case .resend: break
        case .redirect where router.upstream(named: command.upstream) == nil:
            turn.emit(.commandAnswer(ticket, .nothingToDo))
        case .redirect where router.forbidsRedirect(of: targets, key, to: command.upstream, queue):
            turn.emit(.commandAnswer(ticket, .stopped))
        case .hold, .cancel, .bounce, .redirect:
            discardCopies(copies, of: key, command)
            // A pending command costs its message memory that it keeps, and a bulk action can cover a million.
            guard queue[key].jobCount > 0 else {
                stopJobs(of: key)
                return apply(pending, to: key)
            }
            queue[key].begin(pending)
            stopJobs(of: key)
            if queue[key].jobCount == 0 { applyPendingCommand(key) }
        }
    }

    mutating func retry(_ targets: [Int], of key: MessageKey) -> CommandAnswer {
        guard targets.contains(where: { queue[key].recipients.state($0) != .held }) else { return .nothingToDo }
        waits.makeDue(targets, of: key, &queue, now)
        resetSites()
        beginTry(key, forcing: targets)
        for lane in outbound.upstreamIDs where waits.stalled.count(for: lane) > 0 {
            router.monitor.probeNow(lane, at: now.instant)
            probeIfDue(lane)
        }
        return .done
    }

    /// Applies the pending command to its remaining targets, once all transactions have ended.
    mutating func applyPendingCommand(_ key: MessageKey) {
        guard queue.contains(key), let pending = queue[key].endCommand() else { return }
        apply(pending, to: key)
    }

    private mutating func apply(_ pending: PendingCommand, to key: MessageKey) {
        let command = pending.command
        let pendingAnswer = PendingCommandAnswer(
            ticket: pending.submissionTicket, answer: pending.wasUnanswered ? .unanswered : .done)
        // Reschedule the message, because `stopJobs` also stopped the recipients that the command does not apply to.
        defer { if queue.contains(key) { queue.schedule(key) } }
        let left = pending.recipientIndices.filter { !queue[key].recipients[$0].isFinished }
        // The transactions that the command has waited for may have left new copies.
        let copies = queue[key].keptRecipients(coveredBy: command)
        if left.isEmpty, !copies.isEmpty {
            return discardCopies(
                copies, of: key, command, PendingCommandAnswer(ticket: pendingAnswer.ticket, answer: .sent))
        }
        discardCopies(copies, of: key, command)
        guard !left.isEmpty else {
            let isSent = pending.recipientIndices.contains { queue[key].recipients.state($0) == .finished(.delivered) }
            turn.emit(.commandAnswer(pendingAnswer.ticket, isSent ? .sent : .nothingToDo))
            return
        }
        switch command.verb {
        case .hold: hold(left, of: key, command, pendingAnswer)
        case .cancel: journals.appendCancel(command, of: left, in: key, pendingAnswer, &queue, now)
        case .redirect: journals.appendRedirect(command, of: left, in: key, pendingAnswer, &queue, now)
        case .bounce:
            // Keep the command pending until the outcome is written, so that no try begins while the header is read.
            queue[key].begin(pending)
            let reason =
                command.reason.isEmpty
                ? "Returned by the postmaster" : command.reason.truncated(toBytes: Node.commandTextLimit)
            var settlement = Settlement(
                message: key, job: nil, verdicts: left.map { (UInt32($0), .bouncedByOperator(reason)) },
                pendingCommandAnswer: pendingAnswer)
            finishSettlement(&settlement)
        case .retry, .release, .restore, .resend: break
        }
    }

    /// The name recorded in place of an operator's when Baton acts by itself.
    package static let systemActorName = CommandRecord.systemIssuer

    mutating func commandCommitted(
        _ key: MessageKey, _ verb: Command.Verb, _ record: CommandRecord, _ pendingAnswer: PendingCommandAnswer?
    ) {
        queue[key].countCommittedFrame()
        let targets = record.recipientIndices.map { Int($0) }
        switch verb {
        case .release: break
        // The retry time that was set for the former upstream no longer applies.
        case .redirect: if !queue[key].isScheduled { waits.makeDue(targets, of: key, &queue, now) }
        default:
            // Recipients cancelled with a grace period were logged at that time, so do not log their permanent removal again.
            let isRemoval = verb == .cancel && record.restorableUntil == nil
            let text = Array("\(record.issuedBy): \(record.reason)".utf8)
            for recipient in targets where !isRemoval || queue[key].scheduledRemoval(of: recipient) == nil {
                turn.log(.result(statistics.commandResult(key, recipient, verb, text, queue, journals, now)))
            }
        }
        if let pendingAnswer { turn.emit(.commandAnswer(pendingAnswer.ticket, pendingAnswer.answer)) }
        if verb == .redirect, state == .serving { beginTry(key, forcing: targets) }
        removeIfFinished(key)
    }

    mutating func enableUpstream(_ lane: UpstreamID, _ isEnabled: Bool) {
        if !isEnabled { outbound.interruptUnstarted(lane, &turn) }
        router.monitor.setEnabled(isEnabled, lane)
        if isEnabled {
            router.monitor.probeNow(lane, at: now.instant)
            resumeMail(for: lane)
            probeIfDue(lane)
        } else {
            closeIdleConnections(lane)
            for job in jobs.dequeueAll(at: lane) { reroute(job) }
        }
    }
}
