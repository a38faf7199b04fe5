internal import Cluster
package import Primitives

/// What this node sees of the cluster: journals, other nodes, who holds what.
extension Node {
    package var replica: ReplicaID { configuration.replica }

    /// The journals whose messages are this node's to tell of: it owns them, or nobody who is alive does.
    func listedJournals(at now: Now) -> Set<JournalID> { Set(journals.all.filter { isListed($0, at: now) }) }

    private func isListed(_ id: JournalID, at now: Now) -> Bool {
        if journals.isOwned(id) { return true }
        guard let replica = cluster.journals[id] else { return true }
        // A copy that counts for nothing: its journal may have ended without this disk.
        guard replica.replicas.contains(configuration.replica) else { return false }
        guard let owner = replica.promise?.owner, owner != configuration.replica else { return true }
        return !cluster.gossip.isAlive(owner, within: configuration.lease, at: now.instant)
    }

    /// Up to where this node knows each journal's frames to be committed.
    package var committedJournals: [(journal: JournalID, committed: UInt64)] {
        cluster.journals.keys.map { ($0, cluster.journals[$0]?.committed ?? 0) }
    }

    package func owns(_ journal: JournalID) -> Bool { isActive(journal) }

    /// Whether this node's own disk has all of it, which a majority's commit does not say.
    package func hasStored(_ content: ContentReference) -> Bool {
        let end = content.runs.map { $0.offset + UInt64($0.count) }.max() ?? 0
        return cluster.storedEnd(of: content.journal) >= end
    }

    func journalStatuses(at now: Now) -> [NodeStatus.JournalStatus] {
        let live = Set(cluster.live(at: now.instant))
        return journals.all.sorted().compactMap { id in
            journals[id].map { held in journalStatus(held, cluster.journals[id], live, at: now) }
        }
    }

    private func journalStatus(
        _ held: HeldJournal, _ replica: Replica?, _ live: Set<ReplicaID>, at now: Now
    ) -> NodeStatus.JournalStatus {
        let owner = replica?.owner
        let copies = (replica?.replicas ?? [configuration.replica]).map { member in
            NodeStatus.JournalStatus.Copy(
                replica: member,
                acknowledged: member == configuration.replica
                    ? replica?.copy.end ?? held.end : owner?.acknowledged(by: member),
                isAlive: live.contains(member))
        }
        let joining = owner?.joining.map {
            NodeStatus.JournalStatus.Copy(
                replica: $0.replica, acknowledged: $0.durable, isAlive: live.contains($0.replica))
        }
        return NodeStatus.JournalStatus(
            id: held.id, role: role(of: held, replica), isSealed: held.isSealed,
            epoch: held.isOwned ? held.epoch : replica?.promisedEpoch ?? 0, owner: replica?.promise?.owner,
            leaseLeft: replica?.leaseLeft(at: now.instant), bytes: ByteCount(bytes: replica?.copy.end ?? held.end),
            committed: replica?.committed ?? held.applied, unfinished: held.unfinished, copies: copies,
            joining: joining,
            isWhole: replica?.copy.isWhole ?? false)
    }

    private func role(of held: HeldJournal, _ replica: Replica?) -> NodeStatus.JournalStatus.Role {
        switch held.role {
        case .owner: cluster.phase(of: held.id) == .takingOver ? .takingOver : .owner
        case .setAside: .blind
        case .replica:
            if replica?.copy.hasUnknownKinds == true {
                .blind
            } else {
                replica?.isClaiming == true ? .claiming : .replica
            }
        }
    }

    func peerStatuses(at now: Now) -> [NodeStatus.PeerStatus] {
        let known = Set(cluster.gossip.known).union(cluster.acquainted).subtracting([configuration.replica])
        return known.sorted().map { peer in
            NodeStatus.PeerStatus(
                replica: peer, isAlive: cluster.gossip.isAlive(peer, within: configuration.lease, at: now.instant),
                isConnected: cluster.isConnected(peer), silentFor: cluster.gossip.silence(of: peer, at: now.instant),
                isProvedDead: peers.dead.contains(peer), says: cluster.gossip.values(of: peer),
                isForgotten: shared.records.value(RecordKey.forgotten(peer), at: now.wall) != nil)
        }
    }
}
