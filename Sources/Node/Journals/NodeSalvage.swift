internal import Cluster
internal import Journal
internal import Primitives
internal import SMTP

struct Damage: Sendable {
    /// For `status`.
    var reports: [String] = []
    /// Journals of which something could not be read back since the start.
    var unreadable: Set<JournalID> = []
    /// Journals whose messages are being moved, and those of the messages that are being read for it.
    var journals: [JournalID] = []
    var reaccepting: [Ticket: MessageKey] = [:]
}

/// A damaged journal of a single node: what is readable is accepted again, with its ids, into the current journal
/// (`queue.md`, 'Recovery').
extension Node {
    /// Begins to move the messages of damaged journals, once there is a journal to move them to.
    mutating func moveDamaged(_ now: Now, _ effects: inout [NodeEffect]) {
        for id in storage.damage.journals {
            for key in unfinished(in: id) {
                let ticket = self.ticket()
                storage.damage.reaccepting[ticket] = key
                effects.append(.readContent(ticket, content(of: queue[key]), limit: .max))
            }
            // Each is read once.
            journals[id]?.messages = []
            setAsideIfMoved(id, &effects)
        }
    }

    /// Replaces what was folded of a journal with gaps by what can be saved of it.
    mutating func takeSalvaged(_ report: SalvageReport, of id: JournalID) {
        forgetMessages(of: id)
        for salvaged in report.messages where queue.key(of: salvaged.accept.id) == nil {
            var message = Message(salvaged.accept, in: id, runs: Node.runs(of: salvaged.accept.content), at: present)
            message.isCommitted = true
            message.isUncertain = salvaged.isUncertain
            let unfinished = Set(salvaged.recipients.map { Int($0.index) })
            for position in message.recipients.indices where !unfinished.contains(position) {
                message.finish(position, .delivered)
            }
            for recipient in salvaged.recipients {
                let position = Int(recipient.index)
                message.recipients[position].tries = recipient.tries
                message.recipients[position].redirect = recipient.redirect ?? ""
                message.recipients[position].openAttempt = recipient.isUncertain ? 1 : 0
                if recipient.isHeld {
                    message.recipients[position].state = .held
                } else if recipient.due != nil || !message.isScheduled {
                    message.recipients[position].state = .waiting(until: dueInstant(recipient.due))
                }
            }
            _ = insert(message, salvaged.accept)
        }
        for message in report.unreadable {
            storage.damage.reports.append(
                "message \(message): part of its content is damaged; it remains in the damaged file")
        }
        for message in report.lost {
            storage.damage.reports.append(
                "message \(message): its accept record is damaged; it remains in the damaged file")
        }
    }

    /// The bytes of one were read: it becomes a message of the current journal.
    mutating func reaccept(_ key: MessageKey, _ bytes: [UInt8]?, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let current = journals.current, let old = queue.remove(key) else { return }
        journals[old.journal]?.unfinished -= 1
        if let bytes {
            var record = AcceptRecord(
                id: old.id, time: old.accepted, reversePath: old.reversePath?.bytes,
                recipients: old.recipients.filter { !$0.isFinished }.map(\.address.bytes),
                content: .inline([]), size: old.size)
            record.isEightBit = old.isEightBit
            record.isInternationalized = old.isInternationalized
            record.messageIDField = old.messageIDField
            record.concerns = old.concerns
            record.isUncertain = old.isUncertain
            record.author = old.author
            record.options = old.envelopeOptions.choosing(
                old.recipients.indices.filter { !old.recipients[$0].isFinished })
            let new = accept(&record, prefix: [], whole: bytes, in: current, now, &effects)
            carryOver(from: old, to: new, now, &effects)
        } else {
            storage.damage.reports.append(
                "message \(old.id): its content could not be read; it remains in the damaged file")
        }
        let target = HeldJournal.MovedTo(journal: current, end: journals.end(of: current))
        journals[old.journal]?.role = .setAside(moved: target)
        setAsideIfMoved(old.journal, &effects)
        rollIfFull(now, &effects)
    }

    /// What the damaged journal knew of the recipients beyond their being unfinished: tries, due times, holds.
    private mutating func carryOver(
        from old: borrowing Message, to key: MessageKey, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        queue[key].marks = old.marks
        let unfinished = old.recipients.filter { !$0.isFinished }
        var outcome = OutcomeRecord(message: old.id, attempt: 0, time: now.wall, upstream: "", remote: "", results: [])
        for (position, recipient) in unfinished.enumerated() {
            queue[key].recipients[position].openAttempt = recipient.openAttempt
            queue[key].recipients[position].tries = recipient.tries
            guard case .waiting(let due) = recipient.state, recipient.tries > 0 else { continue }
            queue[key].recipients[position].state = .waiting(until: due)
            outcome.results.append(
                Journal.RecipientResult(
                    recipient: UInt32(position), status: .deferred, due: now.wall + (due - now.instant),
                    tries: recipient.tries))
        }
        if !outcome.results.isEmpty {
            queue[key].uncommitted += 1
            append(
                .outcome(outcome), to: queue[key].journal,
                then: .outcome(key, outcome, DeliveryFacts(), notice: nil, nil),
                now, &effects)
        }
        for upstream in Set(unfinished.map(\.redirect)).subtracting([""]).sorted() {
            appendRedirect(
                key, unfinished.indices.filter { unfinished[$0].redirect == upstream }, upstream: upstream, now,
                &effects)
        }
        let held = unfinished.indices.filter { unfinished[$0].state == .held }
        if !held.isEmpty { appendHold(key, held, reason: "held before the journal was damaged", now, &effects) }
    }

    /// All its messages live on elsewhere, on the disk: the old file is out of use. Asked again at each commit.
    mutating func setAsideIfMoved(_ id: JournalID, _ effects: inout [NodeEffect]) {
        guard case .setAside(let moved) = journals[id]?.role, journals[id]?.unfinished == 0 else { return }
        // A journal that is gone by now had everything in it committed.
        if let moved, let target = journals[moved.journal], target.applied < moved.end { return }
        // Nor is what an earlier start had moved, before the takeover of where it lies.
        if journals.values.contains(where: { awaitsTakeover($0) }) { return }
        journals[id] = nil
        storage.damage.journals.removeAll { $0 == id }
        effects.append(.cluster(.disk(.setAside(id))))
    }

    /// Whether it was found at start-up with messages in it, and is not this node's yet.
    private func awaitsTakeover(_ journal: HeldJournal) -> Bool {
        if case .setAside = journal.role { return false }
        if journal.hasRetire { return false }
        return !journal.messages.isEmpty && cluster.phase(of: journal.id) ?? .takingOver == .takingOver
    }
}
