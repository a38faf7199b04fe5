internal import Cluster
internal import Journal
internal import Primitives

/// Recognises messages that clients submit again, at this node or another (`protocol.md`, 'Repeated messages').
struct Deduplicator: Sendable {
    var accepts = RecentAccepts()
    var lostPeerReports = AcceptReports()
    var waitingResubmissions: WaitingResubmissions
    var possibleDuplicates = PossibleDuplicates()
    var idempotencyKeyLookups: KeyLookups
    let startedAt: Instant
    /// When each peer last connected.
    private var connectedAt: [ReplicaID: Instant] = [:]
    private let layout = InPlaceAccessMarker()

    /// A peer that is silent for this many eighths of a lease may have left clients without a reply.
    private static let silenceThresholdInLeaseEighths = 3

    init(me: ReplicaID, at now: Instant) {
        waitingResubmissions = WaitingResubmissions(at: now)
        idempotencyKeyLookups = KeyLookups(me: me)
        startedAt = now
    }

    mutating func recordConnection(of peer: ReplicaID, at now: Instant) {
        lostPeerReports.recordReturn(of: peer)
        connectedAt[peer] = now
    }

    var nextDeadline: Instant? {
        var next = waitingResubmissions.nextDeadline
        next.bringForward(to: idempotencyKeyLookups.nextDeadline)
        next.bringForward(to: lostPeerReports.nextDeadline)
        return next
    }

    /// Adds an accept frame to the recent accepts. A frame that is seen again, as in a rescan, is ignored.
    ///
    /// - Parameter isOfFormerOwner: Whether the journal has been claimed since. The owner may have died before it sent the 250.
    /// - Returns: Whether the message is the twin of another.
    mutating func recordAccept(
        _ record: AcceptRecord, endingAt end: UInt64, in id: JournalID, isOfFormerOwner: Bool = false,
        _ queue: borrowing MessageQueue, _ journals: inout JournalTable, _ turn: Turn
    ) -> Bool {
        guard let fingerprint = record.fingerprint, let accepter = journals.recordAccept(endingAt: end, in: id) else {
            return false
        }
        let age = min(max(.zero, turn.now.wall - record.time), RecentAccepts.retention)
        // Only SMTP clients greet.
        let isKeylessRequest = fingerprint.kind == .content && record.helo.isEmpty
        let entry = RecentAccepts.Entry(
            fingerprint: fingerprint, id: record.id, journal: id, endOffset: end, at: turn.now.instant + (.zero - age),
            keylessRequestOffset: isKeylessRequest ? queue.key(of: record.id).map { queue[$0].offset } : nil)
        // For an old request, the frames up to the takeover show whether it was answered.
        let isDoubted = isOfFormerOwner && !entry.isKeylessRequest(pastReplyDelayAt: turn.now.instant)
        accepts.record(entry, by: accepter, isDoubted: isDoubted, at: turn.now.instant)
        guard age < RecentAccepts.retention, !turn.isMutationEnabled(.twinUnlisted) else {
            return false
        }
        return accepts.duplicateDetector.add(entry, messageID: record.messageIDField)
    }

    /// Forgets the accepts that were truncated from this node's copy of a journal.
    mutating func forgetAccepts(of id: JournalID, beyond end: UInt64, _ journals: inout JournalTable) {
        guard let held = journals[id], held.recordedAcceptsEnd > end else { return }
        journals[id]?.recordAccepts(upTo: end)
        accepts.truncate(id, to: end)
    }

    /// Doubts what a peer accepted shortly before its last gossip.
    mutating func expectResubmissions(
        toFailed peer: ReplicaID, _ journals: JournalTable, _ cluster: ClusterNode, at now: Instant
    ) {
        let silence = cluster.gossip.timeSinceLastUpdate(of: peer, at: now)
        accepts.expectResubmission(peer, lastAlive: silence.map { now + (.zero - $0) }, journals, at: now)
    }

    /// Doubts the accepts that were read from disk, because their processes may have ended before the replies. A peer that
    /// was still accepting may have kept running, so its accepts wait for `reviewPendingTakeovers`.
    mutating func expectResubmissionsAfterStart(_ journals: JournalTable, _ cluster: ClusterNode, at now: Instant) {
        for node in accepts.nodesWithPresumedAnswers {
            let accepter = accepts.accepterIndex(of: node)
            let mayBeRunning = node != cluster.settings.me && lostPeerReports.awaitsTakeover(from: accepter)
            accepts.expectResubmission(by: accepter, journals, at: now) {
                !mayBeRunning || cluster.journals[$0]?.copy.lastEpoch != 1
            }
        }
    }

    /// Prepares for resubmissions of the mail that silent peers accepted. Such a peer may be dead, and its clients may have been
    /// redirected to other nodes.
    mutating func tick(_ journals: JournalTable, _ cluster: ClusterNode, _ turn: inout Turn) {
        reviewPendingTakeovers(journals, cluster, turn.now)
        for peer in accepts.nodesWithPresumedAnswers where peer != cluster.settings.me {
            // After either node's start, a peer can accept mail before its first gossip arrives.
            let sinceContact = turn.now.instant - (connectedAt[peer] ?? startedAt)
            let sinceGossip = cluster.gossip.timeSinceLastUpdate(of: peer, at: turn.now.instant)
            let silence = min(sinceContact, sinceGossip ?? sinceContact)
            guard silence > cluster.settings.lease / 8 * Self.silenceThresholdInLeaseEighths else { continue }
            expectResubmissions(toFailed: peer, journals, cluster, at: turn.now.instant)
            reportAcceptsOfSilent(peer, journals, cluster, &turn)
        }
        lostPeerReports.tick(at: turn.now.instant)
    }

    /// Whether the original's accept is committed. True if its journal is gone, since only committed accepts outlive a journal.
    func isCommitted(_ first: RecentAccepts.Entry, _ journals: JournalTable, _ cluster: ClusterNode) -> Bool {
        guard !first.isKnownCommitted, let held = journals[first.journal], !held.hasRetireFrame else { return true }
        return max(cluster.journals[first.journal]?.committedWhenCaughtUp ?? 0, held.appliedOffset) >= first.endOffset
    }

    mutating func fold(uncertain id: MessageID, _ queue: inout MessageQueue) {
        if let key = queue.key(of: id) { queue[key].markAsPossibleDuplicate() }
        possibleDuplicates.remove(twin: id)
    }
}
