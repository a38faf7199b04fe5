internal import Cluster
internal import Primitives

extension NodeStatus.JournalStatus {
    init(_ held: HeldJournal, in cluster: ClusterNode, live: Set<ReplicaID>, _ pastCommits: PastCommits, at now: Now) {
        let replica = cluster.journals[held.id]
        let owner = replica?.owner
        let copies = (replica?.replicas ?? [cluster.settings.me]).map { member in
            Copy(
                replica: member,
                acknowledged: member == cluster.settings.me
                    ? replica?.copy.end ?? held.end : owner?.acknowledged(by: member),
                isAlive: live.contains(member), isBehind: owner.map { pastCommits.isBehind(member, $0) })
        }
        let joining = owner?.joining.map {
            Copy(replica: $0.replica, acknowledged: $0.durable, isAlive: live.contains($0.replica))
        }
        self.init(
            id: held.id, role: Self.role(of: held, replica, isTakingOver: cluster.phase(of: held.id) == .takingOver),
            isSealed: held.isSealed,
            epoch: held.isOwned ? held.epoch : replica?.promisedEpoch ?? 0, owner: replica?.promise?.owner,
            leaseLeft: replica?.leaseLeft(at: now.instant), bytes: ByteCount(bytes: replica?.copy.end ?? held.end),
            committed: replica?.committed ?? held.appliedOffset, unfinished: held.unfinishedMessageCount,
            copies: copies,
            joining: joining,
            isWhole: replica?.copy.isWhole ?? false, hasProducer: !held.producer.cursor.value.isEmpty)
    }

    private static func role(of held: HeldJournal, _ replica: Replica?, isTakingOver: Bool) -> Role {
        switch held.role {
        case .owner: isTakingOver ? .takingOver : .owner
        case .setAside: .blind
        case .replica:
            if replica?.copy.hasUnknownKinds == true {
                .blind
            } else {
                replica?.isClaiming == true ? .claiming : .replica
            }
        }
    }
}
