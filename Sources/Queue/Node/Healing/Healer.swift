internal import Cluster
internal import Primitives

/// Replaces lost copies of journals (`protocol.md`, 'Healing').
///
/// The owner sends the journal to a live node. When that copy is complete, the owner removes the lost replica and adds
/// the new one, committing each change before the next. The same steps make a node a replica before a journal is handed
/// over to it. An intact copy that has to move, for `baton node remove` or to spread over zones, is removed last instead.
struct Healer: Sendable {
    enum Step: Equatable {
        case copy(to: ReplicaID)
        case abandonCopy
        /// Give a complete copy of this size a vote.
        case promoteCopy(ReplicaID, to: [ReplicaID], ByteCount)
        case shrink(to: [ReplicaID])
    }

    /// One look at every journal that this node owns.
    struct Pass {
        let owned: [JournalID]
        fileprivate let placement: Placement
        fileprivate var copying: [JournalID]
        fileprivate var mayStartMoreCopies = true
        fileprivate var journalCountsByDisk: [ReplicaID: UInt64]?
    }

    private var pace = HealingPace()
    /// With many journals and nothing to copy, healing pauses until this time.
    private var pausedUntil = Instant(nanoseconds: .min)

    private static let maximumConcurrentCopies = 128
    /// Copying even a small journal takes several heartbeats, so an owner copies up to 1/`concurrentCopyDivisor` of its
    /// journals at once.
    private static let concurrentCopyDivisor = 16

    func isDue(at now: Instant) -> Bool { now >= pausedUntil }

    /// Returns the fraction of `cluster.healRate` to use, if it has changed.
    mutating func adaptRate(to acceptTimes: Histogram, during pass: Pass, at now: Instant) -> Double? {
        pace.adapt(at: acceptTimes, isCopying: !pass.copying.isEmpty, now) ? pace.rateShare : nil
    }

    mutating func end(_ pass: Pass, hasManyJournals: Bool, at now: Instant) {
        if pass.copying.isEmpty, hasManyJournals { pausedUntil = now + .seconds(1) }
    }

    func beginPass(_ placement: Placement, _ journals: JournalTable, _ cluster: ClusterNode)
        -> Pass
    {
        let owned = journals.all.filter { isEligibleForHealing($0, journals, cluster) }.sorted()
        let copying = owned.filter { cluster.journals[$0]?.owner?.joining != nil }
        return Pass(owned: owned, placement: placement, copying: copying)
    }

    func nextStep(
        for id: JournalID, successor: ReplicaID?, in pass: inout Pass, _ journals: JournalTable, _ cluster: ClusterNode,
        _ now: Now
    ) -> Step? {
        guard let owner = cluster.journals[id]?.owner, mayChangeReplicaSet(owner, cluster) else { return nil }
        let placement = pass.placement
        func findLack() -> Placement.ReplicaVacancy? { placement.vacancy(of: owner.replicas, successor: successor) }
        if let joining = owner.joining?.replica {
            guard let lack = findLack(), placement.isCandidate(joining) else { return .abandonCopy }
            // Remove the lost member before adding the new one. Otherwise, if the new one failed too, only two of four replicas
            // would be left, which is no majority.
            let isNext = owner.replicas.count < placement.wantedReplicaCount || lack.isOldCopyIntact
            let set = isNext ? owner.replicas + [joining] : lack.remainingReplicas
            guard owner.isJoiningReplicaReady(at: now.instant) || cluster.settings.has(.joiningVotes),
                placement.isSafeReplicaSet(set, owner)
            else {
                return nil
            }
            return isNext
                ? .promoteCopy(joining, to: owner.replicas, ByteCount(bytes: owner.committedOffset)) : .shrink(to: set)
        }
        if let surplus = placement.surplusReplica(of: owner.replicas, successor: successor) {
            let rest = owner.replicas.filter { $0 != surplus }
            if placement.isSafeReplicaSet(rest, owner) { return .shrink(to: rest) }
        }
        guard pass.mayStartMoreCopies, let lack = findLack() else { return nil }
        pass.mayStartMoreCopies = mayCopy(id, beside: pass.copying, owned: pass.owned.count, journals, cluster)
        guard pass.mayStartMoreCopies else { return nil }
        let next = placement.replacement(for: lack, owner, successor: successor) {
            let loads = pass.journalCountsByDisk ?? cluster.journalCountsByDisk
            pass.journalCountsByDisk = loads
            return loads
        }
        guard let next else { return nil }
        pass.copying.append(id)
        return .copy(to: next)
    }

    /// Whether another copy may start. Each copy has its own rate limit, so their total size is capped at 0.25 s of `healRate`.
    private func mayCopy(
        _ id: JournalID, beside copying: [JournalID], owned: Int, _ journals: JournalTable, _ cluster: ClusterNode
    ) -> Bool {
        if copying.isEmpty { return true }
        guard copying.count < min(owned / Self.concurrentCopyDivisor, Self.maximumConcurrentCopies) else {
            return false
        }
        let bytes = (copying + [id]).reduce(0) { $0 + (journals.usage(of: $1)?.compactedSize ?? journals.end(of: $1)) }
        return bytes <= cluster.settings.healRate / 4
    }

    private func isEligibleForHealing(_ id: JournalID, _ journals: JournalTable, _ cluster: ClusterNode) -> Bool {
        cluster.settings.has(.changeInTakeover)
            ? journals.isOwned(id) : cluster.isActiveOwner(id) && !journals.isFinished(id)
    }

    private func mayChangeReplicaSet(_ owner: JournalOwner, _ cluster: ClusterNode) -> Bool {
        if cluster.settings.has(.changeInTakeover) { return owner.phase != .retiring && owner.isReplicaSetCommitted }
        return cluster.settings.has(.changesTogether) ? owner.phase == .active : owner.mayChangeReplicaSet
    }
}
