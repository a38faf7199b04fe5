internal import Cluster
internal import Journal
internal import Primitives
internal import SMTP

struct Damage: Sendable {
    /// Descriptions of the damage, shown by `status`.
    var reports: [String] = []
    /// When a peer last showed that this node's disk had gone back to an earlier state.
    var revertedAt: Instant?
    /// The journals in which a read has failed since the process started.
    var unreadable: Set<JournalID> = []
    /// The damaged journals whose messages are being moved. `reaccepting` has the messages whose content is being read.
    var journals: [JournalID] = []
    var reaccepting: [Ticket: MessageKey] = [:]
    /// The accept records of the messages that are still to be moved.
    var accepts: [MessageID: AcceptRecord] = [:]

    func problems(at now: Instant) -> [Problem] {
        var problems: [Problem] = []
        for line in reports {
            problems.append(
                Problem(
                    .journalDamaged, severity: .warning, summary: line,
                    effect: "readable messages are queued; those in the damaged part are lost on this node",
                    baton:
                        "uses the other copies; if there are none, holds unreadable "
                        + "messages (baton queue list --state held)",
                    you: "check the disk: dmesg · *.damaged files are kept in the data directory for inspection"))
        }
        if let time = revertedAt, now - time < .hours(1) {
            problems.append(
                Problem(
                    .diskReverted, severity: .warning,
                    summary: "the data directory went back to an earlier state, as after a revert to a snapshot",
                    effect: "if it started while other nodes were down, delivered or cancelled mail may have been sent",
                    baton: "repairs its journals from the other nodes",
                    you: "before stopping another node: baton wait --for can-lose-one"))
        }
        return problems
    }
}

/// Salvages a single node's damaged journal: its readable messages are accepted again, with their ids, into the current
/// journal (`queue.md`, 'Recovery').
extension Node {
    /// Begins to move the messages of damaged journals, once there is a journal to move them to.
    mutating func moveDamaged() {
        for id in storage.damage.journals {
            for key in unfinished(in: id) {
                let ticket = turn.makeTicket()
                storage.damage.reaccepting[ticket] = key
                turn.emit(.readContent(ticket, queue.content(of: queue[key]), limit: .max))
            }
            // Clear the list, so that a later call does not read the messages again.
            journals[id]?.messages = []
            setAsideIfMoved(id)
        }
    }

