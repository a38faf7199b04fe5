internal import Cluster
internal import Journal
package import Primitives
internal import Routing
internal import SMTP

/// A report that was matched to one recipient of a message. It goes to the journal's owner before it is recorded.
package struct RecipientReport: Sendable {
    package var event: FeedbackEvent
    package var message: MessageID
    package var recipient: Int
    package var journal: JournalID?
    /// False for a mailed report whose tag does not identify the recipient: any other recipient could have forged it.
    package var mayResend: Bool

    package init(_ event: FeedbackEvent, message: MessageID, recipient: Int, journal: JournalID?, mayResend: Bool) {
        (self.event, self.message, self.recipient) = (event, message, recipient)
        (self.journal, self.mayResend) = (journal, mayResend)
    }
}

/// The response to a `RecipientReport`.
package enum KeptVerdict: Hashable, Sendable {
    /// This node does not know the message.
    case notKept
    /// The journal's owner does not keep the message for this recipient, but may have resent it earlier.
    case finished
    /// The report is to be recorded as the recipient's delivery result.
    case stands
    /// The recipient was queued again for another upstream, now or earlier, so the report is not its final result.
    case resent
    case askOwner(String)
    case tryAgain

    /// Converts the node's answer to a `NodeEvent.report`, which reuses the answers of the `resend` command, into a verdict.
    package init(_ answer: CommandAnswer) {
        switch answer {
        case .done: self = .resent
        case .notFound: self = .notKept
        case .tryAgain, .undecided: self = .tryAgain
        case .sent: self = .stands
        case .unanswered, .nothingToDo, .stopped, .scheduled, .quarantined: self = .finished
        }
    }
}

/// Sends kept mail through another upstream, after a report or by command (`queue.md`, 'Kept mail').
extension Node {
    /// The live peer that owns the report's journal and must decide the report; nil if this node can respond itself.
    package func owner(deciding report: RecipientReport) -> String? {
        guard let journal = journal(deciding: report), !journals.isOwned(journal),
            let owner = cluster.journals[journal]?.promise?.owner, peers.alive.contains(owner)
        else { return nil }
        return owner.node
    }

    /// The journal whose owner decides the report; nil if the report cannot concern kept mail in this node's journals.
    private func journal(deciding report: RecipientReport) -> JournalID? {
        if let key = queue.key(of: report.message) { return queue[key].journal }
        // Leave the decision to the owner: this copy may be lagging, and recording a bounce by mistake would lose the mail.
        guard report.event.kind == .bounced, mayOwnerKeepMail else { return nil }
        return report.journal.flatMap { journals.contains($0) ? $0 : nil }
    }

    /// Kept mail outlasts a reload that leaves one upstream, and the owner may not have had that reload.
    private var mayOwnerKeepMail: Bool {
        kept.hasKeptMail || configuration.keep.duration != nil && outbound.upstreamIDs.count > 1
    }

    mutating func decide(_ report: RecipientReport, _ ticket: Ticket) {
        func respond(_ answer: CommandAnswer) { turn.emit(.commandAnswer(ticket, answer)) }
        guard let journal = journal(deciding: report) else {
            let isUnsure =
                report.journal.map(journals.isBeingScanned) ?? journals.all.contains(where: journals.isBeingScanned)
            return respond(isUnsure ? .tryAgain : .notFound)
        }
        guard mayChangeKeptMail(in: journal) else { return respond(.tryAgain) }
        let position = report.recipient
        var event = report.event
        guard let key = queue.key(of: report.message), queue[key].recipients.indices.contains(position) else {
            return respond(.nothingToDo)
        }
        let recipient = queue[key].recipients[position]
        guard recipient.keptSince != nil, recipient.upstream == event.upstream else {
            // The report may have arrived before the delivery's outcome, or duplicate a report that is not committed yet.
            var isUndecided = queue[key].uncommittedFrameCount > 0
            if recipient.openAttemptNumber != 0, recipient.upstream == event.upstream { isUndecided = true }
            let isSuperseded = recipient.failedUpstreams.contains(event.upstream) && !event.kind.isRecipientAction
            if isSuperseded, !isUndecided, withdrawResend(for: report, key, ticket) { return }
            return respond(isUndecided ? .tryAgain : isSuperseded ? .done : .nothingToDo)
        }
        let deferral = event.kind == .deferred ? router.deferral(event, after: recipient.lastDeferral) : nil
        if let deferral, deferral == recipient.lastDeferral { return respond(.sent) }
        if event.isExpiry, recipient.lastDeferral == .blocked { event.cause = .block }
        if report.mayResend,
            let (ejection, failure) = router.recordUpstreamFeedback(event, on: position, of: key, queue, rules, now)
        {
            announceEjection(ejection, after: failure)
        }
        let stands = PendingCommandAnswer(ticket: ticket, answer: .sent)
        switch event.kind {
        case .deferred:
            kept.append(
                Record.deferral, [position], of: key, reason: (deferral ?? .deferred).rawValue, stands, &queue,
                &journals, now)
        case .bounced
        where report.mayResend && router.deservesResend(event)
            && waits.mayResend(position, of: key, queue, &router, rules, clock, now):
            kept.append(
                { .resend($0, upstream: event.upstream) }, [position], of: key, reason: event.reply,
                PendingCommandAnswer(ticket: ticket, answer: .done), &queue, &journals, now)
        case .bounced, .delivered, .complained, .unsubscribed:
            kept.append(
                Record.discard, [position], of: key, reason: event.kind.rawValue, stands, &queue, &journals, now)
        }
    }

