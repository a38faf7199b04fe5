internal import Cluster
internal import Journal
internal import Primitives
internal import SMTP

/// A message that waits to hear what became of the first of its kind.
struct RepeatedSubmission: Sendable {
    let ticket: Ticket
    let submission: Submission
    let fingerprint: Fingerprint
    let deadline: Instant
}

struct Repeats: Sendable {
    var accepts = RecentAccepts()
    /// Messages that were sent again, before the fate of the first is known, and when they are looked through again.
    var waiting: [RepeatedSubmission] = []
    var nextReview: Instant
    /// Peers whose connections ended just now.
    var lostPeers: [ReplicaID: LostPeer] = [:]
    /// Journals that took mail before this process started, and whose other copies may end with accepts that this one lacks.
    var unsettled: [JournalID] = []

    init(at now: Instant) { nextReview = now }
}

/// Messages that clients send again because they never heard the 250 (`RecentAccepts`).
extension Node {
    /// For so long a repeated message waits for the journal of the first to have an owner again. Then it is taken as a new one:
    /// rather twice than not at all.
    static let repeatTimeout = Duration.seconds(10)
    /// They may be thousands: they are not looked through with each event.
    private static let reviewInterval = Duration.milliseconds(5)
    /// A peer that said nothing for so many parts of a lease may have left clients without an answer.
    private static let silentParts = 3

    /// Each accept frame is noted once, in whatever way it comes here, and however often its file is read.
    ///
    /// - Parameter isDoubted: Its client may not have heard its 250.
    mutating func noteAccept(
        _ record: AcceptRecord, endingAt end: UInt64, in id: JournalID, isDoubted: Bool = false
    ) {
        guard let fingerprint = record.fingerprint, let accepter = journals.noteAccept(endingAt: end, in: id) else {
            return
        }
        let age = min(max(.zero, present.wall - record.time), RecentAccepts.memory)
        inbound.repeats.accepts.note(
            RecentAccepts.Entry(
                fingerprint: fingerprint, id: record.id, journal: id, end: end, at: present.instant + (.zero - age)),
            by: accepter, isDoubted: isDoubted)
    }

    /// What a copy lost at its end was never taken.
    mutating func forgetAccepts(of id: JournalID, beyond end: UInt64) {
        guard let held = journals[id], held.notedUpTo > end else { return }
        journals[id]?.notedUpTo = end
        inbound.repeats.accepts.cut(id, to: end)
    }

    /// Who has been silent for a while may be dead, and a balancer has sent its clients elsewhere.
    mutating func doubtTheSilent(_ now: Now, _ effects: inout [NodeEffect]) {
        for peer in inbound.repeats.accepts.trusted where peer != configuration.replica {
            let silence = cluster.gossip.silence(of: peer, at: now.instant)
            guard silence.map({ $0 > configuration.lease / 8 * Node.silentParts }) ?? true else { continue }
            inbound.repeats.accepts.doubt(peer)
            tellOfSilent(peer, now, &effects)
        }
    }

    // MARK: Answering

    /// Whether the submission is one that was taken before: then it is answered with the first one's id, now or once that one's
    /// fate is known.
    mutating func isRepeated(
        _ ticket: Ticket, _ submission: Submission, _ now: Now, _ effects: inout [NodeEffect]
    ) -> Bool {
        guard let fingerprint = submission.fingerprint else { return false }
        if let first = inbound.repeats.accepts.first(fingerprint, at: now.instant) {
            if isTaken(first) {
                answerRepeated(ticket, submission, first.id, now, &effects)
                return true
            }
        } else if !inbound.repeats.accepts.isHeardOf(fingerprint, at: now.instant), !mayHearOfMore(at: now) {
            return false
        }
        inbound.repeats.waiting.append(
            RepeatedSubmission(
                ticket: ticket, submission: submission, fingerprint: fingerprint,
                deadline: now.instant + Node.repeatTimeout))
        return true
    }

    /// Whether its accept is committed and was not cancelled. Of a journal that is gone only those are remembered.
    func isTaken(_ first: RecentAccepts.Entry) -> Bool {
        guard !first.isKnownCommitted, let held = journals[first.journal], !held.hasRetire else { return true }
        return max(cluster.journals[first.journal]?.settled ?? 0, held.applied) >= first.end
    }

    private mutating func answerRepeated(
        _ ticket: Ticket, _ submission: Submission, _ first: MessageID, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        if case .streamed(let stream) = submission.content { streamAborted(stream, now, &effects) }
        statistics.counters.repeated += 1
        effects.append(.answer(ticket, .queued(first)))
        effects.append(.note(.repeated(first, client: submission.clientAddress)))
    }

    /// Looks again at those that wait.
    mutating func reviewRepeats(_ now: Now, _ effects: inout [NodeEffect]) {
        inbound.repeats.nextReview = now.instant + Node.reviewInterval
        if mayHearOfMore(at: now) { return }
        let waiting = inbound.repeats.waiting
        inbound.repeats.waiting = []
        for repeated in waiting {
            let first = inbound.repeats.accepts.first(repeated.fingerprint, at: now.instant)
            if let first, isTaken(first) {
                answerRepeated(repeated.ticket, repeated.submission, first.id, now, &effects)
            } else if repeated.deadline > now.instant,
                first != nil || inbound.repeats.accepts.isHeardOf(repeated.fingerprint, at: now.instant)
            {
                inbound.repeats.waiting.append(repeated)
            } else {
                accept(repeated.ticket, repeated.submission, now, &effects)
            }
        }
    }
}
