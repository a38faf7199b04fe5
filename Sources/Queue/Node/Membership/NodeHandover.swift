internal import Cluster
internal import Primitives

/// Draining: the node starts no new work, finishes what is in flight, and hands over each journal as soon as it is idle
/// (`protocol.md`, 'Drain and stop').
extension Node {
    /// Starts or cancels an operator's drain. A node that accepts mail goes on serving until its clients have left.
    mutating func applyDrainRequest(record: [UInt8]?) {
        guard draining.updateRequestRecord(record) else { return }
        if let record {
            guard state == .serving, journals.current != nil else { return drain() }
            turn.emit(.drainRequested(record))
        } else if state == .draining || state == .drained {
            cancelDrain()
        } else {
            turn.emit(.admitSessions)
        }
    }

    mutating func drain() {
        guard state == .serving || state == .starting || state == .stalled else { return }
        state = .draining
        stopTakingWork()
        turn.emit(.drainSessions)
        handOverIdleJournals()
    }

    /// Announces the new state, claims no more journals, and frees the connections that are not in use.
    mutating func stopTakingWork() {
        publishState()
        run(.setClaimsEnabled(false))
        for lane in outbound.upstreamIDs { closeIdleConnections(lane) }
        for lane in outbound.upstreamIDs { outbound.interruptUnstarted(lane, &turn) }
    }

    /// Called when no client is still sending a message, so that the journal for new mail may be released too.
    mutating func sessionsEnded() {
        guard state == .draining else { return }
        draining.endSessions()
        handOverIdleJournals()
    }

    /// Aborts the transactions that have not sent the final dot, and releases the journals. For a transaction whose final dot is
    /// still unanswered, the next owner waits for a late outcome.
    mutating func drainTimedOut() {
        guard state == .draining else { return }
        draining.timeOut()
        outbound.interruptBeforeDot(&turn)
        handOverIdleJournals()
    }

    mutating func cancelDrain() {
        guard state == .draining || state == .drained else { return }
        draining.cancel()
        turn.emit(.admitSessions)
        serveAgain()
    }

    mutating func serveAgain() {
        state = .serving
        publishState()
        run(.setClaimsEnabled(true))
        for id in journals.all where cluster.isActiveOwner(id) {
            for key in journals.unfinished(in: id, queue) { queue.schedule(key) }
        }
        beginDueTries()
        ensureCurrentJournal()
    }

    /// Whether a drain is in progress that has not had to cut off any client.
    var isDrainingInTime: Bool { state == .draining && !draining.isOverdue }

    /// Releases every journal with nothing in flight. The node is drained when it owns none. If a claim sent before the drain wins
    /// a journal later, that journal is released too.
    mutating func handOverIdleJournals() {
        guard state == .draining || state == .drained || state == .stalled else { return }
        let busy = outbound.busyJournals(queue, ignoringSentDots: draining.isOverdue)
        for id in journals.all where !draining.hasSpentHandoverBudget {
            guard let held = journals[id], held.isOwned else { continue }
            let isQuiet =
                cluster.isActiveOwner(held.id) && held.pendingCommitActions.isEmpty && held.openStreams == 0
                && !busy.contains(id)
                && (id != journals.current || draining.haveSessionsEnded || state == .stalled)
            guard isQuiet else { continue }
            if isDrainingInTime {
                if id == journals.current { announceAllAnswered(in: id) }
                if let replies = journals[id]?.clientReplyOffsets, !replies.isRecorded, !diskSpace.isLow {
                    journals.appendAnswered(upTo: replies.end, to: id)
                }
                guard journals[id]?.pendingCommitActions.isEmpty == true else { continue }
            }
            draining.countReleased(held.retainedMessageCount)
            run(.release(id))
        }
        guard state == .draining, draining.haveSessionsEnded, journals.values.allSatisfy({ !$0.isOwned }) else {
            return
        }
        state = .drained
        publishState()
        turn.emit(.drained)
    }
}
