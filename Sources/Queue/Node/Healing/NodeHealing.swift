internal import Cluster
internal import Journal
internal import Primitives

extension Node {
    /// Takes the next healing step for each owned journal. Each step depends only on the journal's current state, so a new owner
    /// can continue the healing.
    mutating func healJournals() {
        guard healer.isDue(at: now.instant) || !transfers.isEmpty else { return }
        var pass = healer.beginPass(placement(at: now), journals, cluster)
        if let share = healer.adaptRate(to: statistics.counters.acceptTime, during: pass, at: now.instant) {
            run(.setHealRate(UInt64(Double(configuration.healRate.bytes) * share)))
        }
        for id in pass.owned {
            switch healer.nextStep(for: id, successor: transfers.successor(of: id), in: &pass, journals, cluster, now) {
            case .copy(let disk): run(.setJoiningReplica(id, disk))
            case .abandonCopy: run(.setJoiningReplica(id, nil))
            case .shrink(let set): appendClusterFrame(.replicas(set), to: id)
            case .promoteCopy(let disk, let set, let bytes):
                appendClusterFrame(.replicas(set + [disk]), to: id)
                turn.log(.copyMade(id, on: disk, bytes: bytes))
            case nil: break
            }
        }
        healer.end(pass, hasManyJournals: cluster.hasManyJournals, at: now.instant)
    }

    func placement(at now: Now) -> Placement {
        Placement(
            configuration, otherNodes: cluster.otherNodes, gossip: cluster.gossip, records: records,
            members: members, stalledSince: diskStalls.since, balancesZones: !isMutationEnabled(.zonesUnbalanced),
            nodeStartedAt: began,
            at: now)
    }
}
