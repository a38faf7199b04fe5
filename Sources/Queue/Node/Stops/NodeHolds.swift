internal import Cluster
internal import Journal
internal import Primitives

/// The commands that add and end holds (`queue.md`, 'Stops').
extension Node {
    /// Holds recipients whose transactions have ended.
    mutating func hold(_ positions: [Int], of key: MessageKey, _ command: Command, _ answer: PendingCommandAnswer) {
        var changes: [(position: Int, value: HoldChange)] = []
        for (position, stops) in stops(of: positions, in: key) {
            let holds = queue[key].recipients[position].holds
            var change = HoldChange(adding: command.cause)
            if let replaced = command.replacedHolds {
                // A sender's hold covers all its queued mail. Other rules have only the mail that they have held so far.
                guard stops.contains(where: { replaced.ends($0) && (holds.isHeld || $0.isSenderHold) }) else {
                    continue
                }
                change.ended = replaced.change(ending: stops, among: holds).ended
            }
            if !holds.contains(command.cause) || !change.ended.isEmpty { changes.append((position, change)) }
        }
        guard !changes.isEmpty else {
            return turn.emit(.commandAnswer(answer.ticket, answer.answer == .done ? .nothingToDo : answer.answer))
        }
        journals.append(.hold, command, changes, of: key, answer, &queue, now)
    }

    /// Ends the stops in the command's scope. A recipient leaves when none remains. Mail that is deferred after a
    /// rejection is retried.
    mutating func release(_ key: MessageKey, _ pending: PendingCommand) {
        let asked = isMutationEnabled(.releaseEndsAll) ? .everything : pending.command.scope
        let scope = pending.command.verb == .restore ? .only(.cancelled) : asked
        let found = stops(of: pending.recipientIndices, in: key)
        let releasable = found.filter { position, stops in
            stops.contains(where: scope.ends) && queue[key].isReleasable(position)
        }
        let rejected = found.filter { position, stops in
            stops.isEmpty && scope.endsWaits && queue[key].recipients[position].isDeferredAfterRejection
        }
        if !rejected.isEmpty {
            let answer = retry(rejected.map(\.position), of: key)
            guard !releasable.isEmpty else { return turn.emit(.commandAnswer(pending.submissionTicket, answer)) }
        }
        if queue[key].isScheduled {
            let isHeld = pending.recipientIndices.contains { queue[key].recipients.state($0) == .held }
            if releasable.isEmpty, !isHeld, scope.endsWaits, !pending.command.keepsSendTime {
                return sendEarly(key, pending)
            }
            // Only the release of a held recipient keeps its send time.
            storeHolds(for: releasable.filter { queue[key].recipients.state($0.position).isWaiting }, of: key)
        }

        var changes: [(position: Int, value: HoldChange)] = []
        var remaining: [(position: Int, stops: [Stop])] = []
        for (position, stops) in releasable {
            changes.append((position, scope.change(ending: stops, among: queue[key].recipients[position].holds)))
            remaining.append((position, stops.filter { !scope.ends($0) }))
        }
        guard !changes.isEmpty else {
            let isStopped = pending.command.verb == .release && found.contains { !$0.stops.isEmpty }
            return turn.emit(.commandAnswer(pending.submissionTicket, isStopped ? .stopped : .nothingToDo))
        }
        // The journal must never show a stopped recipient as free. Restored mail is checked at its try, like any that is due.
        if pending.command.verb == .release { storeHolds(for: remaining, of: key) }
        finishRelease(key, pending, changes)
    }

    /// Ends the wait for the send time. A message has only one, so the command must select all waiting recipients.
    mutating func sendEarly(_ key: MessageKey, _ pending: PendingCommand) {
        let waiting = queue[key].recipients.indices.filter { queue[key].recipients.state($0).isWaiting }
        let selected = Set(waiting).intersection(pending.recipientIndices)
        guard !selected.isEmpty, selected.count == waiting.count else {
            return turn.emit(.commandAnswer(pending.submissionTicket, selected.isEmpty ? .nothingToDo : .scheduled))
        }
        finishRelease(key, pending, waiting.map { ($0, HoldChange()) })
    }

    private mutating func finishRelease(
        _ key: MessageKey, _ pending: PendingCommand, _ changes: [(position: Int, value: HoldChange)]
    ) {
        let answer = PendingCommandAnswer(ticket: pending.submissionTicket, answer: .done)
        journals.append(.release, pending.command, changes, of: key, answer, &queue, now)
        delayIfAwaitingLateOutcome(key)
        beginTry(key)
    }
}

extension Stop {
    fileprivate var isSenderHold: Bool {
        if case .rule(let rule) = self, case .sender = rule.subject { true } else { false }
    }
}

extension Message {
    /// A recipient in a try meets its stops before the transaction, and is held then.
    fileprivate func isReleasable(_ position: Int) -> Bool {
        recipients.state(position) == .held || recipients.state(position).isWaiting
    }
}
