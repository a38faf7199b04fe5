internal import Cluster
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
        let fingerprint: Fingerprint
        let id: MessageID
        let journal: JournalID
        let end: UInt64
        let at: Instant
        /// The accept is known to be committed, whatever this node's copy of the journal says.
        var isKnownCommitted = false
    }

    /// A client receives its 250 within this time of the accept, or never.
    static let replyWindow = Duration.seconds(10)
    static let memory = Duration.minutes(15)
    /// The most entries in `counting`, and in each accepting node's list of undoubted accepts. The oldest are dropped first.
    static let limit = 100_000

    private struct Accepter: Sendable {
        let node: ReplicaID
        var last = Deque<Entry>()
    }

    private var accepters: [Accepter] = []
    private var counting: [Fingerprint: Entry] = [:]
    var twins = Twins()
    private var order = Deque<Entry>()
    /// Fingerprints that peers reported as doubted, and whose commit is not confirmed yet.
    private var heard: Set<Fingerprint> = []
    private var heardUntil = Instant(nanoseconds: .min)

    /// The index that identifies an accepting node here. It is assigned on first use.
    mutating func number(of node: ReplicaID) -> Int {
        if let known = accepters.firstIndex(where: { $0.node == node }) { return known }
        accepters.append(Accepter(node: node))
        return accepters.count - 1
    }

    mutating func record(_ entry: Entry, by accepter: Int, isDoubted: Bool) {
        if isDoubted || entry.fingerprint.kind == .key || isHeardOf(entry.fingerprint, at: entry.at) {
            return count(entry)
        }
        while let first = accepters[accepter].last.first,
            entry.at - first.at > RecentAccepts.replyWindow || accepters[accepter].last.count >= RecentAccepts.limit
        {
            _ = accepters[accepter].last.popFirst()
        }
        accepters[accepter].last.append(entry)
    }

    /// The original accept with this fingerprint, if it still counts.
    func first(_ fingerprint: Fingerprint, at now: Instant) -> Entry? {
        guard let entry = counting[fingerprint], now - entry.at < RecentAccepts.memory else { return nil }
        return entry
    }

    /// The matching accepts that count (resubmissions are recognised) and are at most `age` old, in the order of `count` calls.
    func counted(_ age: Duration, at now: Instant, where isMeant: (Entry) -> Bool) -> [Entry] {
        (0..<order.count).compactMap { index in
            let entry = order[index]
            guard now - entry.at <= age, isMeant(entry), let current = counting[entry.fingerprint] else { return nil }
            return current.id == entry.id ? current : nil
        }
    }

    /// The messages after this journal offset whose resubmissions are recognised now, or would be if their accepts became doubted.
    func remembered(in journal: JournalID, after offset: UInt64, at now: Instant) -> [MessageID] {
        let last = accepters.flatMap { accepter in (0..<accepter.last.count).map { accepter.last[$0] } }
        let entries =
            last.filter { now - $0.at <= RecentAccepts.replyWindow }
            + counted(RecentAccepts.memory, at: now) { $0.journal == journal }
        return entries.filter { $0.journal == journal && $0.end > offset }.map(\.id)
    }

    /// The journal's doubted messages that were accepted again elsewhere.
    func withTwins(in journal: JournalID, at now: Instant) -> Set<MessageID> {
        Set(counted(RecentAccepts.memory, at: now) { $0.journal == journal && twins.hasTwin($0) }.map(\.id))
    }

    /// Whether a peer has reported that a message with this fingerprint may have been accepted.
    func isHeardOf(_ fingerprint: Fingerprint, at now: Instant) -> Bool {
        now < heardUntil && heard.contains(fingerprint)
    }

    mutating func absorb(of fingerprints: [Fingerprint], at now: Instant, until: Instant) {
        if fingerprints.isEmpty { return }
        if now >= heardUntil || heard.count > RecentAccepts.limit { heard = [] }
        heard.formUnion(fingerprints)
        heardUntil = until
        for number in accepters.indices {
            var known: [Entry] = []
            accepters[number].last.removeAll { entry in
                guard heard.contains(entry.fingerprint) else { return false }
                known.append(entry)
                return true
            }
            for entry in known { count(entry) }
        }
    }

    // MARK: Replies that may have been lost

    mutating func doubt(_ node: ReplicaID) {
        guard let number = accepters.firstIndex(where: { $0.node == node }) else { return }
        for entry in accepters[number].last.drain() { count(entry) }
    }

    /// Doubts a single accept, searching from the newest. Returns nil if it is not among the undoubted ones.
    mutating func doubt(_ id: MessageID, acceptedBy number: Int) -> Entry? {
        var position = accepters[number].last.count
        while position > 0 {
            position -= 1
            let entry = accepters[number].last[position]
            guard entry.id != id else {
                count(entry)
                return entry
            }
        }
        return nil
    }

    mutating func doubtAll() {
        for node in accepters.map(\.node) { doubt(node) }
    }

    /// The nodes that have recent accepts which are not doubted.
    var trusted: [ReplicaID] { accepters.filter { !$0.last.isEmpty }.map(\.node) }

    // MARK: Forgetting

    /// Forgets the accepts beyond the offset at which this node's copy was truncated. Accepts known to be committed are kept,
    /// because a copy may be truncated only in order to be replaced.
    mutating func cut(_ journal: JournalID, to end: UInt64) {
        forget { $0.journal == journal && $0.end > end && !$0.isKnownCommitted }
    }

    /// Forgets an accept that was cancelled before its client got a 250.
    mutating func forget(_ id: MessageID) { forget { $0.id == id } }

    private mutating func forget(where isGone: (Entry) -> Bool) {
        var gone = counting.values.filter(isGone)
        for entry in gone { counting[entry.fingerprint] = nil }
        for number in accepters.indices {
            accepters[number].last.removeAll { entry in
                guard isGone(entry) else { return false }
                gone.append(entry)
                return true
            }
        }
        for entry in gone { twins.forget(entry) }
    }

    mutating func recordCommit(_ id: MessageID, by fingerprint: Fingerprint) {
        if counting[fingerprint]?.id == id { counting[fingerprint]?.isKnownCommitted = true }
    }

    mutating func count(_ entry: Entry) {
        heard.remove(entry.fingerprint)
        while let oldest = order.first,
            entry.at - oldest.at >= RecentAccepts.memory || order.count >= RecentAccepts.limit
        {
            _ = order.popFirst()
            if counting[oldest.fingerprint]?.id == oldest.id { counting[oldest.fingerprint] = nil }
        }
        if entry.isKnownCommitted { recordCommit(entry.id, by: entry.fingerprint) }
        // Keep the first entry, because resubmissions must get the original's id.
        guard counting[entry.fingerprint] == nil else { return }
        counting[entry.fingerprint] = entry
        order.append(entry)
    }
}