    /// Cancels a waiting resend when the first upstream confirms the delivery late. Returns false if the resend has begun.
    private mutating func withdrawResend(for report: RecipientReport, _ key: MessageKey, _ ticket: Ticket) -> Bool {
        let state = queue[key].recipients.state(report.recipient)
        guard report.event.kind == .delivered, report.mayResend, !state.isFinished, queue[key].pendingCommand == nil,
            !outbound.isSettlingWithoutJob(key)
        else { return false }
        if case .busy(let job) = state, !withdrawAndUndoTry(job) {
            return false
        }
        waits.endStall(of: [report.recipient], key, in: &queue, now)
        let settlement = Settlement(
            message: key, upstream: report.event.upstream,
            verdicts: [(UInt32(report.recipient), .delivered(Reply(250, 2, 0, 0, "Confirmed before it was resent")))],
            pendingCommandAnswer: PendingCommandAnswer(ticket: ticket, answer: .sent))
        write(settlement, original: [])
        return true
    }

    /// `baton queue resend`.
    mutating func resend(_ key: MessageKey, _ ticket: Ticket, _ command: Command) {
        guard mayChangeKeptMail(in: queue[key].journal) else {
            return turn.emit(.commandAnswer(ticket, .tryAgain))
        }
        var byUpstream: [String: [Int]] = [:]
        for position in queue[key].recipients.indices
        where queue[key].recipients[position].isUnconfirmed && command.recipients?.contains(position) != false
            && waits.mayResend(position, of: key, queue, &router, rules, clock, now)
        {
            byUpstream[queue[key].recipients[position].upstream, default: []].append(position)
        }
        guard let last = byUpstream.keys.max() else { return turn.emit(.commandAnswer(ticket, .nothingToDo)) }
        for (upstream, positions) in byUpstream.sorted(by: { $0.key < $1.key }) {
            kept.append(
                { .resend($0, upstream: upstream) }, positions, of: key, by: command.by,
                reason: command.reason.isEmpty ? "delivery was not confirmed" : command.reason,
                upstream == last ? PendingCommandAnswer(ticket: ticket, answer: .done) : nil, &queue, &journals, now)
        }
    }

    /// Discards kept copies for a command, so that no report resends them.
    mutating func discardCopies(
        _ positions: [Int], of key: MessageKey, _ command: Command, _ answer: PendingCommandAnswer? = nil
    ) {
        guard !positions.isEmpty else { return }
        kept.append(
            Record.discard, positions, of: key, by: command.by, reason: "cancelled", answer, &queue, &journals, now)
    }

    mutating func keptCommitted(_ key: MessageKey, _ record: Record, _ pendingAnswer: PendingCommandAnswer?) {
        queue[key].countCommittedFrame()
        if let pendingAnswer { turn.emit(.commandAnswer(pendingAnswer.ticket, pendingAnswer.answer)) }
        if case .resend(let command, let upstream) = record {
            statistics.count(\.resent, command.recipientIndices.count)
            for position in command.recipientIndices {
                turn.log(.resent(command, to: queue[key].recipients[Int(position)].address, upstream: upstream))
            }
            queue.scheduleAfterJob(key, at: now.instant)
        }
        removeIfFinished(key)
    }
}

extension Message {
    /// The selected recipients whose kept copies the command discards.
    func keptRecipients(coveredBy command: Command) -> [Int] {
        guard command.discardsKeptCopies, keptRecipientCount > 0 else { return [] }
        return recipients.indices.filter {
            recipients[$0].keptSince != nil && command.recipients?.contains($0) != false
        }
    }
}
