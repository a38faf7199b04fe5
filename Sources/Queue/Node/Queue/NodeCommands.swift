internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Operator commands on messages and upstreams (`queue.md`, 'Commands').
extension Node {
    /// The most bytes of an operator's name, and of a reason, that frames and bounces keep.
    static let commandTextLimit = 1024

    mutating func command(_ ticket: Ticket, _ command: Command) {
        guard let key = queue.key(of: command.message), queue[key].isCommitted else {
            // The message may only seem to be missing while an index is being rebuilt.
            let isUnsure = state != .serving || journals.values.contains { $0.scan != nil }
            turn.emit(.commandAnswer(ticket, isUnsure ? .tryAgain : .notFound))
            return
        }
        guard command.verb != .resend else { return resend(key, ticket, command) }
        if command.verb == .cancel, cancelKept(key, ticket, command) { return }
        // All recipients are finished. The message is kept, or its last outcome is waiting for its commit.
        guard queue[key].unfinished > 0 else {
            turn.emit(.commandAnswer(ticket, queue[key].isSent ? .sent : .nothingToDo))
            return
        }
        // Only the journal's active owner can write the command's frame.
        guard state == .serving, isActive(queue[key].journal),
            queue[key].pendingCommand == nil, !outbound.isSettlingLate(key)
        else {
            turn.emit(.commandAnswer(ticket, .tryAgain))
            return
        }
        guard !isQuarantined(key) || command.verb == .hold || command.verb == .cancel else {
            turn.emit(.commandAnswer(ticket, .quarantined))
            return
        }
        let targets = queue[key].targets(of: command)
        guard !targets.isEmpty else {
            turn.emit(.commandAnswer(ticket, .nothingToDo))
            return
        }
        let pending = PendingCommand(ticket: ticket, command: command, targets: targets)
        switch command.verb {
        // `retry` sends a scheduled message early. That must survive a restart, so it is written as a `release` frame.
        case .retry where queue[key].isScheduled: release(key, pending)
        case .retry: turn.emit(.commandAnswer(ticket, retry(targets, of: key)))
        case .release: release(key, pending)
        case .restore: restore(key, pending)
        case .resend: break
        case .redirect where router.upstream(named: command.upstream) == nil:
            turn.emit(.commandAnswer(ticket, .nothingToDo))
        case .hold, .cancel, .bounce, .redirect:
            queue[key].pendingCommand = pending
            stopJobs(of: key)
            if queue[key].jobs == 0 { carryOutPending(key) }
        }
    }

    private mutating func retry(_ targets: [Int], of key: MessageKey) -> CommandAnswer {
        guard targets.contains(where: { queue[key].recipients.state($0) != .held }) else { return .nothingToDo }
        makeDue(targets, of: key)
        // Forcing sends a parked recipient as a probe of its destination.
        outbound.resetSites()
        beginTry(key, forcing: targets)
        for lane in outbound.lanes.indices where waits.stalled.count(for: lane) > 0 {
            router.monitor.probeNow(lane, at: now.instant)
            probe(lane)
        }
        return .done
    }

    private mutating func makeDue(_ targets: [Int], of key: MessageKey) {
        waits.leaveParked(targets, of: key, in: &queue, now)
        for position in targets {
            guard case .waiting = queue[key].recipients[position].state else { continue }
            queue[key].recipients[position].state = .waiting(until: now.instant)
        }
    }

    private mutating func release(_ key: MessageKey, _ pending: PendingCommand) {
        guard let released = queue[key].releasable(by: pending) else {
            return turn.emit(.commandAnswer(pending.ticket, .scheduled))
        }
        guard !released.isEmpty else {
            turn.emit(.commandAnswer(pending.ticket, .nothingToDo))
            return
        }
        let asker = Asker(ticket: pending.ticket, answer: .done)
        append(.release, pending.command, to: released, of: key, asker)
        beginTry(key)
    }

