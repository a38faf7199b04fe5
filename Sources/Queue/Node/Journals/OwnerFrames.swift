internal import Cluster
internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// The frames of commands, streams and producers that an owner appends.
extension JournalTable {
    /// Appends a command's frame and applies it in memory before the commit, so that no try contradicts the command and no earlier
    /// command's commit undoes it. Any attempt that the command allows comes later in the journal, and so commits later.
    mutating func append(
        _ verb: Command.Verb, _ command: Command, to recipients: [Int], of key: MessageKey,
        _ pendingAnswer: PendingCommandAnswer?,
        _ queue: inout MessageQueue, _ now: Now
    ) {
        // Split a list that is too long for one frame: older versions imported messages with any number of recipients.
        let most = RecipientPolicy.maximumRecipients
        guard recipients.count <= most else {
            append(verb, command, to: Array(recipients[..<most]), of: key, nil, &queue, now)
            return append(verb, command, to: Array(recipients[most...]), of: key, pendingAnswer, &queue, now)
        }
        let (frame, record) = queue[key].apply(verb, command, to: recipients, now)
        if record.restorableUntil != nil { queue.recordCancellation(of: key) }
        append(frame, to: queue[key].journal, then: .command(key, verb, record, pendingAnswer))
    }

    mutating func appendCancel(_ key: MessageKey, by: String, reason: String, _ queue: inout MessageQueue, _ now: Now) {
        let left = queue[key].recipients.indices.filter { !queue[key].recipients[$0].isFinished }
        append(.cancel, Command(.cancel, queue[key].id, by: by, reason: reason), to: left, of: key, nil, &queue, now)
    }

    mutating func appendHold(
        _ key: MessageKey, _ recipients: [Int], reason: String, _ queue: inout MessageQueue, _ now: Now
    ) {
        append(
            .hold, Command(.hold, queue[key].id, by: Node.systemActorName, reason: reason), to: recipients, of: key,
            nil,
            &queue, now)
    }

    /// Holds the message whose `accept` frame was just appended. The submission is answered once both frames are committed.
    mutating func holdAtAcceptance(
        _ key: MessageKey, by: String, reason: String, _ queue: inout MessageQueue, _ now: Now
    ) {
        let journal = queue[key].journal
        let acceptEnd = end(of: journal)
        let command = Command(.hold, queue[key].id, by: by, reason: reason)
        append(.hold, command, to: Array(queue[key].recipients.indices), of: key, nil, &queue, now)
        commitTogether(from: acceptEnd, in: journal)
    }

    /// Restores a redirect that was salvaged from a damaged journal.
    private mutating func appendRedirect(
        _ key: MessageKey, _ recipients: [Int], upstream: String, _ queue: inout MessageQueue, _ now: Now
    ) {
        let command = Command(
            .redirect, queue[key].id, by: Node.systemActorName, reason: "redirected before the journal was damaged",
            upstream: upstream)
        append(.redirect, command, to: recipients, of: key, nil, &queue, now)
    }

    /// Removes the cancelled recipients whose grace period is over, or all of them when the disk is low.
    mutating func purgeCancelledRecipients(
        of key: MessageKey, _ queue: inout MessageQueue, _ diskSpace: DiskSpace, _ clock: ClockState, _ now: Now
    ) {
        let expired = queue[key].recipientsDueForRemoval(clock, isDiskLow: diskSpace.isLow, now)
        guard !expired.isEmpty else { return }
        let command = Command(.cancel, queue[key].id, by: "queue", reason: "not restored in time")
        append(.cancel, command, to: expired, of: key, nil, &queue, now)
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
            appendRedirect(
                key, unfinished.indices.filter { unfinished[$0].redirectUpstream == upstream }, upstream: upstream,
                &queue, now)
        }
        let held = unfinished.indices.filter { unfinished[$0].state == .held }
        if !held.isEmpty { appendHold(key, held, reason: "held before the journal was damaged", &queue, now) }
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
}
