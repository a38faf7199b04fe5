internal import Cluster
internal import Journal
internal import Primitives

struct KeyLookups: Sendable {
    struct Lookup: Sendable {
        var submissions: [(ticket: Ticket, submission: Submission)]
        var awaited: [ReplicaID]
        let deadline: Instant
    }

    /// Whether this node looks keys up at their home nodes instead of being sent every key. It stays enabled until the
    /// process ends, because the node lacks the keys that it was not sent.
    var isEnabled = false
    /// Maps keys to home nodes. Its members are the reachable nodes that have enabled lookups.
    var directory = KeyDirectory()
    /// The reachable nodes that have not enabled lookups.
    var subscribers: [ReplicaID] = []
    var pending: [Fingerprint: Lookup] = [:]
    /// The lookups' deadlines, oldest first. The first entry always belongs to a pending lookup.
    var deadlines = Deque<(key: Fingerprint, at: Instant)>()
}

/// How every node recognises an idempotency key (`protocol.md`, 'Repeated messages').
///
/// In a small cluster every node is told every key. In a large one only the key's home nodes are told, and a node asks them
/// before it accepts a message with an unknown key. That adds a round trip, but the traffic no longer grows with the cluster.
extension Node {
    /// The gossip key by which a node announces that it has enabled lookups.
    private static let keyLookupsKey = "key-lookups"
    /// How long to wait for the home nodes. The message is then accepted as new: a duplicate is better than a refusal.
    private static let keyLookupTimeout = Duration.milliseconds(500)

    /// Announces the key of a message whose accept has just been committed.
    mutating func announce(_ key: Fingerprint, of message: MessageKey, _ effects: inout [NodeEffect]) {
        let (taken, journal) = (
            TakenMessage(fingerprint: key, id: queue[message].id, age: .zero), queue[message].journal
        )
        inbound.repeats.accepts.noteCommitted(taken.id, by: key)
        guard inbound.keys.isEnabled else { return send([taken], takenIn: journal, to: acceptReportPeers, &effects) }
        send([taken], takenIn: journal, to: inbound.keys.subscribers, &effects)
        // Include homes that have a copy of the journal: they may not know yet that the accept is committed.
        for home in otherHomes(of: key) { effects.append(.cluster(.send(home, .taken(journal, [taken])))) }
    }

    /// The nodes that must know an idempotency key of the sending API. Nil in a small cluster, where all nodes must.
    package func holders(ofKeyWithHash hash: UInt64) -> KeyHolders? {
        guard inbound.keys.isEnabled else { return nil }
        let homes = inbound.keys.directory.homes(ofHash: hash).filter { $0 != configuration.replica }
        return KeyHolders(homes: homes, subscribers: inbound.keys.subscribers)
    }

    private func otherHomes(of key: Fingerprint) -> [ReplicaID] {
        inbound.keys.directory.homes(of: key).filter { $0 != configuration.replica }
    }

    // MARK: Lookups

    /// Returns true if the submission has to wait for its key's home nodes.
    mutating func beginKeyLookup(
        _ ticket: Ticket, _ submission: Submission, _ now: Now, _ effects: inout [NodeEffect]
    ) -> Bool {
        guard inbound.keys.isEnabled, let key = submission.fingerprint, key.kind == .key,
            inbound.repeats.accepts.first(key, at: now.instant) == nil
        else { return false }
        if inbound.keys.pending[key]?.submissions.append((ticket, submission)) != nil { return true }
        let (homes, deadline) = (otherHomes(of: key), now.instant + Node.keyLookupTimeout)
        guard !homes.isEmpty else { return false }
        inbound.keys.pending[key] = .init(submissions: [(ticket, submission)], awaited: homes, deadline: deadline)
        inbound.keys.deadlines.append((key, deadline))
        for home in homes { effects.append(.cluster(.send(home, .findKey(key)))) }
        return true
    }