    /// Undoes a cancellation. Recipients that were held before it are held again.
    private mutating func restore(_ key: MessageKey, _ pending: PendingCommand) {
        let held = pending.targets.filter { queue[key].removal(of: $0)?.wasHeld == true }
        let free = pending.targets.filter { queue[key].removal(of: $0)?.wasHeld == false }
        let (command, asker) = (pending.command, Asker(ticket: pending.ticket, answer: .done))
        if !held.isEmpty { append(.hold, command, to: held, of: key, free.isEmpty ? asker : nil) }
        guard !free.isEmpty else { return }
        append(.release, command, to: free, of: key, asker)
        beginTry(key)
    }

    /// Removes the cancelled recipients whose grace period is over, or all of them when the disk is low.
    mutating func removeUnrestored(of key: MessageKey) {
        let expired = queue[key].reviewRemovals(clock, isDiskLow: storage.disk.isLow, now)
        guard !expired.isEmpty else { return }
        let command = Command(.cancel, queue[key].id, by: "queue", reason: "not restored in time")
        append(.cancel, command, to: expired, of: key, nil)
    }

    /// Withdraws the message's queued jobs and aborts its transactions. Those that have sent the final dot run to their
    /// outcome.
    private mutating func stopJobs(of key: MessageKey) {
        waits.unpark(key, in: &queue, now)
        for recipient in queue[key].recipients.indices {
            guard case .busy(let job) = queue[key].recipients[recipient].state else { continue }
            if !withdrawWhole(job, of: key), case .running(let id) = queue.jobs[job].place {
                outbound.interrupt(job, on: id, &turn)
            }
        }
    }

    /// Applies the pending command to its remaining targets, once all transactions have ended.
    mutating func carryOutPending(_ key: MessageKey) {
        guard queue.contains(key), let pending = queue[key].pendingCommand else { return }
        let command = pending.command
        let asker = Asker(ticket: pending.ticket, answer: pending.wasUnanswered ? .unanswered : .done)
        queue[key].pendingCommand = nil
        // Reschedule the message, because `stopJobs` also stopped the recipients that the command does not apply to.
        defer { if queue.contains(key) { queue.schedule(key) } }
        let left = pending.targets.filter { !queue[key].recipients[$0].isFinished }
        guard !left.isEmpty else {
            let isSent = pending.targets.contains { queue[key].recipients.state($0) == .finished(.delivered) }
            turn.emit(.commandAnswer(asker.ticket, isSent ? .sent : .nothingToDo))
            return
        }
        switch command.verb {
        case .hold:
            let free = left.filter { queue[key].recipients[$0].state != .held }
            guard !free.isEmpty else {
                turn.emit(.commandAnswer(asker.ticket, pending.wasUnanswered ? .unanswered : .nothingToDo))
                return
            }
            append(.hold, command, to: free, of: key, asker)
        case .cancel: append(.cancel, command, to: left, of: key, asker)
        case .redirect: append(.redirect, command, to: left, of: key, asker)
        case .bounce:
            // Keep the command pending until the outcome is written, so that no try begins while the header is read.
            queue[key].pendingCommand = pending
            let reason =
                command.reason.isEmpty
                ? "Returned by the postmaster" : command.reason.truncated(toBytes: Node.commandTextLimit)
            var settlement = Settlement(
                message: key, job: nil, verdicts: left.map { (UInt32($0), .givenUp(reason)) }, asker: asker)
            finish(&settlement)
        case .retry, .release, .restore, .resend: break
        }
    }

    /// Appends a command's frame and applies it in memory before the commit, so that no try contradicts the command and no earlier
    /// command's commit undoes it. Any attempt that the command allows comes later in the journal, and so commits later.
    private mutating func append(
        _ verb: Command.Verb, _ command: Command, to recipients: [Int], of key: MessageKey, _ asker: Asker?
    ) {
        // Split a list that is too long for one frame: older versions imported messages with any number of recipients.
        let most = RecipientPolicy.maximumRecipients
        guard recipients.count <= most else {
            append(verb, command, to: Array(recipients[..<most]), of: key, nil)
            return append(verb, command, to: Array(recipients[most...]), of: key, asker)
        }
        let (frame, record) = queue[key].apply(verb, command, to: recipients, now)
        if record.removal != nil { queue.cancelled.append(key) }
        append(frame, to: queue[key].journal, then: .command(key, verb, record, asker))
    }

