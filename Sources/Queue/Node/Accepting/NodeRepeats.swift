internal import Cluster
internal import Journal
internal import Primitives
internal import SMTP

/// Recognises messages that clients resubmit because they never received the 250 (`RecentAccepts`).
extension Node {
    /// A peer that is silent for this many eighths of a lease may have left clients without a reply.
    private static let silentParts = 3

    /// Adds an accept frame to the recent accepts. A frame that is seen again, as in a rescan, is ignored.
    ///
    /// - Parameter isDoubted: Whether the client may have missed its 250.
    /// - Returns: Whether the message is the twin of another.
    mutating func noteAccept(
        _ record: AcceptRecord, endingAt end: UInt64, in id: JournalID, isDoubted: Bool = false
    ) -> Bool {
        guard let fingerprint = record.fingerprint, let accepter = journals.noteAccept(endingAt: end, in: id) else {
            return false
        }
        let age = min(max(.zero, now.wall - record.time), RecentAccepts.memory)
        let entry = RecentAccepts.Entry(
            fingerprint: fingerprint, id: record.id, journal: id, end: end, at: now.instant + (.zero - age))
        inbound.accepts.note(entry, by: accepter, isDoubted: isDoubted)
        guard age < RecentAccepts.memory, mayWrite(4), !has(.twinUnlisted) else { return false }
        return inbound.accepts.twins.add(entry, messageID: record.messageIDField)
    }

    /// Forgets the accepts that were truncated from this node's copy of a journal.
    mutating func forgetAccepts(of id: JournalID, beyond end: UInt64) {
        guard let held = journals[id], held.notedUpTo > end else { return }
        journals[id]?.notedUpTo = end
        inbound.accepts.cut(id, to: end)
    }

    /// Prepares for resubmissions of the mail that silent peers accepted. Such a peer may be dead, and its clients may have been
    /// redirected to other nodes.
    mutating func doubtSilentPeers() {
        for peer in inbound.accepts.trusted where peer != configuration.replica {
            let silence = cluster.gossip.silence(of: peer, at: now.instant)
            guard silence.map({ $0 > configuration.lease / 8 * Node.silentParts }) ?? true else { continue }
            inbound.accepts.doubt(peer)
            reportAcceptsOfSilent(peer)
        }
    }

    // MARK: Answering

    /// Returns true if the submission may repeat an accepted message. The submission is then answered with the original's id, or
    /// waits until it is known whether the original was committed.
    mutating func isRepeated(_ ticket: Ticket, _ submission: Submission) -> Bool {
        guard let fingerprint = submission.fingerprint else { return false }
        if let first = inbound.accepts.first(fingerprint, at: now.instant) {
            if isTaken(first) {
                answerRepeated(ticket, submission, first.id)
                return true
            }
        } else if !inbound.accepts.isHeardOf(fingerprint, at: now.instant), !awaitsAcceptReports(at: now) {
            return false
        }
        inbound.repeats.add(ticket, submission, fingerprint, at: now.instant)
        return true
    }

    /// Whether the original's accept is committed. True if its journal is gone, since only committed accepts outlive a journal.
    func isTaken(_ first: RecentAccepts.Entry) -> Bool {
        guard !first.isKnownCommitted, let held = journals[first.journal], !held.hasRetire else { return true }
        return max(cluster.journals[first.journal]?.settled ?? 0, held.applied) >= first.end
    }

    private mutating func answerRepeated(_ ticket: Ticket, _ submission: Submission, _ first: MessageID) {
        if case .streamed(let stream) = submission.content { streamAborted(stream) }
        statistics.counters.repeated += 1
        turn.emit(.answer(ticket, .queued(first)))
        turn.log(.repeated(first, client: submission.clientAddress))
    }

    /// Answers or accepts the waiting submissions that can be decided now.
    mutating func reviewRepeats() {
        if awaitsAcceptReports(at: now) { return }
        for repeated in inbound.repeats.takeAll() {
            let first = inbound.accepts.first(repeated.fingerprint, at: now.instant)
            if let first, isTaken(first) {
                answerRepeated(repeated.ticket, repeated.submission, first.id)
            } else if repeated.deadline > now.instant,
                first != nil || inbound.accepts.isHeardOf(repeated.fingerprint, at: now.instant)
            {
                inbound.repeats.putBack(repeated)
            } else {
                accept(repeated.ticket, repeated.submission)
            }
        }
    }
}
