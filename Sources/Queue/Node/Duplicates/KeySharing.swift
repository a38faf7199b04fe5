internal import Cluster
internal import Journal
internal import Primitives

/// How every node recognises an idempotency key (`protocol.md`, 'Repeated messages').
///
/// In a small cluster every node is told every key. In a large one only the key's home nodes are told, and a node asks them
/// before it accepts a message with an unknown key. That adds a round trip, but the traffic no longer grows with the cluster.
extension Deduplicator {

    /// The gossip key by which a node announces that it has enabled lookups.
    private static let keyLookupsGossipKey = "key-lookups"

    /// The gossip key by which a node announces that its keys cover the subject. Nodes of 0.5.0 lack it.
    static let keySubjectsGossipKey = "key-subjects"

    /// The fingerprint under which SMTP mail with a key is looked up and accepted. It leaves the subject out if a node of
    /// 0.5.0 may have accepted the original or may get the retry.
    func resolveSubject(of key: MessageFingerprint, _ cluster: ClusterNode, at now: Instant) -> MessageFingerprint {
        if accepts.originalAccept(key.withSubject, at: now) != nil { return key.withSubject }
        // `keySubjectsGossipKey` arrives before `state`, so a peer that has not gossiped yet does not count.
        let hasOldPeer = acceptReportPeers(cluster).contains {
            cluster.gossip.value(Self.keySubjectsGossipKey, of: $0) == nil
                && cluster.gossip.value("state", of: $0) != nil
        }
        return hasOldPeer || accepts.originalAccept(key.withoutSubject, at: now) != nil
            ? key.withoutSubject : key.withSubject
    }

    /// Announces the key of a message whose accept has just been committed.
    mutating func announceIdempotencyKey(
        _ key: MessageFingerprint, of message: MessageKey, _ queue: borrowing MessageQueue, _ cluster: ClusterNode,
        _ turn: inout Turn
    ) {
        let (taken, journal) = (
            ConfirmedAccept(fingerprint: key, id: queue[message].id, age: .zero), queue[message].journal
        )
        accepts.recordCommit(taken.id, by: key)
        guard idempotencyKeyLookups.isEnabled else {
            return send([taken], takenIn: journal, to: acceptReportPeers(cluster), cluster, &turn)
        }
        send([taken], takenIn: journal, to: idempotencyKeyLookups.peersWithoutLookups, cluster, &turn)
        // Include homes that have a copy of the journal: they may not know yet that the accept is committed.
        for home in idempotencyKeyLookups.otherHomes(of: key) { turn.send(.taken(journal, [taken]), to: home) }
    }

    /// Returns true if the submission has to wait for its key's home nodes.
    mutating func beginKeyLookup(_ ticket: Ticket, _ submission: Submission, _ turn: inout Turn) -> Bool {
        guard idempotencyKeyLookups.isEnabled, let key = submission.fingerprint, key.kind == .key,
            accepts.originalAccept(key, at: turn.now.instant) == nil,
            let homes = idempotencyKeyLookups.begin(key, ticket, submission, at: turn.now.instant)
        else { return false }
        for home in homes { turn.send(.findKey(key), to: home) }
        return true
    }

    func findKey(
        _ key: MessageFingerprint, for peer: ReplicaID, _ journals: JournalTable, _ cluster: ClusterNode,
        _ turn: inout Turn
    ) {
        guard let entry = accepts.originalAccept(key, at: turn.now.instant), isCommitted(entry, journals, cluster)
        else {
            return turn.send(.unknownKey(key), to: peer)
        }
        turn.send(.taken(entry.journal, [ConfirmedAccept(entry, at: turn.now.instant)]), to: peer)
    }

    /// Follows changes of the members, and returns the home nodes that are gone.
    mutating func updateKeyDirectory(
        _ journals: JournalTable, _ cluster: inout ClusterNode, _ peers: SeenPeers, _ configuration: NodeConfiguration,
        _ turn: inout Turn
    ) -> [ReplicaID] {
        if !idempotencyKeyLookups.isEnabled {
            guard cluster.otherNodes.count >= configuration.largestClusterWithoutKeyLookups else { return [] }
            idempotencyKeyLookups.enable()
            cluster.publishGossip(Self.keyLookupsGossipKey, Array("1".utf8))
        }
        let reachable = acceptReportPeers(cluster)
        let subscribers = reachable.filter { cluster.gossip.value(Self.keyLookupsGossipKey, of: $0) == nil }
        let members =
            reachable.filter {
                peers.alive.contains($0) && cluster.gossip.value(Self.keyLookupsGossipKey, of: $0) != nil
            }
            + [configuration.replica]
        guard let old = idempotencyKeyLookups.update(members: members, subscribers: subscribers) else { return [] }
        copyKeysToNewHomes(since: old, journals, cluster, &turn)
        return old.members.filter { !members.contains($0) }
    }

    /// Sends keys to their new home nodes after a membership change. Both old and new homes send the keys they have.
    private func copyKeysToNewHomes(
        since old: IdempotencyKeyDirectory, _ journals: JournalTable, _ cluster: ClusterNode, _ turn: inout Turn
    ) {
        var copies: [ReplicaID: [JournalID: [ConfirmedAccept]]] = [:]
        let keys = accepts.deduplicationEntriesWithin(RecentAccepts.retention, at: turn.now.instant) {
            $0.fingerprint.kind == .key
        }
        for entry in keys {
            for home in self.idempotencyKeyLookups.newHomes(of: entry.fingerprint, since: old)
            where isCommitted(entry, journals, cluster) {
                copies[home, default: [:]][entry.journal, default: []].append(
                    ConfirmedAccept(entry, at: turn.now.instant))
            }
        }
        for (home, journals) in copies.sorted(by: { $0.key < $1.key }) {
            for (journal, messages) in journals.sorted(by: { $0.key < $1.key }) {
                turn.send(.taken(journal, messages.suffix(Node.maximumReportedAccepts)), to: home)
            }
        }
    }
}
