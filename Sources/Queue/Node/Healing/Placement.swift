internal import Cluster
internal import Primitives

/// Decides where copies of journals belong, from the members' condition at one moment (`protocol.md`, 'Healing').
struct Placement {
    /// A replica set that needs a member: the one to be replaced, if any, and those that stay.
    struct ReplicaVacancy {
        var replicaToReplace: ReplicaID?
        var remainingReplicas: [ReplicaID]
        /// The member's copy is intact, so it stays until the new one has a vote.
        var isOldCopyIntact = false
    }

    private let me: ReplicaID
    let wantedReplicaCount: Int
    private let lease: Duration
    private let healAfter: Duration
    private let balancesZones: Bool
    private let otherNodes: [ReplicaID]
    private let gossip: Gossip
    private let records: ClusterRecords
    private let members: Members
    private let stalledSince: [ReplicaID: Instant]
    private let nodeStartedAt: Instant
    private let now: Now

    /// - Parameter nodeStartedAt: When this node started.
    init(
        _ configuration: NodeConfiguration, otherNodes: [ReplicaID], gossip: Gossip, records: ClusterRecords,
        members: Members, stalledSince: [ReplicaID: Instant], balancesZones: Bool, nodeStartedAt: Instant, at now: Now
    ) {
        me = configuration.replica
        wantedReplicaCount = configuration.replicas
        lease = configuration.lease
        healAfter = configuration.healAfter
        self.balancesZones = balancesZones
        self.otherNodes = otherNodes
        self.gossip = gossip
        self.records = records
        self.members = members
        self.stalledSince = stalledSince
        self.nodeStartedAt = nodeStartedAt
        self.now = now
    }

    // MARK: Members

    /// The peers that can take a copy or a journal.
    var candidates: [ReplicaID] { otherNodes.filter(isCandidate) }

    func isCandidate(_ peer: ReplicaID) -> Bool {
        isLive(peer) && !isLeaving(peer) && gossip.text("disk", of: peer) != "low"
    }

    /// Whether a member's copy is lost: its node has another disk now, was forgotten or is being removed, or has been
    /// silent or stalled for `cluster.healAfter`.
    func isLost(_ member: ReplicaID) -> Bool {
        if member != me, let since = stalledSince[member] {
            return now.instant - since >= healAfter
        }
        guard !isLiveCurrentDisk(member) else { return false }
        if member.node == me.node { return true }
        if otherNodes.contains(where: { $0.node == member.node && $0 != member && isLive($0) }) {
            return true
        }
        if isForgotten(member) || members.leaving.contains(member) { return true }
        // Count silence only from this node's own start.
        let silence = gossip.timeSinceLastUpdate(of: member, at: now.instant) ?? .days(1)
        return min(silence, now.instant - nodeStartedAt) >= healAfter
    }

    private func isLive(_ peer: ReplicaID) -> Bool {
        gossip.isAlive(peer, within: lease, at: now.instant)
    }

    /// Whether the member is a live node's current disk. A replaced disk briefly stays alive in gossip.
    private func isLiveCurrentDisk(_ member: ReplicaID) -> Bool {
        member == me || otherNodes.contains(member) && isLive(member)
    }

    func isLeaving(_ peer: ReplicaID) -> Bool {
        if stalledSince[peer] != nil || members.leaving.contains(peer) { return true }
        guard let state = gossip.text("state", of: peer) else { return false }
        return [.draining, .drained, .stalled].contains(NodeStatus.State(rawValue: state))
    }

    private func isForgotten(_ disk: ReplicaID) -> Bool {
        records.value(RecordKey.forgotten(disk), at: now.wall) != nil
    }

    // MARK: Replica sets

    /// The replica set of a new journal; nil while too few nodes are known or alive (`protocol.md`, 'Opening').
    func newReplicaSet(live: Set<ReplicaID>, loads: [ReplicaID: UInt64], zones: Zones, awaitsForgotten: Bool)
        -> [ReplicaID]?
    {
        var count = wantedReplicaCount
        if otherNodes.count + 1 < count, !awaitsForgotten {
            let heardOf = gossip.knownNodes.filter { !isForgotten($0) }
            count = members.replicaCount(wanted: count, among: Set((otherNodes + heardOf).map(\.node)))
        }
        let set = ReplicaPlacement.replicas(
            count: count, me: me, known: otherNodes,
            isAlive: { live.contains($0) && !isLeaving($0) },
            mayReturn: { !isLost($0) && !members.leaving.contains($0) }, load: { loads[$0] ?? 0 }, zones: zones)
        guard let set, set.count(where: { live.contains($0) }) > set.count / 2 else { return nil }
        return set
    }

