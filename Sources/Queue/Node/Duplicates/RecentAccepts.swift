internal import Journal
internal import Primitives

/// The fingerprints of recently accepted messages, used to recognise resubmissions.
///
/// A client whose connection broke after the final dot cannot know whether its message was accepted (RFC 1047). So each replica of
/// a journal remembers the last few seconds of accepts. An accept becomes *doubted* when its 250 may have been lost: the accepting
/// process disconnected, fell silent or lost the journal. A doubted accept *counts* for 15 minutes, which means that a resubmission
/// is answered with the original id. Accepts with an idempotency key always count.
struct RecentAccepts: Sendable {
    struct Entry: Sendable {
        let fingerprint: MessageFingerprint
        let id: MessageID
        let journal: JournalID
        let endOffset: UInt64
        let at: Instant
        /// The message's offset, if it is an HTTP request without an idempotency key. Clients repeat those on purpose, so one
        /// that is doubted wrongly costs mail.
        var keylessRequestOffset: UInt64?
        /// The accept is known to be committed, whatever this node's copy of the journal says.
        var isKnownCommitted = false

        func isKeylessRequest(pastReplyDelayAt now: Instant) -> Bool {
            keylessRequestOffset != nil && now - at > RecentAccepts.maximumReplyDelay
        }

        /// Whether this is a keyless request whose response was sent. A journal is gone once all its messages are finished.
        func isAnsweredRequest(_ journals: JournalTable) -> Bool {
            guard let offset = keylessRequestOffset else { return false }
            return journals[journal].map { offset < $0.clientReplyOffsets.end } ?? true
        }
    }

    /// A client receives its 250 within this time of the accept, or never.
    static let maximumReplyDelay = Duration.seconds(10)
    static let retention = Duration.minutes(15)
    /// The most entries in `deduplicationEntries`, and in each accepting node's list of undoubted accepts. The oldest
    /// are dropped first.
    static let maximumEntries = 100_000

    private struct AcceptingNode: Sendable {
        let node: ReplicaID
        var presumedAnsweredAccepts = Deque<Entry>()
        /// How long after its `at` the newest accept was recorded here. This includes the error of the node's clock.
        var recordingDelay = Duration.zero
    }

    private var accepters: [AcceptingNode] = []
    private var deduplicationEntries: [MessageFingerprint: Entry] = [:]
    var duplicateDetector = DuplicateAcceptDetector()
    private var evictionOrder = Deque<Entry>()
    /// Fingerprints that peers reported as doubted, and whose commit is not confirmed yet.
    private var peerReportedFingerprints: Set<MessageFingerprint> = []
    private var peerReportsExpiry = Instant(nanoseconds: .min)

    /// The index that identifies an accepting node here. It is assigned on first use.
    mutating func accepterIndex(of node: ReplicaID) -> Int {
        if let known = accepters.firstIndex(where: { $0.node == node }) { return known }
        accepters.append(AcceptingNode(node: node))
        return accepters.count - 1
    }

    mutating func record(_ entry: Entry, by accepter: Int, isDoubted: Bool, at now: Instant) {
        if isDoubted || entry.fingerprint.kind == .key || isReportedByPeer(entry.fingerprint, at: entry.at) {
            return addDeduplicationEntry(entry)
        }
        while let first = accepters[accepter].presumedAnsweredAccepts.first,
            entry.at - first.at > RecentAccepts.maximumReplyDelay
                || accepters[accepter].presumedAnsweredAccepts.count >= RecentAccepts.maximumEntries
        {
            _ = accepters[accepter].presumedAnsweredAccepts.popFirst()
        }
        accepters[accepter].presumedAnsweredAccepts.append(entry)
        accepters[accepter].recordingDelay = now - entry.at
    }

    /// The original accept with this fingerprint, if it still counts.
    func originalAccept(_ fingerprint: MessageFingerprint, at now: Instant) -> Entry? {
        guard let entry = deduplicationEntries[fingerprint], now - entry.at < RecentAccepts.retention else {
            return nil
        }
        return entry
    }

