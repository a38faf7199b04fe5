internal import Cluster
internal import Journal
internal import Primitives

/// Replaces lost copies of journals (`protocol.md`, 'Healing').
///
/// The owner sends the journal to a live node. When that copy is complete, the owner removes the lost replica and adds
/// the new one, committing each change before the next. The same steps make a node a replica before a journal is handed
/// over to it. An intact copy that has to move, for `baton node remove` or to spread over zones, is removed last instead.
extension Node {
    /// Copying even a small journal takes several heartbeats, so an owner copies up to 1/`healingRounds` of its journals at once.
    private static let healingRounds = 16
    private static let mostConcurrentCopies = 128

    /// Takes the next healing step for each owned journal. Each step depends only on the journal's current state, so a new owner
    /// can continue the healing.
    mutating func heal(_ now: Now, _ effects: inout [NodeEffect]) {
        guard now.instant >= storage.nextHealing || !egress.transfers.isEmpty else { return }
        let owned = journals.all.filter { isHealed($0) }.sorted()
        var copying = owned.filter { cluster.journals[$0]?.owner?.joining != nil }
        if storage.healingPace.look(at: statistics.counters.acceptTime, isCopying: !copying.isEmpty, now.instant) {
            run(.healRate(UInt64(Double(configuration.healRate.bytes) * storage.healingPace.share)), now, &effects)
        }
        var isIdle = copying.isEmpty
        var hasRoom = true
        var loads: [ReplicaID: UInt64]?
        defer { if isIdle, cluster.hasManyJournals { storage.nextHealing = now.instant + .seconds(1) } }
        for id in owned {
            guard let owner = cluster.journals[id]?.owner, mayChange(owner) else { continue }
            if let joining = owner.joining?.replica {
                guard let lack = lacks(owner.replicas, of: id, now), isCandidate(joining, now) else {
                    run(.join(id, nil), now, &effects)
                    continue
                }
                // Remove the lost member before adding the new one. Otherwise, if the new one failed too, only two of four replicas
                // would be left, which is no majority.
                let isNext = owner.replicas.count < configuration.replicas || lack.isMove
                let set = isNext ? owner.replicas + [joining] : lack.rest
                guard owner.isJoined(at: now.instant) || has(.joiningVotes), mayBecome(set, owner, now) else {
                    continue
                }
                append(.replicas(set), to: id, then: .nothing, now, &effects)
                if isNext {
                    effects.append(.note(.copyMade(id, on: joining, bytes: ByteCount(bytes: owner.committed))))
                }
            } else if let surplus = surplus(of: owner.replicas, in: id, now),
                mayBecome(owner.replicas.filter { $0 != surplus }, owner, now)
            {
                append(.replicas(owner.replicas.filter { $0 != surplus }), to: id, then: .nothing, now, &effects)
            } else if hasRoom, let lack = lacks(owner.replicas, of: id, now) {
                hasRoom = mayCopy(id, beside: copying, owned: owned.count)
                guard hasRoom, let next = replacement(for: lack, of: id, owner, loads: &loads, now) else { continue }
                isIdle = false
                copying.append(id)
                run(.join(id, next), now, &effects)
            }
        }
    }

    /// Whether another copy may start. Each copy has its own rate limit, so their total size is capped at 0.25 s of `healRate`.
    private func mayCopy(_ id: JournalID, beside copying: [JournalID], owned: Int) -> Bool {
        if copying.isEmpty { return true }
        guard copying.count < min(owned / Node.healingRounds, Node.mostConcurrentCopies) else { return false }
        let bytes = (copying + [id]).reduce(0) { $0 + (journals.usage(of: $1)?.compactedSize ?? journals.end(of: $1)) }
        return bytes <= cluster.settings.healRate / 4
    }

    private func isHealed(_ id: JournalID) -> Bool {
        has(.changeInTakeover) ? journals.isOwned(id) : isActive(id) && !journals.isFinished(id)
    }

    private func mayChange(_ owner: JournalOwner) -> Bool {
        if has(.changeInTakeover) { return owner.phase != .retiring && owner.isChangeCommitted }
        return has(.changesTogether) ? owner.phase == .active : owner.mayChange
    }

    /// Whether a majority of this replica set is present, and the lease would stay valid with it.
    private func mayBecome(_ set: [ReplicaID], _ owner: JournalOwner, _ now: Now) -> Bool {
        set.count { isPresent($0, now) } > set.count / 2 && owner.wouldHoldLease(with: set, at: now.instant)
    }

    /// A replica set that needs a member: the one to be replaced, if any, and those that stay.
    private struct Lack {
        var lost: ReplicaID?
        var rest: [ReplicaID]
        /// The member's copy is intact, so it stays until the new one has a vote.
        var isMove = false
    }