    /// Whether a majority of this replica set is present, and the lease would stay valid with it.
    func isSafeReplicaSet(_ set: [ReplicaID], _ owner: JournalOwner) -> Bool {
        set.count { isLiveCurrentDisk($0) } > set.count / 2 && owner.wouldHoldLease(with: set, at: now.instant)
    }

    /// - Parameter successor: The node that the journal is being handed over to.
    func vacancy(of set: [ReplicaID], successor: ReplicaID?) -> ReplicaVacancy? {
        guard set.count <= wantedReplicaCount else { return nil }
        if let lost = nextLostMember(of: set, successor: successor) {
            return ReplicaVacancy(replicaToReplace: lost, remainingReplicas: set.filter { $0 != lost })
        }
        if let successor, !set.contains(successor), set.count == wantedReplicaCount,
            let leaving = leastNeeded(of: set + [successor], besides: successor)
        {
            return ReplicaVacancy(replicaToReplace: leaving, remainingReplicas: set.filter { $0 != leaving })
        }
        guard set.count == wantedReplicaCount else {
            return ReplicaVacancy(replicaToReplace: nil, remainingReplicas: set)
        }
        guard successor == nil, let moving = memberToMove(of: set) else { return nil }
        return ReplicaVacancy(
            replicaToReplace: moving, remainingReplicas: set.filter { $0 != moving }, isOldCopyIntact: true)
    }

    /// A node has at most one disk in a set, so its new disk can replace only its old one. That goes first: with as many replicas
    /// as nodes, nothing else could join.
    private func nextLostMember(of set: [ReplicaID], successor: ReplicaID?) -> ReplicaID? {
        let lost = set.filter { isLost($0) }
        return lost.first { $0.node == successor?.node }
            ?? lost.first { old in otherNodes.contains { $0.node == old.node && $0 != old && isCandidate($0) } }
            ?? lost.first
    }

    private func memberToMove(of set: [ReplicaID]) -> ReplicaID? {
        if let leaving = set.first(where: { $0 != me && members.leaving.contains($0) }) { return leaving }
        guard !members.zones.survivesZoneLoss(set), set.allSatisfy({ isLiveCurrentDisk($0) }), balancesZones,
            otherNodes.contains(where: {
                !set.contains($0) && members.zones.isSpreadImproved(set, by: $0) && isCandidate($0)
            })
        else { return nil }
        return leastNeeded(of: set, besides: nil)
    }

    /// The member to remove from a set that is too large, as after a change of `cluster.replicas`. Lost members go
    /// first.
    func surplusReplica(of set: [ReplicaID], successor: ReplicaID?) -> ReplicaID? {
        guard set.count > wantedReplicaCount else { return nil }
        return leastNeeded(of: set, besides: successor)
    }

    private func leastNeeded(of set: [ReplicaID], besides successor: ReplicaID?) -> ReplicaID? {
        let others = set.filter { $0 != me && $0 != successor }
        let crowded = others.reversed().max {
            members.zones.count(in: set, beside: $0) < members.zones.count(in: set, beside: $1)
        }
        return others.first { isLost($0) } ?? others.first { members.leaving.contains($0) }
            ?? others.first { !isLiveCurrentDisk($0) } ?? crowded
    }

    /// - Parameter loads: The number of copies on each disk, which is costly to count.
    func replacement(
        for lack: ReplicaVacancy, _ owner: JournalOwner, successor: ReplicaID?, loads: () -> [ReplicaID: UInt64]
    ) -> ReplicaID? {
        let isForZones = lack.isOldCopyIntact && lack.replicaToReplace.map { members.leaving.contains($0) } == false
        let candidates = otherNodes.filter { peer in
            isCandidate(peer) && owner.mayJoin(peer, at: now.instant)
                && !lack.remainingReplicas.contains { $0.node == peer.node } && !owner.replicas.contains(peer)
                && (!isForZones || members.zones.isSpreadImproved(owner.replicas, by: peer))
        }
        if let successor, !owner.replicas.contains(successor) {
            return candidates.contains(successor) ? successor : nil
        }
        guard !candidates.isEmpty else { return nil }
        let loads = loads()
        return ReplicaPlacement.replacement(
            for: lack.replicaToReplace, beside: lack.remainingReplicas, among: candidates, load: { loads[$0] ?? 0 },
            zones: members.zones)
    }
}

extension Gossip {
    func text(_ key: String, of peer: ReplicaID) -> String? {
        value(key, of: peer).map { String(decoding: $0, as: UTF8.self) }
    }
}