    /// The matching accepts that count (resubmissions are recognised) and are at most `age` old, in the order of
    /// `addDeduplicationEntry` calls.
    func deduplicationEntriesWithin(_ age: Duration, at now: Instant, where isMeant: (Entry) -> Bool) -> [Entry] {
        (0..<evictionOrder.count).compactMap { index in
            let entry = evictionOrder[index]
            guard now - entry.at <= age, isMeant(entry), let current = deduplicationEntries[entry.fingerprint] else {
                return nil
            }
            return current.id == entry.id ? current : nil
        }
    }

    /// The messages after this journal offset whose resubmissions are recognised now, or would be if their accepts became doubted.
    func recentMessageIDs(in journal: JournalID, after offset: UInt64, at now: Instant) -> [MessageID] {
        let last = accepters.flatMap { accepter in
            (0..<accepter.presumedAnsweredAccepts.count).map { accepter.presumedAnsweredAccepts[$0] }
        }
        let entries =
            last.filter { now - $0.at <= RecentAccepts.maximumReplyDelay }
            + deduplicationEntriesWithin(RecentAccepts.retention, at: now) { $0.journal == journal }
        return entries.filter { $0.journal == journal && $0.endOffset > offset }.map(\.id)
    }

    /// The journal's doubted messages that were accepted again elsewhere.
    func duplicatedMessageIDs(in journal: JournalID, at now: Instant) -> Set<MessageID> {
        Set(
            deduplicationEntriesWithin(RecentAccepts.retention, at: now) {
                $0.journal == journal && duplicateDetector.hasDuplicate($0)
            }
            .map(\.id))
    }

    /// Whether a peer has reported that a message with this fingerprint may have been accepted.
    func isReportedByPeer(_ fingerprint: MessageFingerprint, at now: Instant) -> Bool {
        now < peerReportsExpiry && peerReportedFingerprints.contains(fingerprint)
    }

    mutating func recordPeerReport(of fingerprints: [MessageFingerprint], at now: Instant, until: Instant) {
        if fingerprints.isEmpty { return }
        if now >= peerReportsExpiry || peerReportedFingerprints.count > RecentAccepts.maximumEntries {
            peerReportedFingerprints = []
        }
        peerReportedFingerprints.formUnion(fingerprints)
        peerReportsExpiry = until
        for number in accepters.indices {
            var known: [Entry] = []
            accepters[number].presumedAnsweredAccepts.removeAll { entry in
                guard peerReportedFingerprints.contains(entry.fingerprint) else { return false }
                known.append(entry)
                return true
            }
            for entry in known { addDeduplicationEntry(entry) }
        }
    }

    // MARK: Replies that may have been lost

    /// Doubts the node's last accepts, except those that it had the time to answer. An idle node's last accept may be minutes
    /// old, and an identical message would be dropped as its repeat.
    ///
    /// - Parameter lastAlive: When the node was last known to work. If that is unknown, only old requests that were answered
    ///   are left out.
    mutating func expectResubmission(
        _ node: ReplicaID, lastAlive: Instant? = nil, _ journals: JournalTable, at now: Instant
    ) {
        guard let number = accepters.firstIndex(where: { $0.node == node }) else { return }
        expectResubmission(by: number, lastAlive: lastAlive, journals, at: now) { _ in true }
    }

    /// The same for the accepts of some journals. The others stay undoubted.
    mutating func expectResubmission(
        by number: Int, lastAlive: Instant? = nil, _ journals: JournalTable, at now: Instant,
        in isMeant: (JournalID) -> Bool
    ) {
        let answeredAfter = RecentAccepts.maximumReplyDelay + accepters[number].recordingDelay
        for entry in accepters[number].presumedAnsweredAccepts.drain() {
            guard isMeant(entry.journal) else {
                accepters[number].presumedAnsweredAccepts.append(entry)
                continue
            }
            if let lastAlive, lastAlive - entry.at > answeredAfter { continue }
            if entry.isKeylessRequest(pastReplyDelayAt: lastAlive ?? now), entry.isAnsweredRequest(journals) {
                continue
            }
            addDeduplicationEntry(entry)
        }
    }