    /// The name recorded in place of an operator's when Baton acts by itself.
    static let ownName = "baton"

    mutating func appendCancel(_ key: MessageKey, by: String, reason: String) {
        let left = queue[key].recipients.indices.filter { !queue[key].recipients[$0].isFinished }
        append(.cancel, Command(.cancel, queue[key].id, by: by, reason: reason), to: left, of: key, nil)
    }

    mutating func appendHold(_ key: MessageKey, _ recipients: [Int], reason: String) {
        append(.hold, Command(.hold, queue[key].id, by: Node.ownName, reason: reason), to: recipients, of: key, nil)
    }

    /// Holds the message whose `accept` frame was just appended. The submission is answered once both frames are committed.
    mutating func holdAtAcceptance(_ key: MessageKey, by: String, reason: String) {
        let journal = queue[key].journal
        let acceptEnd = journals.end(of: journal)
        let command = Command(.hold, queue[key].id, by: by, reason: reason)
        append(.hold, command, to: Array(queue[key].recipients.indices), of: key, nil)
        journals.commitTogether(from: acceptEnd, in: journal)
    }

    /// Restores a redirect that was salvaged from a damaged journal.
    mutating func appendRedirect(_ key: MessageKey, _ recipients: [Int], upstream: String) {
        let command = Command(
            .redirect, queue[key].id, by: Node.ownName, reason: "redirected before the journal was damaged",
            upstream: upstream)
        append(.redirect, command, to: recipients, of: key, nil)
    }

    mutating func commandCommitted(_ key: MessageKey, _ verb: Command.Verb, _ record: CommandRecord, _ asker: Asker?) {
        queue[key].uncommitted -= 1
        let targets = record.recipients.map { Int($0) }
        switch verb {
        case .release: break
        // The retry time that was set for the former upstream no longer applies.
        case .redirect: if !queue[key].isScheduled { makeDue(targets, of: key) }
        default:
            // Recipients cancelled with a grace period were logged at that time, so do not log their permanent removal again.
            let isRemoval = verb == .cancel && record.removal == nil
            let text = Array("\(record.by): \(record.reason)".utf8)
            for recipient in targets where !isRemoval || queue[key].removal(of: recipient) == nil {
                turn.log(.result(commandNote(key, recipient, verb, text)))
            }
        }
        if let asker { turn.emit(.commandAnswer(asker.ticket, asker.answer)) }
        if verb == .redirect, state == .serving { beginTry(key, forcing: targets) }
        removeIfFinished(key)
    }

    private func commandNote(_ key: MessageKey, _ recipient: Int, _ verb: Command.Verb, _ text: [UInt8]) -> Note.Result
    {
        Note.Result(
            id: queue[key].id, to: queue[key].recipients[recipient].address.bytes, upstream: "", remote: "",
            status: verb == .hold ? .held : .cancelled, code: 0, enhanced: "",
            reply: text, attempt: 0, delay: now.wall - queue[key].accepted,
            queued: .zero, transaction: .zero, epoch: journals[queue[key].journal]?.epoch ?? 0, next: nil)
    }

    mutating func enableUpstream(_ lane: Int, _ isEnabled: Bool) {
        if !isEnabled { outbound.takeBackAhead(lane, &turn) }
        router.monitor.setEnabled(isEnabled, lane)
        if isEnabled {
            router.monitor.probeNow(lane, at: now.instant)
            resumeMail(for: lane)
            probe(lane)
        } else {
            for key in outbound.lanes[lane].pool.idle { close(key) }
            for key in outbound.lanes[lane].drain() {
                leaveLane(key, lane)
                place(key)
            }
        }
    }
}