    private func lacks(_ set: [ReplicaID], of id: JournalID, _ now: Now) -> Lack? {
        guard set.count <= configuration.replicas else { return nil }
        if let lost = set.first(where: { isLost($0, now) }) { return Lack(lost: lost, rest: set.filter { $0 != lost }) }
        if let successor = missingSuccessor(of: id, in: set), set.count == configuration.replicas,
            let leaving = leastNeeded(of: set + [successor], besides: successor, now)
        {
            return Lack(lost: leaving, rest: set.filter { $0 != leaving })
        }
        guard set.count == configuration.replicas else {
            // Older releases assume that a journal which was opened with one replica never gets more.
            let mayGrow = mayWrite(4) || set.count > 1 || cluster.journals[id]?.copy.isSetShrunk == true
            return mayGrow ? Lack(lost: nil, rest: set) : nil
        }
        guard egress.transfers[id] == nil, let moving = memberToMove(of: set, now) else { return nil }
        return Lack(lost: moving, rest: set.filter { $0 != moving }, isMove: true)
    }

    private func memberToMove(of set: [ReplicaID], _ now: Now) -> ReplicaID? {
        if let leaving = set.first(where: { $0 != replica && members.leaving.contains($0) }) { return leaving }
        guard !members.zones.isSpread(set), set.allSatisfy({ isPresent($0, now) }), !has(.zonesUnbalanced),
            cluster.otherNodes.contains(where: {
                !set.contains($0) && members.zones.isImproved(set, by: $0) && isCandidate($0, now)
            })
        else { return nil }
        return leastNeeded(of: set, besides: nil, now)
    }

    /// The member to remove from a set that is too large, as after a change of `cluster.replicas`. Lost members go
    /// first.
    private func surplus(of set: [ReplicaID], in id: JournalID, _ now: Now) -> ReplicaID? {
        guard set.count > configuration.replicas else { return nil }
        return leastNeeded(of: set, besides: egress.transfers[id]?.successor, now)
    }

    /// The node that a journal is being handed over to, if it is not in this set yet.
    private func missingSuccessor(of id: JournalID, in set: [ReplicaID]) -> ReplicaID? {
        egress.transfers[id].flatMap { set.contains($0.successor) ? nil : $0.successor }
    }

    private func leastNeeded(of set: [ReplicaID], besides successor: ReplicaID?, _ now: Now) -> ReplicaID? {
        let others = set.filter { $0 != configuration.replica && $0 != successor }
        let crowded = others.reversed().max {
            members.zones.count(in: set, beside: $0) < members.zones.count(in: set, beside: $1)
        }
        return others.first { isLost($0, now) } ?? others.first { members.leaving.contains($0) }
            ?? others.first { !isPresent($0, now) } ?? crowded
    }

    /// Whether a member's copy is lost: its node has another disk now, was forgotten or is being removed, or has been
    /// silent or stalled for `cluster.healAfter`.
    func isLost(_ member: ReplicaID, _ now: Now) -> Bool {
        if member != configuration.replica, let since = storage.stalledSince[member] {
            return now.instant - since >= configuration.healAfter
        }
        guard !isPresent(member, now) else { return false }
        if member.node == configuration.replica.node { return true }
        if cluster.otherNodes.contains(where: { $0.node == member.node && $0 != member && isLive($0, now) }) {
            return true
        }
        if isForgotten(member, at: now) || members.leaving.contains(member) { return true }
        // Count silence only from this node's own start.
        let silence = cluster.gossip.silence(of: member, at: now.instant) ?? .days(1)
        return min(silence, now.instant - began) >= configuration.healAfter
    }

    private func isLive(_ peer: ReplicaID, _ now: Now) -> Bool {
        cluster.gossip.isAlive(peer, within: configuration.lease, at: now.instant)
    }

    /// Whether the member is a live node's current disk. A replaced disk briefly stays alive in gossip.
    private func isPresent(_ member: ReplicaID, _ now: Now) -> Bool {
        member == configuration.replica || cluster.otherNodes.contains(member) && isLive(member, now)
    }

    func isCandidate(_ peer: ReplicaID, _ now: Now) -> Bool {
        isLive(peer, now) && !isLeaving(peer) && text("disk", of: peer) != "low"
    }

    /// - Parameter loads: `journalLoads`, counted on first use.
    private func replacement(
        for lack: Lack, of id: JournalID, _ owner: JournalOwner, loads: inout [ReplicaID: UInt64]?, _ now: Now
    ) -> ReplicaID? {
        let isForZones = lack.isMove && lack.lost.map { members.leaving.contains($0) } == false
        let candidates = cluster.otherNodes.filter { peer in
            isCandidate(peer, now) && owner.mayJoin(peer, at: now.instant)
                && !lack.rest.contains { $0.node == peer.node } && !owner.replicas.contains(peer)
                && (!isForZones || members.zones.isImproved(owner.replicas, by: peer))
        }
        if let successor = missingSuccessor(of: id, in: owner.replicas) {
            return candidates.contains(successor) ? successor : nil
        }
        guard !candidates.isEmpty else { return nil }
        loads = loads ?? journalLoads
        return Opening.replacement(
            for: lack.lost, beside: lack.rest, among: candidates, load: { loads?[$0] ?? 0 },
            zones: members.zones)
    }
}
