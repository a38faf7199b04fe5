internal import Crashes
internal import Cluster
internal import Journal
internal import Primitives
internal import SMTP

/// Applies ("folds") frames to the index of unfinished messages, at start-up and on each replica as they arrive.
extension Node {
    mutating func fold(_ frame: ScannedFrame, of id: JournalID) {
        let mark = frame.record.message.map { Activity.begin("index", of: $0) }
        defer { mark?.end() }
        switch frame.record {
        case .accept(let accept):
            fold(accept, in: id, frame: frame.offset)
            if !accept.cursor.isEmpty { journals.setCursor(CursorRecord(accept.cursor), of: id) }
            // A former owner may have died before it sent the 250.
            let isFormer = frame.header.epoch < cluster.promisedEpoch(of: id)
            if noteAccept(accept, endingAt: frame.end, in: id, isDoubted: isFormer) {
                inbound.suspects.add(twin: accept.id, in: id)
            }
        case .attempt(let attempt):
            guard let key = queue.key(of: attempt.message), queue[key].journal == id else { return }
            queue[key].fold(attempt)
            let offset = queue[key].offset
            journals.withAnswered(in: id) { $0.record(upTo: offset &+ 1) }
        case .outcome(let outcome):
            for result in outcome.results where cluster.lateOutcomes.count > 0 {
                cluster.dropLateOutcome(
                    of: outcome.message, recipient: result.recipient, in: id, before: frame.header.epoch)
            }
            if let key = queue.key(of: outcome.message), queue[key].journal == id, !has(.outcomesForgotten) {
                fold(outcome, of: key)
            }
            if let notice = outcome.notice { fold(notice, in: id) }
            if transfers.hasTurnover, outcome.results.contains(where: { $0.status == .delivered }) {
                transfers.resetTurnover(of: id)
            }
        case .hold(let command): if !has(.holdsForgotten) { fold(command, .hold, in: id) }
        case .release(let command): fold(command, .release, in: id)
        case .cancel(let command):
            fold(command, .cancel, in: id)
            // A client that got 451 must be able to retry. Check the reason, because an operator can be named `baton` too.
            if command.by == Node.ownName, command.reason == Node.uncommittedReason {
                inbound.accepts.forget(command.message)
            }
        case .takeover(let takeover):
            transfers.recordTakeover(of: id, from: journals[id]?.lastWriter ?? "", at: now.instant)
            journals[id]?.lastWriter = takeover.owner.node
            journals[id]?.usage.discardLooseBodies()
            // A takeover seals the journal.
            journals[id]?.isSealed = true
            for key in unfinished(in: id) where queue.hasOpenAttempt(key) {
                queue[key].isUncertain = !has(.uncertainUnlisted)
            }
        case .seal: journals[id]?.isSealed = true
        case .open(let open):
            transfers.resetTurnover(of: id)
            journals[id]?.lastWriter = open.origin.node
            journals[id]?.accepter = inbound.accepts.number(of: open.origin)
        case .redirect(let command, let upstream): fold(command, .redirect, in: id, upstream: upstream)
        case .discard(let command), .deferral(let command), .resend(let command, _):
            guard let key = queue.key(of: command.message), queue[key].journal == id else { return }
            applyToKept(frame.record, command, key)
            forgetIfFinished(key)
        case .retire: journals[id]?.hasRetire = true
        case .checkpoint(let retained): fold(checkpoint: frame, retained: retained, of: id)
        case .cursor(let cursor): journals.setCursor(cursor, of: id)
        case .answered(let offset): journals[id]?.answered.record(upTo: offset)
        case .uncertain(let command): fold(uncertain: command.message)
        case .gap: journals[id]?.usage.recordGap()
        case .body: journals[id]?.usage.countLooseBodies(1)
        case .abort: journals[id]?.usage.discardStream()
        case .replicas, .position, .unknown: break
        }
    }

    private mutating func fold(_ accept: AcceptRecord, in id: JournalID, frame: UInt64? = nil) {
        identifiers.raise(to: accept.id.ulid)
        if case .pieces(_, let pieces) = accept.content { journals[id]?.usage.countLooseBodies(-pieces.count) }
        // A second accept of an id can only be a copy that was moved out of a damaged journal.
        if let known = queue.key(of: accept.id) { forget(known) }
        var message = Message(accept, in: id, runs: Node.runs(of: accept.content), frame: frame, at: now)
        message.isCommitted = true
        if accept.isUncertain {
            // It is unknown whether `delivery.uncertain` was applied before the process ended, so apply it again.
            for position in message.recipients.indices { message.recipients[position].openAttempt = 1 }
        }
        _ = insert(message, accept)
    }

    static func runs(of content: AcceptRecord.Content) -> [ContentPiece] {
        switch content {
        case .range(let offset, let count): [ContentPiece(offset: offset, count: UInt32(count))]
        case .pieces(_, let pieces): pieces
        case .inline: preconditionFailure("recovery reads where contents are, not the contents")
        }
    }

    private mutating func fold(_ outcome: OutcomeRecord, of key: MessageKey) {
        for result in outcome.results where Int(result.recipient) < queue[key].recipients.count {
            let position = Int(result.recipient)
            queue[key].fold(result, from: outcome.upstream)
            if has(.triesForgotten) { queue[key].recipients[position].tries = 0 }
            switch result.status {
            case .delivered:
                recallDelivery(to: queue[key].recipients.read(position) { $0.address }.bytes, at: outcome.time)
                if result.isKept { keep(position, of: key, for: outcome.upstream, since: outcome.time) }
            case .failed, .expired: break
            case .deferred, .notSent, .unanswered:
                let due = dueInstant(result.due, decidedAt: outcome.time)
                queue[key].fold(deferral: result, from: outcome.upstream, until: due, outbound.lanes)
            }
        }
        if outcome.notice != nil, outcome.results.contains(where: { $0.status == .deferred || $0.status == .notSent }) {
            queue[key].hasWarned = true
        }
        forgetIfFinished(key)
    }

    /// Converts a retry time to this process's clock. The node that wrote the time may have a different wall clock, so the wait is
    /// capped at the interval that it chose, and at the longest retry interval.
    func dueInstant(_ due: WallTime?, decidedAt: WallTime? = nil) -> Instant {
        guard let due else { return now.instant }
        let longest = (configuration.retry.max() ?? .hours(1)) * 1.1
        return now.instant + max(.zero, min(due - max(now.wall, decidedAt ?? now.wall), longest))
    }

    private mutating func fold(
        _ command: CommandRecord, _ verb: Command.Verb, in id: JournalID, upstream: String = ""
    ) {
        guard let key = queue.key(of: command.message), queue[key].journal == id else { return }
        if command.removal != nil { queue.cancelled.append(key) }
        queue[key].fold(command, verb, upstream: upstream, now)
        forgetIfFinished(key)
    }

    private mutating func forgetIfFinished(_ key: MessageKey) {
        guard queue[key].unfinished == 0 else { return }
        if queue[key].keptCount > 0 { setOnlyKept(true, key) } else { forget(key) }
    }

    mutating func forget(_ key: MessageKey) {
        if queue[key].keptCount > 0 {
            for position in queue[key].recipients.indices { kept.stopKeeping(position, of: key, in: &queue) }
        }
        setOnlyKept(false, key)
        waits.unpark(key, in: &queue, now)
        let journal = queue[key].journal
        journals.countFinished(size: queue[key].size, in: journal)
        _ = queue.remove(key)
    }
}
