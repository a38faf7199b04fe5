internal import Cluster
internal import Primitives

extension NodeStatus.JournalStatus {
    init(
        _ held: HeldJournal, in cluster: ClusterNode, live: Set<ReplicaID>, _ pastCommits: ReplicaLagDetector,
        at now: Now
    ) {
        let replica = cluster.journals[held.id]
        let owner = replica?.owner
        let isTakingOver = cluster.phase(of: held.id) == .takingOver
        // The owner's own disk can lag too. It acknowledges nothing before its first write, which a takeover has yet to make.
        let ownAcknowledged = isTakingOver ? nil : owner?.offsetAcknowledged(by: cluster.settings.me)
        let copies = (replica?.replicas ?? [cluster.settings.me]).map { member in
            Copy(
                replica: member,
                acknowledgedOffset: member == cluster.settings.me
                    ? ownAcknowledged ?? replica?.copy.end ?? held.end : owner?.offsetAcknowledged(by: member),
                isAlive: live.contains(member), isBehind: owner.map { pastCommits.isBehind(member, $0) })
        }
        let joining = owner?.joining.map {
            Copy(replica: $0.replica, acknowledgedOffset: $0.durableOffset, isAlive: live.contains($0.replica))
        }
        self.init(
            id: held.id, role: Self.role(of: held, replica, isTakingOver: isTakingOver),
            isSealed: held.isSealed,
            epoch: held.isOwned ? held.epoch : replica?.promisedEpoch ?? 0, owner: replica?.promise?.owner,
            leaseLeft: replica?.leaseLeft(at: now.instant), bytes: ByteCount(bytes: replica?.copy.end ?? held.end),
            committed: replica?.committedOffset ?? held.appliedOffset, unfinished: held.unfinishedMessageCount,
            copies: copies,
            replacementCopy: joining,
            isCopyIntact: replica?.copy.isUndamaged ?? false, hasProducer: !held.producer.cursor.value.isEmpty,
            isHandingOver: held.releasedAt.map { now.instant - $0 < .seconds(1) } ?? false)
    }

    private static func role(of held: HeldJournal, _ replica: Replica?, isTakingOver: Bool) -> Role {
        switch held.role {
        case .owner: isTakingOver ? .takingOver : .owner
        case .setAside: .blind
        case .replica:
            if replica?.copy.hasUnknownFrameKinds == true {
                .blind
            } else {
                replica?.isClaiming == true ? .claiming : .replica
            }
        }
    }
}
