internal import Cluster
package import Primitives

/// This node's view of the cluster's journals and peers.
extension Node {
    package var replica: ReplicaID { configuration.replica }

    /// The journals whose messages this node lists and counts: those that it owns, and those without a live owner.
    func listedJournals(at now: Now) -> Set<JournalID> { Set(journals.all.filter { isListed($0, at: now) }) }

    private func isListed(_ id: JournalID, at now: Now) -> Bool {
        if journals.isOwned(id) { return true }
        guard let replica = cluster.journals[id] else { return true }
        // A copy outside the replica set may be outdated, since its journal may have retired without this disk.
        guard replica.replicas.contains(configuration.replica) else { return false }
        guard let owner = replica.promise?.owner, owner != configuration.replica else { return true }
        return !cluster.gossip.isAlive(owner, within: configuration.lease, at: now.instant)
    }

    /// The offset up to which this node knows each journal to be committed.
    package var committedJournals: [(journal: JournalID, committed: UInt64)] {
        cluster.journals.keys.map { ($0, cluster.journals[$0]?.committed ?? 0) }
    }

    package func owns(_ journal: JournalID) -> Bool { isActive(journal) }

    /// Whether this node's own disk has the whole content. A commit proves only that some majority of the replicas has it.
    package func hasStored(_ content: ContentReference) -> Bool {
        let end = content.runs.map { $0.offset + UInt64($0.count) }.max() ?? 0
        return cluster.storedEnd(of: content.journal) >= end
    }

    func journalStatuses(at now: Now) -> [NodeStatus.JournalStatus] {
        let live = Set(cluster.live(at: now.instant))
        return journals.all.sorted().compactMap { id in
            journals[id].map { .init($0, in: cluster, live: live, storage.pastCommits, at: now) }
        }
    }

    package func peerStatuses(at now: Now) -> [NodeStatus.PeerStatus] {
        let known = Set(cluster.gossip.known).union(cluster.acquainted).subtracting([configuration.replica])
        return known.sorted().map { peer in
            NodeStatus.PeerStatus(
                replica: peer, isAlive: cluster.gossip.isAlive(peer, within: configuration.lease, at: now.instant),
                isConnected: cluster.isConnected(peer), silentFor: cluster.gossip.silence(of: peer, at: now.instant),
                isProvedDead: peers.dead.contains(peer), says: cluster.gossip.values(of: peer),
                isForgotten: shared.records.value(RecordKey.forgotten(peer), at: now.wall) != nil,
                incarnation: cluster.incarnation(of: peer))
        }
    }
}
