internal import Cluster
internal import Journal
internal import Primitives

/// By what a message is recognised that its client sends again.
///
/// A client whose connection broke behind its final dot can't know whether the message was taken (RFC 1047). So each replica
/// of a journal remembers what it took in its last seconds. Once something speaks for 250s that were never heard (the
/// connections of the accepting process ended, it fell silent, it lost the journal), these accepts count for a quarter of
/// an hour: the same message is answered with the id that it has. Those with a key of the client's always count.
struct RecentAccepts: Sendable {
    struct Entry: Sendable {
        let fingerprint: Fingerprint
        let id: MessageID
        let journal: JournalID
        /// Where its accept frame ends.
        let end: UInt64
        let at: Instant
        /// Whatever this node's copy of the journal says.
        var isKnownCommitted = false
    }

    /// A client that waits for its 250 hears it within them, or never.
    static let lastSeconds = Duration.seconds(10)
    static let memory = Duration.minutes(15)
    /// Beyond so many the oldest are forgotten, of each node and of those that count.
    static let limit = 100_000

    private struct Accepter: Sendable {
        let node: ReplicaID
        var last = Deque<Entry>()
    }

    private var accepters: [Accepter] = []
    private var counting: [Fingerprint: Entry] = [:]
    private var order = Deque<Entry>()
    /// Other nodes say that their clients may not have heard of these; whether they stay taken is not known yet.
    private var heard: Set<Fingerprint> = []
    private var heardUntil = Instant(nanoseconds: .min)

    /// Of the node that opened a journal, and so accepts into it.
    mutating func number(of node: ReplicaID) -> Int {
        if let known = accepters.firstIndex(where: { $0.node == node }) { return known }
        accepters.append(Accepter(node: node))
        return accepters.count - 1
    }

    mutating func note(_ entry: Entry, by accepter: Int, isDoubted: Bool) {
        if isDoubted || entry.fingerprint.kind == .key || isHeardOf(entry.fingerprint, at: entry.at) {
            return count(entry)
        }
        while let first = accepters[accepter].last.first,
            entry.at - first.at > RecentAccepts.lastSeconds || accepters[accepter].last.count >= RecentAccepts.limit
        {
            _ = accepters[accepter].last.popFirst()
        }
        accepters[accepter].last.append(entry)
    }

    /// The message that was taken first, if this is the same.
    func first(_ fingerprint: Fingerprint, at now: Instant) -> Entry? {
        guard let entry = counting[fingerprint], now - entry.at < RecentAccepts.memory else { return nil }
        return entry
    }

    /// Those that count and are not older than `age`, in the order in which they began to.
    func counted(_ age: Duration, at now: Instant, where isMeant: (Entry) -> Bool) -> [Entry] {
        (0..<order.count).compactMap { index in
            let entry = order[index]
            guard now - entry.at <= age, isMeant(entry), let current = counting[entry.fingerprint] else { return nil }
            return current.id == entry.id ? current : nil
        }
    }

    /// The messages after this offset of a journal whose repeats are recognised, or would be after a failure.
    func remembered(in journal: JournalID, after offset: UInt64, at now: Instant) -> [MessageID] {
        let last = accepters.flatMap { accepter in (0..<accepter.last.count).map { accepter.last[$0] } }
        let entries =
            last.filter { now - $0.at <= RecentAccepts.lastSeconds }
            + counted(RecentAccepts.memory, at: now) { $0.journal == journal }
        return entries.filter { $0.journal == journal && $0.end > offset }.map(\.id)
    }

    /// The message may be one that was taken elsewhere.
    func isHeardOf(_ fingerprint: Fingerprint, at now: Instant) -> Bool {
        now < heardUntil && heard.contains(fingerprint)
    }

    mutating func hear(of fingerprints: [Fingerprint], at now: Instant, until: Instant) {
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

    // MARK: What speaks for answers that were never heard

    mutating func doubt(_ node: ReplicaID) {
        guard let number = accepters.firstIndex(where: { $0.node == node }) else { return }
        for entry in accepters[number].last.drain() { count(entry) }
    }

    /// One message, accepted by this node, among the newest of many; nil when it counts already.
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

    /// Those of whom something is remembered that does not count yet.
    var trusted: [ReplicaID] { accepters.filter { !$0.last.isEmpty }.map(\.node) }

    // MARK: Forgetting

    /// This node's copy has lost its frames beyond this offset. An accept among them counts only if it is known to be committed:
    /// a copy is also cut when it is about to be replaced.
    mutating func cut(_ journal: JournalID, to end: UInt64) {
        forget { $0.journal == journal && $0.end > end && !$0.isKnownCommitted }
    }

    /// It was cancelled before it was taken.
    mutating func forget(_ id: MessageID) { forget { $0.id == id } }

    private mutating func forget(where isGone: (Entry) -> Bool) {
        for number in accepters.indices { accepters[number].last.removeAll(where: isGone) }
        counting = counting.filter { !isGone($0.value) }
    }

    mutating func noteCommitted(_ id: MessageID, by fingerprint: Fingerprint) {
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
        if entry.isKnownCommitted { noteCommitted(entry.id, by: entry.fingerprint) }
        // The first is the one that the client is told of.
        guard counting[entry.fingerprint] == nil else { return }
        counting[entry.fingerprint] = entry
        order.append(entry)
    }
}
