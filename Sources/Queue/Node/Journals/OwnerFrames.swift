internal import Cluster
internal import Journal
internal import Primitives
internal import Routing

/// The frames of commands, streams and producers that an owner appends.
extension JournalTable {
    /// Appends a command's frame and applies it in memory before the commit, so that no try contradicts the command and no earlier
    /// command's commit undoes it. Any attempt that the command allows comes later in the journal, and so commits later.
    mutating func append(
        _ verb: Command.Verb, _ record: CommandRecord, as frame: (CommandRecord) -> Record, to recipients: [Int],
        of key: MessageKey, _ pendingAnswer: PendingCommandAnswer?, _ queue: inout MessageQueue, _ now: Now
    ) {
        // Split a list that is too long for one frame: older versions imported messages with any number of recipients.
        let most = RecipientPolicy.maximumRecipients
        guard recipients.count <= most else {
            append(verb, record, as: frame, to: Array(recipients[..<most]), of: key, nil, &queue, now)
            return append(verb, record, as: frame, to: Array(recipients[most...]), of: key, pendingAnswer, &queue, now)
        }
        var record = record
        record.recipientIndices = recipients.map { UInt32($0) }
        queue.apply(frame(record), to: key, now)
        queue[key].countAppendedFrame()
        append(frame(record), to: queue[key].journal, then: .command(key, verb, record, pendingAnswer))
    }

    mutating func appendCancel(_ key: MessageKey, by: String, reason: String, _ queue: inout MessageQueue, _ now: Now) {
        let left = queue[key].recipients.indices.filter { !queue[key].recipients[$0].isFinished }
        appendCancel(Command(.cancel, queue[key].id, by: by, reason: reason), of: left, in: key, nil, &queue, now)
    }

    mutating func appendRedirect(
        _ command: Command, of recipients: [Int], in key: MessageKey, _ pendingAnswer: PendingCommandAnswer?,
        _ queue: inout MessageQueue, _ now: Now
    ) {
        append(
            .redirect, CommandRecord(command, at: now.wall), as: { .redirect($0, upstream: command.upstream) },
            to: recipients, of: key, pendingAnswer, &queue, now)
    }

    /// Restores a redirect that was salvaged from a damaged journal.
    private mutating func restoreRedirect(
        _ key: MessageKey, _ recipients: [Int], upstream: String, _ queue: inout MessageQueue, _ now: Now
    ) {
        let command = Command(
            .redirect, queue[key].id, by: Node.systemActorName, reason: "redirected before the journal was damaged",
            upstream: upstream)
        appendRedirect(command, of: recipients, in: key, nil, &queue, now)
    }

    /// Removes the cancelled recipients whose grace period is over, or all of them when the disk is low.
    mutating func purgeCancelledRecipients(
        of key: MessageKey, _ queue: inout MessageQueue, _ diskSpace: DiskSpace, _ clock: ClockState, _ now: Now
    ) {
        let expired = queue[key].recipientsDueForRemoval(clock, isDiskLow: diskSpace.isLow, now)
        guard !expired.isEmpty else { return }
        let command = Command(.cancel, queue[key].id, by: "queue", reason: "not restored in time")
        appendCancel(command, of: expired, in: key, nil, &queue, now)
    }

    /// Copies the recipients' tries, due times, redirects and holds from the damaged journal to the new one.
    mutating func restoreRecipientStates(
        from old: borrowing Message, to key: MessageKey, _ queue: inout MessageQueue, _ now: Now
    ) {
        let unfinished = old.recipients.filter { !$0.isFinished }
        let results = queue[key].inheritRetryState(unfinished, marks: old.matchedRoutes, now)
        for start in stride(from: 0, to: results.count, by: Settlement.recipientsPerOutcome) {
            let outcome = OutcomeRecord(
                message: old.id, attempt: 0, time: now.wall, upstream: "", remoteEndpoint: "",
                results: Array(results[start...].prefix(Settlement.recipientsPerOutcome)))
            queue[key].countAppendedFrame()
            append(
                .outcome(outcome), to: queue[key].journal,
                then: .outcome(key, outcome, DeliveryLogDetails(), notice: nil, nil))
        }
        for upstream in Set(unfinished.map(\.redirectUpstream)).subtracting([""]).sorted() {
            restoreRedirect(
                key, unfinished.indices.filter { unfinished[$0].redirectUpstream == upstream }, upstream: upstream,
                &queue, now)
        }
        restoreHolds(from: old, to: key, &queue, now)
    }

    mutating func abort(_ stream: StreamID, in id: JournalID) {
        append(.abort(stream), to: id, then: .nothing)
        self[id]?.usage.discardStream()
    }

    mutating func append(
        _ cursor: ProducerCursorRecord, to id: JournalID, _ ticket: Ticket, _ queue: inout MessageQueue
    ) {
        let wasPaused = isPaused(id)
        setCursor(cursor, of: id)
        self[id]?.producer.beginRequest()
        append(.cursor(cursor), to: id, then: .cursor(ticket))
        guard wasPaused, !cursor.isPaused else { return }
        for key in unfinished(in: id, queue) { queue.schedule(key) }
    }

    /// Called when the journal's `open` frame is committed.
    mutating func appendFirstCursor(to id: JournalID, _ queue: inout MessageQueue) {
        guard let first = self[id]?.producer.takeInitialCursor() else { return }
        append(first.cursor, to: id, first.ticket, &queue)
    }

    /// Appends the current cursor again, because compaction drops every cursor except the one directly before its checkpoint.
    mutating func reappendProducerCursor(of id: JournalID, _ turn: Turn) {
        guard let cursor = self[id]?.producer.cursor, !turn.isMutationEnabled(.cursorForgotten) else { return }
        // Repeat even an empty cursor, because a retained message may still carry an earlier one.
        if self[id]?.producer.isProducerJournal == true { append(.cursor(cursor), to: id, then: .nothing) }
    }

    mutating func appendAnswered(upTo offset: UInt64, to id: JournalID) {
        guard unfinishedCount(in: id) > 0 else { return }
        append(.answered(upTo: offset), to: id, then: .nothing)
        withAnsweredOffsets(in: id) { $0.record(upTo: offset) }
    }

    /// Also written if all messages are finished, because a restarted node reads their accepts too.
    mutating func appendFinalAnswered(to id: JournalID) {
        let offset = end(of: id)
        append(.answered(upTo: offset, isFinal: true), to: id, then: .nothing)
        withAnsweredOffsets(in: id) { $0.record(upTo: offset) }
    }
}

extension CommandRecord {
    /// The record of a command, without its recipients.
    init(_ command: Command, at time: WallTime) {
        self.init(
            message: command.message, time: time, issuedBy: command.by.truncated(toBytes: Node.commandTextLimit),
            reason: command.reason.truncated(toBytes: Node.commandTextLimit))
    }
}
