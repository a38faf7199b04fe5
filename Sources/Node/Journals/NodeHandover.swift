internal import Cluster
internal import Primitives

struct Draining: Sendable {
    var haveSessionsEnded = false
    /// It has lasted as long as it may.
    var isOverdue = false
    /// A person wants it, by a record of the cluster.
    var isByRecord = false
    /// Messages that were handed over since the last tick.
    var released = 0

    /// Each leaves the index, which takes time: further journals wait for the next turn.
    var isPaused: Bool { released >= QueueReview.perTurn }
}

/// Ending in order: nothing begins any more, what is under way ends, each journal is handed over as soon as it is quiet
/// (`protocol.md`, 'Drain and stop').
extension Node {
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
        for key in outbound.lanes.indices.flatMap({ outbound.lanes[$0].idle }) { close(key, now, &effects) }
        for lane in outbound.lanes.indices { outbound.takeBackAhead(lane, &effects) }
    }

    /// No client is in the middle of a message any more: the journal for new mail may go too.
    mutating func sessionsEnded(_ now: Now, _ effects: inout [NodeEffect]) {
        guard state == .draining else { return }
        draining.haveSessionsEnded = true
        handOver(now, &effects)
    }

    /// Time is over: transactions before their dot are stopped; dots without an answer stay with their journal, whose next
    /// owner waits for what this process may still learn.
    mutating func drainTimedOut(_ now: Now, _ effects: inout [NodeEffect]) {
        guard state == .draining else { return }
        draining.isOverdue = true
        draining.haveSessionsEnded = true
        interruptBeforeDot(&effects)
        handOver(now, &effects)
    }

    func interruptBeforeDot(_ effects: inout [NodeEffect]) {
        outbound.connections.forEach { key, connection in
            for handed in [connection.present, connection.next].compactMap({ $0 }) where !handed.isDotSent {
                effects.append(.interrupt(ConnectionID(key), transaction: handed.id))
            }
        }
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

    /// Releases every journal in which nothing is under way; once none is left the node is drained. A claim that was under
    /// way may be won after that: such a journal goes on to others too.
    mutating func handOver(_ now: Now, _ effects: inout [NodeEffect]) {
        guard state == .draining || state == .drained || state == .stalled else { return }
        var busy: Set<JournalID> = []
        outbound.transactions.forEach { key, transaction in
            if transaction.orphan == nil, !(draining.isOverdue && outbound.isDotSent(transaction, key)) {
                busy.insert(transaction.journal)
            }
        }
        for settlement in outbound.settling.values { busy.insert(queue[settlement.message].journal) }
        for id in journals.all where !draining.isPaused {
            guard let held = journals[id], held.isOwned else { continue }
            let isQuiet =
                isActive(held.id) && held.pending.isEmpty && held.openStreams == 0 && !busy.contains(id)
                && (id != journals.current || draining.haveSessionsEnded || state == .stalled)
            guard isQuiet else { continue }
            draining.released += held.unfinished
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
