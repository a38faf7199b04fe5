internal import Cluster
internal import Primitives

/// What the queue needs to know about journals and their copies.
extension ClusterNode {
    /// Whether this node owns the journal, the first frame of its epoch is committed, and `retire` is not appended.
    func isActiveOwner(_ id: JournalID) -> Bool { phase(of: id) == .active }

    /// How many journals each disk has a copy of, as far as this node knows.
    var journalCountsByDisk: [ReplicaID: UInt64] {
        var loads: [ReplicaID: UInt64] = [:]
        for replica in journals.values {
            for member in replica.replicas { loads[member, default: 0] += 1 }
        }
        return loads
    }

    /// Whether one of the journal's replicas is on a disk that was replaced or forgotten.
    func hasLostReplica(_ id: JournalID) -> Bool {
        let known = otherNodes + [settings.me]
        return journals[id]?.replicas.contains { !known.contains($0) } ?? false
    }

    /// Whether the peer has connected to this process, or its gossip has changed. The first gossip about a disk may be of any age.
    func hasSeenRunning(_ peer: ReplicaID) -> Bool { incarnation(of: peer) != nil || gossip.hasVersionChanged(peer) }

    func mayBeTakenOver(_ id: JournalID, _ now: Now) -> Bool {
        let replicas = journals[id]?.replicas ?? []
        let live = replicas.filter(Set(liveNodes(at: now.instant)).contains)
        return live.count > 1 && live.count > replicas.count / 2
    }

    var zones: Zones {
        Zones((otherNodes + [settings.me]).reduce(into: [:]) { $0[$1] = gossip.text("zone", of: $1) })
    }

    func peerStatuses(at now: Now, _ records: ClusterRecords, _ peers: SeenPeers, _ members: Members)
        -> [NodeStatus.PeerStatus]
    {
        // Gossip also keeps nodes that no live node has met. They are no members.
        let heardOf = gossip.knownNodes.filter { peer in
            members.names.contains(peer.node) || peers.alive.contains(peer) && hasSeenRunning(peer)
                || records.value(RecordKey.forgotten(peer), at: now.wall) != nil
        }
        return knownDisks.union(heardOf).subtracting([settings.me]).sorted().map { peer in
            NodeStatus.PeerStatus(
                replica: peer, isAlive: gossip.isAlive(peer, within: settings.lease, at: now.instant),
                isConnected: isConnected(peer),
                silentFor: hasSeenRunning(peer) ? gossip.timeSinceLastUpdate(of: peer, at: now.instant) : nil,
                isProvedDead: peers.dead.contains(peer), gossipValues: gossip.values(of: peer),
                isForgotten: records.value(RecordKey.forgotten(peer), at: now.wall) != nil,
                incarnation: incarnation(of: peer))
        }
    }
}
