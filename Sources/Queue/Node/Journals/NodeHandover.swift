internal import Cluster
internal import Primitives

struct Draining: Sendable {
    var haveSessionsEnded = false
    /// Whether the drain's timeout has passed.
    var isOverdue = false
    /// The value of the cluster record by which an operator asks for a drain.
    var record: [UInt8]?
    /// The number of messages handed over since the last tick.
    var released = 0

    /// Removing messages from the index takes time, so beyond this budget further journals wait for the next turn.
    var isPaused: Bool { released >= QueueReview.perTurn }
}

/// Draining: the node starts no new work, finishes what is in flight, and hands over each journal as soon as it is idle
/// (`protocol.md`, 'Drain and stop').
extension Node {
    /// Starts or cancels an operator's drain. A node that accepts mail goes on serving until its clients have left.
    mutating func followDrain(record: [UInt8]?, _ now: Now, _ effects: inout [NodeEffect]) {
        guard record != draining.record else { return }
        draining.record = record
        if let record {
            guard state == .serving, journals.current != nil else { return drain(now, &effects) }
            effects.append(.drainRequested(record))
        } else if state == .draining || state == .drained {
            resume(now, &effects)
        } else {
            effects.append(.admitSessions)
        }
    }

    mutating func drain(_ now: Now, _ effects: inout [NodeEffect]) {
        guard state == .serving || state == .starting || state == .stalled else { return }
        state = .draining
        stopTakingWork(now, &effects)
        effects.append(.drainSessions)
        handOver(now, &effects)
    }

    /// Announces the new state, claims no more journals, and frees the connections that are not in use.
    mutating func stopTakingWork(_ now: Now, _ effects: inout [NodeEffect]) {
        describeSelf()
        run(.mayClaim(false), now, &effects)
        for key in outbound.lanes.indices.flatMap({ outbound.lanes[$0].pool.idle }) { close(key, now, &effects) }
        for lane in outbound.lanes.indices { outbound.takeBackAhead(lane, &effects) }
    }

    /// Called when no client is still sending a message, so that the journal for new mail may be released too.
    mutating func sessionsEnded(_ now: Now, _ effects: inout [NodeEffect]) {
        guard state == .draining else { return }
        draining.haveSessionsEnded = true
        handOver(now, &effects)
    }

    /// Aborts the transactions that have not sent the final dot, and releases the journals. For a transaction whose final dot is
    /// still unanswered, the next owner waits for a late outcome.
    mutating func drainTimedOut(_ now: Now, _ effects: inout [NodeEffect]) {
        guard state == .draining else { return }
        draining.isOverdue = true
        draining.haveSessionsEnded = true
        outbound.interruptBeforeDot(&effects)
        handOver(now, &effects)
    }

    mutating func resume(_ now: Now, _ effects: inout [NodeEffect]) {
        guard state == .draining || state == .drained else { return }
        draining.haveSessionsEnded = false
        draining.isOverdue = false
        effects.append(.admitSessions)
        serveAgain(now, &effects)
    }

    mutating func serveAgain(_ now: Now, _ effects: inout [NodeEffect]) {
        state = .serving
        describeSelf()
        run(.mayClaim(true), now, &effects)
        for id in journals.all where isActive(id) {
            for key in unfinished(in: id) { queue.schedule(key) }
        }
        beginDueTries(now, &effects)
        moveOn(now, &effects)
    }

    /// Releases every journal with nothing in flight. The node is drained when it owns none. If a claim sent before the drain wins
    /// a journal later, that journal is released too.
    mutating func handOver(_ now: Now, _ effects: inout [NodeEffect]) {
        guard state == .draining || state == .drained || state == .stalled else { return }
        let busy = outbound.busyJournals(queue, ignoringSentDots: draining.isOverdue)
        for id in journals.all where !draining.isPaused {
            guard let held = journals[id], held.isOwned else { continue }
            let isQuiet =
                isActive(held.id) && held.pending.isEmpty && held.openStreams == 0 && !busy.contains(id)
                && (id != journals.current || draining.haveSessionsEnded || state == .stalled)
            guard isQuiet else { continue }
            if !held.answered.isRecorded, state == .draining, !draining.isOverdue, !storage.disk.isLow {
                appendAnswered(upTo: held.answered.end, to: id, now, &effects)
                guard journals[id]?.pending.isEmpty == true else { continue }
            }
            draining.released += held.retained
            run(.release(id), now, &effects)
        }
        guard state == .draining, draining.haveSessionsEnded, journals.values.allSatisfy({ !$0.isOwned }) else {
            return
        }
        state = .drained
        describeSelf()
        effects.append(.drained)
    }
}