    /// Doubts the old requests that a journal's former owner did not answer. Call it at the takeover, because the next owner's
    /// frames make every message look answered.
    mutating func expectResubmissionOfUnanswered(in journal: JournalID, _ journals: JournalTable, at now: Instant) {
        for accepts in accepters.map(\.presumedAnsweredAccepts) {
            for position in 0..<accepts.count {
                let entry = accepts[position]
                guard entry.journal == journal, entry.isKeylessRequest(pastReplyDelayAt: now) else { continue }
                if !entry.isAnsweredRequest(journals) { addDeduplicationEntry(entry) }
            }
        }
    }

    /// Doubts a single accept, searching from the newest. Returns nil if it is not among the undoubted ones.
    mutating func expectResubmission(_ id: MessageID, acceptedBy number: Int) -> Entry? {
        var position = accepters[number].presumedAnsweredAccepts.count
        while position > 0 {
            position -= 1
            let entry = accepters[number].presumedAnsweredAccepts[position]
            guard entry.id != id else {
                addDeduplicationEntry(entry)
                return entry
            }
        }
        return nil
    }

    /// Forgets a node's undoubted accepts in this journal and earlier ones, because it has sent all their replies.
    ///
    /// - Returns: Whether there were any.
    @discardableResult
    mutating func confirmAnswers(by accepter: Int, upTo journal: JournalID) -> Bool {
        let count = accepters[accepter].presumedAnsweredAccepts.count
        accepters[accepter].presumedAnsweredAccepts.removeAll { $0.journal <= journal }
        return accepters[accepter].presumedAnsweredAccepts.count < count
    }

    /// The nodes that have recent accepts which are not doubted.
    var nodesWithPresumedAnswers: [ReplicaID] { accepters.filter { !$0.presumedAnsweredAccepts.isEmpty }.map(\.node) }

    // MARK: Forgetting

    /// Forgets the accepts beyond the offset at which this node's copy was truncated. Accepts known to be committed are kept,
    /// because a copy may be truncated only in order to be replaced.
    mutating func truncate(_ journal: JournalID, to end: UInt64) {
        forget { $0.journal == journal && $0.endOffset > end && !$0.isKnownCommitted }
    }

    /// Forgets an accept that was cancelled before its client got a 250.
    mutating func forget(_ id: MessageID) { forget { $0.id == id } }

    private mutating func forget(where isGone: (Entry) -> Bool) {
        var gone = deduplicationEntries.values.filter(isGone)
        for entry in gone { deduplicationEntries[entry.fingerprint] = nil }
        for number in accepters.indices {
            accepters[number].presumedAnsweredAccepts.removeAll { entry in
                guard isGone(entry) else { return false }
                gone.append(entry)
                return true
            }
        }
        for entry in gone { duplicateDetector.forget(entry) }
    }

    mutating func recordCommit(_ id: MessageID, by fingerprint: MessageFingerprint) {
        if deduplicationEntries[fingerprint]?.id == id { deduplicationEntries[fingerprint]?.isKnownCommitted = true }
    }

    mutating func addDeduplicationEntry(_ entry: Entry) {
        peerReportedFingerprints.remove(entry.fingerprint)
        while let oldest = evictionOrder.first,
            entry.at - oldest.at >= RecentAccepts.retention || evictionOrder.count >= RecentAccepts.maximumEntries
        {
            _ = evictionOrder.popFirst()
            if deduplicationEntries[oldest.fingerprint]?.id == oldest.id {
                deduplicationEntries[oldest.fingerprint] = nil
            }
        }
        if entry.isKnownCommitted { recordCommit(entry.id, by: entry.fingerprint) }
        // Keep the first entry, because resubmissions must get the original's id.
        guard deduplicationEntries[entry.fingerprint] == nil else { return }
        deduplicationEntries[entry.fingerprint] = entry
        evictionOrder.append(entry)
    }
}
