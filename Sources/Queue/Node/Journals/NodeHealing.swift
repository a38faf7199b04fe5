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
    mutating func heal() {
        guard now.instant >= storage.nextHealing || !transfers.isEmpty else { return }
        let owned = journals.all.filter { isHealed($0) }.sorted()
        var copying = owned.filter { cluster.journals[$0]?.owner?.joining != nil }
        if storage.healingPace.look(at: statistics.counters.acceptTime, isCopying: !copying.isEmpty, now.instant) {
            run(.healRate(UInt64(Double(configuration.healRate.bytes) * storage.healingPace.share)))
        }
        var isIdle = copying.isEmpty
        var hasRoom = true
        var loads: [ReplicaID: UInt64]?
        defer { if isIdle, cluster.hasManyJournals { storage.nextHealing = now.instant + .seconds(1) } }
        let placement = placement(at: now)
        for id in owned {
            guard let owner = cluster.journals[id]?.owner, mayChange(owner) else { continue }
            if let joining = owner.joining?.replica {
                guard let lack = lack(of: id, owner, placement), placement.isCandidate(joining) else {
                    run(.join(id, nil))
                    continue
                }
                // Remove the lost member before adding the new one. Otherwise, if the new one failed too, only two of four replicas
                // would be left, which is no majority.
                let isNext = owner.replicas.count < configuration.replicas || lack.isMove
                let set = isNext ? owner.replicas + [joining] : lack.rest
                guard owner.isJoined(at: now.instant) || has(.joiningVotes), placement.mayBecome(set, owner) else {
                    continue
                }
                append(.replicas(set), to: id, then: .nothing)
                if isNext {
                    turn.log(.copyMade(id, on: joining, bytes: ByteCount(bytes: owner.committed)))
                }
            } else if let surplus = placement.surplus(of: owner.replicas, successor: transfers.successor(of: id)),
                placement.mayBecome(owner.replicas.filter { $0 != surplus }, owner)
            {
                append(.replicas(owner.replicas.filter { $0 != surplus }), to: id, then: .nothing)
            } else if hasRoom, let lack = lack(of: id, owner, placement) {
                hasRoom = mayCopy(id, beside: copying, owned: owned.count)
                guard hasRoom else { continue }
                let next = placement.replacement(for: lack, owner, successor: transfers.successor(of: id)) {
                    let counted = loads ?? journalLoads
                    loads = counted
                    return counted
                }
                guard let next else { continue }
                isIdle = false
                copying.append(id)
                run(.join(id, next))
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

    private func lack(of id: JournalID, _ owner: JournalOwner, _ placement: Placement) -> Placement.Lack? {
        // Older releases assume that a journal which was opened with one replica never gets more.
        let mayGrow = mayWrite(4) || cluster.journals[id]?.copy.isSetShrunk == true
        return placement.lack(of: owner.replicas, successor: transfers.successor(of: id), maySingleGrow: mayGrow)
    }

    func placement(at now: Now) -> Placement {
        Placement(
            configuration, otherNodes: cluster.otherNodes, gossip: cluster.gossip, records: shared.records,
            members: members, stalledSince: storage.stalls.since, balancesZones: !has(.zonesUnbalanced), began: began,
            at: now)
    }
}