    /// Replaces a damaged journal's entries in the index by the messages that could be salvaged.
    mutating func takeSalvaged(_ report: SalvageReport, of id: JournalID) {
        forgetMessages(of: id)
        for salvaged in report.messages where queue.key(of: salvaged.accept.id) == nil {
            var message = Message(salvaged.accept, in: id, runs: Node.runs(of: salvaged.accept.content), at: now)
            message.isCommitted = true
            message.isUncertain = salvaged.isUncertain
            let unfinished = Set(salvaged.recipients.map { Int($0.index) })
            for position in message.recipients.indices where !unfinished.contains(position) {
                message.finish(position, .delivered)
            }
            for recipient in salvaged.recipients {
                let position = Int(recipient.index)
                message.recipients[position].tries = min(recipient.tries, Message.maximumCount)
                message.recipients[position].redirect = recipient.redirect ?? ""
                message.recipients[position].openAttempt = recipient.isUncertain ? 1 : 0
                if recipient.isHeld {
                    message.recipients[position].state = .held
                } else if recipient.due != nil || !message.isScheduled {
                    message.recipients[position].state = .waiting(until: dueInstant(recipient.due))
                }
            }
            _ = insert(message, salvaged.accept)
            storage.damage.accepts[salvaged.accept.id] = salvaged.accept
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

    /// Accepts a salvaged message into the current journal, once its content has been read.
    mutating func reaccept(_ key: MessageKey, _ bytes: [UInt8]?) {
        guard let current = journals.current, let old = queue.remove(key) else { return }
        journals[old.journal]?.unfinished -= 1
        let original = storage.damage.accepts.removeValue(forKey: old.id)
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
            record.repeatedContent = old.repeatedContent
            if let original {
                (record.user, record.clientAddress) = (original.user, original.clientAddress)
                record.headerFields = original.headerFields.filter { StoredField.archive.values(in: [$0]).isEmpty }
                let own = old.recipients.prefix(original.ownRecipientCount).count { !$0.isFinished }
                if own < record.recipients.count { record.headerFields.append(StoredField.archive.with(String(own))) }
            }
            record.options = old.envelopeOptions.choosing(
                old.recipients.indices.filter { !old.recipients[$0].isFinished })
            do {
                let new = try accept(&record, prefix: [], content: bytes, in: current)
                carryOver(from: old, to: new)
            } catch {
                storage.damage.reports.append(
                    "message \(record.id): its envelope is too large (\(error)); it remains in the damaged file")
            }
        } else {
            storage.damage.reports.append(
                "message \(old.id): its content could not be read; it remains in the damaged file")
        }
        let target = HeldJournal.MovedTo(journal: current, end: journals.end(of: current))
        journals[old.journal]?.role = .setAside(moved: target)
        setAsideIfMoved(old.journal)
        rollIfFull()
    }

    /// Copies the recipients' tries, due times, redirects and holds from the damaged journal to the new one.
    private mutating func carryOver(from old: borrowing Message, to key: MessageKey) {
        queue[key].marks = old.marks
        let unfinished = old.recipients.filter { !$0.isFinished }
        var results: [Journal.RecipientResult] = []
        for (position, recipient) in unfinished.enumerated() {
            queue[key].recipients[position].openAttempt = recipient.openAttempt
            queue[key].recipients[position].tries = recipient.tries
            guard case .waiting(let due) = recipient.state, recipient.tries > 0 else { continue }
            queue[key].recipients[position].state = .waiting(until: due)
            results.append(
                Journal.RecipientResult(
                    recipient: UInt32(position), status: .deferred, due: now.wall + (due - now.instant),
                    tries: recipient.tries))
        }
        for start in stride(from: 0, to: results.count, by: Settlement.recipientsPerOutcome) {
            let outcome = OutcomeRecord(
                message: old.id, attempt: 0, time: now.wall, upstream: "", remote: "",
                results: Array(results[start...].prefix(Settlement.recipientsPerOutcome)))
            queue[key].uncommitted += 1
            append(
                .outcome(outcome), to: queue[key].journal,
                then: .outcome(key, outcome, DeliveryFacts(), notice: nil, nil))
        }
        for upstream in Set(unfinished.map(\.redirect)).subtracting([""]).sorted() {
            appendRedirect(key, unfinished.indices.filter { unfinished[$0].redirect == upstream }, upstream: upstream)
        }
        let held = unfinished.indices.filter { unfinished[$0].state == .held }
        if !held.isEmpty { appendHold(key, held, reason: "held before the journal was damaged") }
    }

    /// Sets a damaged journal aside once all its messages are committed in other journals. Called after each commit.
    mutating func setAsideIfMoved(_ id: JournalID) {
        guard case .setAside(let moved) = journals[id]?.role, journals[id]?.unfinished == 0 else { return }
        // If the target journal is gone, it has retired, so all its frames were committed.
        if let moved, let target = journals[moved.journal], target.applied < moved.end { return }
        // Messages that an earlier process moved count as committed only once their new journal has been taken over.
        if journals.values.contains(where: { awaitsTakeover($0) }) { return }
        journals[id] = nil
        storage.damage.journals.removeAll { $0 == id }
        turn.emit(.cluster(.disk(.setAside(id))))
    }

    /// Whether the journal had messages at start-up, and its takeover is not committed yet.
    private func awaitsTakeover(_ journal: HeldJournal) -> Bool {
        if case .setAside = journal.role { return false }
        if journal.hasRetire { return false }
        return !journal.messages.isEmpty && cluster.phase(of: journal.id) ?? .takingOver == .takingOver
    }
}
