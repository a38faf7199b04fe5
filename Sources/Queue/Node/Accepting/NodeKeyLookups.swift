internal import Cluster
internal import Journal
internal import Primitives

/// How every node recognises an idempotency key (`protocol.md`, 'Repeated messages').
///
/// In a small cluster every node is told every key. In a large one only the key's home nodes are told, and a node asks them
/// before it accepts a message with an unknown key. That adds a round trip, but the traffic no longer grows with the cluster.
extension Node {
    /// The gossip key by which a node announces that it has enabled lookups.
    private static let keyLookupsKey = "key-lookups"

    /// Announces the key of a message whose accept has just been committed.
    mutating func announce(_ key: Fingerprint, of message: MessageKey) {
        let (taken, journal) = (
            TakenMessage(fingerprint: key, id: queue[message].id, age: .zero), queue[message].journal
        )
        inbound.accepts.noteCommitted(taken.id, by: key)
        guard inbound.keys.isEnabled else { return send([taken], takenIn: journal, to: acceptReportPeers) }
        send([taken], takenIn: journal, to: inbound.keys.subscribers)
        // Include homes that have a copy of the journal: they may not know yet that the accept is committed.
        for home in inbound.keys.otherHomes(of: key) { turn.send(.taken(journal, [taken]), to: home) }
    }

    /// The nodes that must know an idempotency key of the sending API. Nil in a small cluster, where all nodes must.
    package func holders(ofKeyWithHash hash: UInt64) -> KeyHolders? {
        inbound.keys.holders(ofKeyWithHash: hash)
    }

    // MARK: Lookups

    /// Returns true if the submission has to wait for its key's home nodes.
    mutating func beginKeyLookup(_ ticket: Ticket, _ submission: Submission) -> Bool {
        guard inbound.keys.isEnabled, let key = submission.fingerprint, key.kind == .key,
            inbound.accepts.first(key, at: now.instant) == nil,
            let homes = inbound.keys.begin(key, ticket, submission, at: now.instant)
        else { return false }
        for home in homes { turn.send(.findKey(key), to: home) }
        return true
    }

    mutating func findKey(_ key: Fingerprint, for peer: ReplicaID) {
        guard let entry = inbound.accepts.first(key, at: now.instant), isTaken(entry) else {
            return turn.send(.unknownKey(key), to: peer)
        }
        turn.send(.taken(entry.journal, [TakenMessage(entry, at: now.instant)]), to: peer)
    }

    /// Stops waiting for a home node that does not know the key, or can no longer answer.
    mutating func keyNotFound(_ key: Fingerprint, at home: ReplicaID) {
        if inbound.keys.stopWaiting(for: home, about: key) { endKeyLookup(key) }
    }

    mutating func endKeyLookup(_ key: Fingerprint) {
        for (ticket, submission) in inbound.keys.end(key) where !isRepeated(ticket, submission) {
            accept(ticket, submission)
        }
    }

    mutating func expireKeyLookups() {
        while let key = inbound.keys.firstExpired(at: now.instant) { endKeyLookup(key) }
    }

    // MARK: Membership

    mutating func reviewKeyDirectory() {
        if !inbound.keys.isEnabled {
            guard cluster.otherNodes.count >= configuration.largestClusterWithoutKeyLookups else { return }
            inbound.keys.enable()
            cluster.describe(Node.keyLookupsKey, Array("1".utf8))
        }
        let reachable = acceptReportPeers
        let subscribers = reachable.filter { says(Node.keyLookupsKey, of: $0) == nil }
        let members =
            reachable.filter { peers.alive.contains($0) && says(Node.keyLookupsKey, of: $0) != nil }
            + [configuration.replica]
        guard let old = inbound.keys.update(members: members, subscribers: subscribers) else { return }
        copyKeysToNewHomes(since: old)
        let lost = old.members.filter { !members.contains($0) }
        for key in inbound.keys.pendingKeys {
            for home in lost { keyNotFound(key, at: home) }
        }
    }

    /// Sends keys to their new home nodes after a membership change. Both old and new homes send the keys they have.
    private mutating func copyKeysToNewHomes(since old: KeyDirectory) {
        var copies: [ReplicaID: [JournalID: [TakenMessage]]] = [:]
        let keys = inbound.accepts.counted(RecentAccepts.memory, at: now.instant) {
            $0.fingerprint.kind == .key
        }
        for entry in keys {
            for home in inbound.keys.newHomes(of: entry.fingerprint, since: old) where isTaken(entry) {
                copies[home, default: [:]][entry.journal, default: []].append(TakenMessage(entry, at: now.instant))
            }
        }
        for (home, journals) in copies.sorted(by: { $0.key < $1.key }) {
            for (journal, messages) in journals.sorted(by: { $0.key < $1.key }) {
                turn.send(.taken(journal, messages.suffix(Node.maximumReportedAccepts)), to: home)
            }
        }
    }
}
