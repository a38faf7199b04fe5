internal import Journal
internal import Primitives

/// The `hold` and `release` frames that an owner appends. The kind of a frame says whether its recipients are held afterwards, so
/// a release that leaves another hold is a `hold` frame.
extension JournalTable {
    /// Appends one frame for each group of recipients that the command changes alike. The last one carries the answer.
    mutating func append(
        _ verb: Command.Verb, _ command: Command, _ changes: [(position: Int, value: HoldChange)], of key: MessageKey,
        _ answer: PendingCommandAnswer?, _ queue: inout MessageQueue, _ now: Now
    ) {
        struct Effect: Hashable {
            let change: HoldChange
            let staysHeld: Bool
        }
        let groups = grouped(
            changes.map { position, change in
                let holds = queue[key].recipients[position].holds.all
                let staysHeld = change.added != nil || holds.contains { !change.ended.contains($0.cause) }
                return (position, Effect(change: change, staysHeld: staysHeld))
            })
        for (index, (effect, positions)) in groups.enumerated() {
            var record = CommandRecord(command, at: now.wall)
            record.holdChange = effect.change
            append(
                verb, record, as: effect.staysHeld ? Record.hold : Record.release, to: positions, of: key,
                index == groups.count - 1 ? answer : nil, &queue, now)
        }
    }

    /// Appends holds that no command waits for. A cancelled recipient stays cancelled, and gets them for its restoration.
    mutating func appendHolds(
        _ holds: [(position: Int, hold: Hold)], of key: MessageKey, _ queue: inout MessageQueue, _ now: Now
    ) {
        struct Effect: Hashable {
            let hold: Hold
            let removal: WallTime?
        }
        let effects = holds.map { position, hold in
            (position, Effect(hold: hold, removal: queue[key].scheduledRemoval(of: position)?.time))
        }
        for (effect, positions) in grouped(effects) {
            let command = Command(.hold, queue[key].id, by: effect.hold.by, reason: effect.hold.reason)
            var record = CommandRecord(command, at: now.wall)
            record.holdChange = HoldChange(adding: effect.hold.cause)
            record.restorableUntil = effect.removal
            record.isPartialRemoval = effect.removal != nil && !queue[key].isCancelled
            append(.hold, record, as: Record.hold, to: positions, of: key, nil, &queue, now)
        }
    }

    /// Cancels recipients, permanently unless the command says for how long they can be restored.
    mutating func appendCancel(
        _ command: Command, of positions: [Int], in key: MessageKey, _ answer: PendingCommandAnswer?,
        _ queue: inout MessageQueue, _ now: Now
    ) {
        var record = CommandRecord(command, at: now.wall)
        guard let period = command.restorableFor else {
            return append(.cancel, record, as: Record.cancel, to: positions, of: key, answer, &queue, now)
        }
        record.holdChange = HoldChange(adding: .cancelled)
        record.restorableUntil = now.wall + period
        record.isPartialRemoval = positions.count < Int(queue[key].unfinishedRecipientCount)
        append(.cancel, record, as: Record.hold, to: positions, of: key, answer, &queue, now)
    }

    /// Holds recipients of the message whose `accept` frame was just appended. The submission is answered once all these frames
    /// are committed.
    mutating func holdAtAcceptance(_ holds: [[Hold]], of key: MessageKey, _ queue: inout MessageQueue, _ now: Now) {
        let journal = queue[key].journal
        let acceptEnd = end(of: journal)
        let all = zip(queue[key].recipients.indices, holds).flatMap { position, holds in holds.map { (position, $0) } }
        appendHolds(all, of: key, &queue, now)
        commitTogether(from: acceptEnd, in: journal)
    }

    /// Copies the holds and cancellations of a message's unfinished recipients from a damaged journal to the new one.
    mutating func restoreHolds(
        from old: borrowing Message, to key: MessageKey, _ queue: inout MessageQueue, _ now: Now
    ) {
        var holds: [(position: Int, hold: Hold)] = []
        var cancellations: [(Int, Hold)] = []
        var removal = now.wall
        let unfinished = old.recipients.indices.filter { !old.recipients.state($0).isFinished }
        for (position, former) in unfinished.enumerated() {
            for hold in old.recipients[former].holds.all {
                if hold.cause == .cancelled {
                    cancellations.append((position, hold))
                } else {
                    holds.append((position, hold))
                }
            }
            removal = max(removal, old.scheduledRemoval(of: former)?.time ?? removal)
        }
        appendHolds(holds, of: key, &queue, now)
        for (hold, positions) in grouped(cancellations) {
            var command = Command(.cancel, old.id, by: hold.by, reason: hold.reason)
            command.restorableFor = removal - now.wall
            appendCancel(command, of: positions, in: key, nil, &queue, now)
        }
    }
}

/// The positions of each value, with the values in the order of their first appearance.
private func grouped<Value: Hashable>(_ items: [(Int, Value)]) -> [(value: Value, positions: [Int])] {
    var groups: [(value: Value, positions: [Int])] = []
    var places: [Value: Int] = [:]
    for (position, value) in items {
        if places[value] == nil {
            places[value] = groups.count
            groups.append((value, []))
        }
        if let place = places[value] { groups[place].positions.append(position) }
    }
    return groups
}