    func findKey(_ key: Fingerprint, for peer: ReplicaID, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let entry = inbound.repeats.accepts.first(key, at: now.instant), isTaken(entry) else {
            return effects.append(.cluster(.send(peer, .unknownKey(key))))
        }
        effects.append(.cluster(.send(peer, .taken(entry.journal, [TakenMessage(entry, at: now.instant)]))))
    }

    /// Stops waiting for a home node that does not know the key, or can no longer answer.
    mutating func keyNotFound(_ key: Fingerprint, at home: ReplicaID, _ now: Now, _ effects: inout [NodeEffect]) {
        inbound.keys.pending[key]?.awaited.removeAll { $0 == home }
        if inbound.keys.pending[key]?.awaited.isEmpty == true { endKeyLookup(key, now, &effects) }
    }

    mutating func endKeyLookup(_ key: Fingerprint, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let lookup = inbound.keys.pending.removeValue(forKey: key) else { return }
        while let first = inbound.keys.deadlines.first, inbound.keys.pending[first.key]?.deadline != first.at {
            _ = inbound.keys.deadlines.popFirst()
        }
        for (ticket, submission) in lookup.submissions where !isRepeated(ticket, submission, now, &effects) {
            accept(ticket, submission, now, &effects)
        }
    }

    mutating func expireKeyLookups(_ now: Now, _ effects: inout [NodeEffect]) {
        while let first = inbound.keys.deadlines.first, first.at <= now.instant {
            endKeyLookup(first.key, now, &effects)
        }
    }

    // MARK: Membership

    mutating func reviewKeyDirectory(_ now: Now, _ effects: inout [NodeEffect]) {
        if !inbound.keys.isEnabled {
            guard cluster.otherNodes.count >= configuration.largestClusterWithoutKeyLookups else { return }
            inbound.keys.isEnabled = true
            cluster.describe(Node.keyLookupsKey, Array("1".utf8))
        }
        let reachable = acceptReportPeers
        inbound.keys.subscribers = reachable.filter { says(Node.keyLookupsKey, of: $0) == nil }
        let members =
            reachable.filter { peers.alive.contains($0) && says(Node.keyLookupsKey, of: $0) != nil }
            + [configuration.replica]
        let old = inbound.keys.directory
        guard members != old.members else { return }
        inbound.keys.directory = KeyDirectory(members: members)
        copyKeysToNewHomes(since: old, now, &effects)
        let lost = old.members.filter { !members.contains($0) }
        for (key, _) in (0..<inbound.keys.deadlines.count).map({ inbound.keys.deadlines[$0] }) {
            for home in lost { keyNotFound(key, at: home, now, &effects) }
        }
    }

    /// Sends keys to their new home nodes after a membership change. Both old and new homes send the keys they have.
    private func copyKeysToNewHomes(since old: KeyDirectory, _ now: Now, _ effects: inout [NodeEffect]) {
        let me = configuration.replica
        var copies: [ReplicaID: [JournalID: [TakenMessage]]] = [:]
        let keys = inbound.repeats.accepts.counted(RecentAccepts.memory, at: now.instant) {
            $0.fingerprint.kind == .key
        }
        for entry in keys {
            let (before, after) = (
                old.homes(of: entry.fingerprint), inbound.keys.directory.homes(of: entry.fingerprint)
            )
            guard before != after, before.contains(me) || after.contains(me), isTaken(entry) else { continue }
            for home in after where home != me && !before.contains(home) {
                copies[home, default: [:]][entry.journal, default: []].append(TakenMessage(entry, at: now.instant))
            }
        }
        for (home, journals) in copies.sorted(by: { $0.key < $1.key }) {
            for (journal, messages) in journals.sorted(by: { $0.key < $1.key }) {
                effects.append(.cluster(.send(home, .taken(journal, messages.suffix(Node.maximumReportedAccepts)))))
            }
        }
    }
}
