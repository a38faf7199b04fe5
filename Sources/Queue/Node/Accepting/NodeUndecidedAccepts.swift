internal import Cluster
internal import Primitives
internal import SMTP

/// Answers the clients whose messages were in flight when their journal was lost (`protocol.md`, 'Admission').
extension Node {
    mutating func reviewUndecidedAccepts() {
        for id in undecidedAccepts.journals {
            while let accept = undecidedAccepts.first(in: id), let answer = decide(accept, in: id) {
                undecidedAccepts.removeFirst(in: id)
                turn.emit(.answer(accept.ticket, answer))
            }
        }
    }

    /// Nil while the client should wait.
    private mutating func decide(_ accept: UndecidedAccepts.Accept, in id: JournalID) -> SubmissionAnswer? {
        switch cluster.journals[id]?.fate(ofFrameEndingAt: accept.end, epoch: accept.epoch) {
        case .committed:
            statistics.countAccepted(since: accept.since, at: now.instant)
            turn.log(.accepted(accept.logEvent, took: now.instant - accept.since))
            return .queued(accept.logEvent.id)
        case .dropped: return .refused(.notStored)
        // The copy of a retired journal is gone, and a drained node is about to stop.
        case .undecided where now.instant < accept.deadline && state != .drained: return nil
        case .undecided, nil:
            journals[id]?.recordRefusal(of: accept.logEvent.id)
            return .refused(
                Reply(451, 4, 3, 2, "The message could not be stored on enough cluster nodes, send it again"))
        }
    }

    // MARK: The new owner

    /// Keeps a journal that was taking mail from retiring while its former owner's clients may wait. That node learns the
    /// fate of their messages from its copy, which a retirement would delete.
    mutating func delayRetirement(ofTakenOver id: JournalID, from predecessor: PreviousOwnerExit) {
        guard predecessor == .gone, let held = journals[id], !held.isSealed, held.lastWriter != replica.node,
            !peers.dead.contains(where: { $0.node == held.lastWriter })
        else { return }
        delayedRetirements[id] = now.instant + Admission.longestWait
    }

    mutating func endRetirementDelays() {
        for (id, end) in delayedRetirements.sorted(by: { $0.key < $1.key }) where end <= now.instant {
            delayedRetirements[id] = nil
            retireIfFinished(id)
        }
    }
}
