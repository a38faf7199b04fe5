package import Primitives

/// The state machine for one journal on one node: its promise, its copy and its role (`protocol.md`, 'What a replica
/// keeps' and 'Rules').
///
/// It does no I/O: the caller supplies the time and carries out the effects in order. An answer that depends on the
/// disk is deferred until all earlier disk requests are durable.
///
/// The rules are in `ReplicaGranting` (probe, claim, release, death), `ReplicaAppending` (append, fetch),
/// `ReplicaClaiming` (from probe to takeover) and `ReplicaOwning` (append, commit, lease).
package struct Replica: Sendable {
    /// Whether the promise still binds this replica, that is, keeps it from granting another node's claim.
    enum PromiseState: Hashable, Sendable {
        /// Nothing was ever promised.
        case neverPromised
        case binding(until: Instant)
        /// The promise stopped binding at this time.
        case ended(at: Instant)
    }

    enum Role: Sendable {
        case follower
        case claiming(Claim)
        case owning(OwnerReplicationState)
    }

    /// An action that is deferred until the disk has synced.
    enum DeferredAction: Sendable {
        indirect case send(ReplicaID, Message)
        case confirmOwnPromise(epoch: UInt64)
        case acknowledgeOwnWrite(epoch: UInt64, end: UInt64)
        case caughtUp(generation: UInt64)
        case copyComplete(epoch: UInt64)
    }

    package let journal: JournalID
    let me: ReplicaID
    /// When this replica was loaded or created. Expiry times do not survive a restart, so a stored promise stays in force for a
    /// full lease from this time.
    let upSince: Instant
    package internal(set) var copy: JournalCopyIndex
    package internal(set) var promise: Promise?
    var promiseState: PromiseState
    /// The incarnation of the peer process that last used the promised epoch; 0 if none has since this process started.
    var ownerIncarnation: UInt64 = 0
    var role = Role.follower
    /// The known commit offset. It never exceeds the end of this copy.
    package internal(set) var committedOffset: UInt64 = 0
    /// The commit offset as of the last time that this copy had all of the owner's frames. Unlike `committedOffset`, it
    /// guarantees that this copy also has every `cancel` frame that the owner had written by then for a message
    /// accepted below the offset.
    package internal(set) var committedWhenCaughtUp: UInt64 = 0
    /// How far this replica has reported its copy as synced.
    private(set) var syncedEnd: UInt64 = 0
    var abandonedDisks: Set<ReplicaID> = []
    /// The most recently seen disk of each other node, as of the start of the last claim.
    var currentNodes: [ReplicaID]?
    /// When the last `Append` arrived from an owner.
    var appendedAt = Instant(nanoseconds: .min)
    /// When this process last saw that the copy had all of an owner's frames, or became the owner itself.
    var caughtUpAt: Instant?
    /// Whether a revert of this disk may have brought the copy back, as of the start of the last claim.
    var mayBeRestored = false
    /// The other replicas have buried and forgotten the journal.
    var isDeletedByPeers = false
    /// The replica set of a journal that is being opened and has no `open` frame yet.
    var initialReplicas: [ReplicaID]?

    // The timing of this node's next claim.
    var backOff = ClaimBackoff()
    var earliestClaimAt = Instant(nanoseconds: .min)
    var supportedOtherClaimAt: Instant?
    /// The highest epoch that any replica is known to have promised.
    var highestSeenEpoch: UInt64 = 0
    var releases = ReceivedReleases()
    /// The replica that should claim first when this epoch is released.
    var nominatedSuccessor: (epoch: UInt64, successor: ReplicaID)?

    private var lastRequestedMark = DiskWriteSequence(0)
    private var durableMark = DiskWriteSequence(0)
    private var promiseMark = DiskWriteSequence(0)
    private var actionsAwaitingSync = Deque<(mark: DiskWriteSequence, what: DeferredAction)>()

    /// Creates a replica from its stored state. A promise to this node no longer binds; a promise to another node binds
    /// for a full lease again.
    package init(
        journal: JournalID, me: ReplicaID, copy: JournalCopyIndex, promise: Promise?, settings: ClusterSettings,
        at now: Instant
    ) {
        self.journal = journal
        self.me = me
        self.copy = copy
        self.promise = promise
        upSince = now
        promiseState =
            switch promise {
            case nil: .neverPromised
            case let promise? where promise.owner == me || settings.has(.noBootWait): .ended(at: now)
            case let promise?: .binding(until: now + promise.lease)
            }
    }

    package var promisedEpoch: UInt64 { promise?.epoch ?? 0 }
    mutating func promisedEpochInPlace() -> UInt64 { promisedEpoch }

    /// The replica set `R(J)`: the one that the copy names, or else the one that the journal is being opened with.
    package var replicas: [ReplicaID] { copy.replicas ?? initialReplicas ?? [] }

    /// The replicas that vote on claims: all except those that the operator has abandoned (`protocol.md`, 'Lost majority') and
    /// those in `replacedHalfOfReplicas`.
    var votingReplicas: [ReplicaID] {
        let lost = abandonedDisks.union(replacedHalfOfReplicas)
        return lost.isEmpty ? replicas : replicas.filter { !lost.contains($0) }
    }

    /// The members whose disks have since been replaced, if they are exactly half of the set (`protocol.md`, 'Lost half').
    var replacedHalfOfReplicas: [ReplicaID] {
        guard abandonedDisks.isEmpty, let currentNodes, replicas.count.isMultiple(of: 2) else { return [] }
        let lost = replicas.filter { replica in
            currentNodes.contains { $0.node == replica.node && $0 != replica }
        }
        return lost.count == replicas.count / 2 ? lost : []
    }

    /// The owner's view, while this node is the owner.
    package var owner: JournalOwner? {
        if case .owning(let ownership) = role { ownership.owner } else { nil }
    }

    var ownedEpoch: UInt64? { owner?.epoch }

    /// The time left on this node's lease, or on its promise to another node; nil if there is none or it never expires.
    package func leaseLeft(at now: Instant) -> Duration? {
        if let owner { return owner.leaseEnd.map { max(.zero, $0 - now) } }
        guard case .binding(let until) = promiseState else { return nil }
        return max(.zero, until - now)
    }

    /// Whether the owner that wrote the copy's last frame still has this replica's promise, and was heard from since start-up.
    package var isLastWriterStillOwner: Bool { ownerIncarnation != 0 && promisedEpoch == copy.lastEpoch }

    /// Whether this disk is outside the replica set: it was removed, or never finished joining.
    var isOutsideReplicaSet: Bool { initialReplicas == nil && !replicas.contains(me) }

    /// Whether the promise expired at least a lease ago without a new owner. The copy may have been removed from the
    /// set while this node was down.
    func isLongOwnerless(at now: Instant) -> Bool {
        guard case .follower = role, !copy.isEmpty, let promise, let ended = promiseEndedAt(now) else { return false }
        return now - ended >= promise.lease
    }

    /// Whether this node has no owner to follow, and its claim has failed. The journal may have gone on without this disk.
    func hasFailedToClaim(at now: Instant) -> Bool {
        guard backOff.hasFailed, case .follower = role, !copy.isEmpty else { return false }
        return promiseEndedAt(now) != nil
    }

    package var isClaiming: Bool {
        if case .claiming = role { true } else { false }
    }

    // MARK: Disk requests

    private mutating func nextMark() -> DiskWriteSequence {
        lastRequestedMark.number += 1
        return lastRequestedMark
    }

    mutating func store(_ promise: Promise, _ turn: inout ClusterEventContext) {
        promiseMark = nextMark()
        turn.addRequest(disk: .storePromise(journal, promise, promiseMark))
    }

    mutating func isWaitingForDisk() -> Bool { durableMark < lastRequestedMark }

    var isPromiseDurable: Bool { durableMark >= promiseMark }

    mutating func write(_ bytes: [UInt8], at offset: UInt64, _ turn: inout ClusterEventContext) {
        turn.addRequest(disk: .write(journal, offset: offset, bytes, nextMark()))
    }

    mutating func writeWithGaps(_ bytes: [UInt8], at offset: UInt64, _ turn: inout ClusterEventContext) {
        // Write the `open` frame separately, because only a plain `write` creates the file.
        let first = offset == 0 ? frameLength(bytes, of: journal, at: 0) ?? 0 : 0
        if first > 0 { write(Array(bytes[..<first]), at: 0, &turn) }
        turn.addRequest(
            disk: .writeWithGaps(journal, offset: offset + UInt64(first), Array(bytes[first...]), nextMark()))
    }

    mutating func truncate(to offset: UInt64, _ turn: inout ClusterEventContext) {
        // Treat gaps as committed: frames that were rewritten inside a gap could never be read.
        let committed = offset == 0 ? committedOffset : max(committedOffset, copy.lastGapEnd)
        guard offset >= committed else {
            return turn.addRequest(
                .exitProcess(
                    "journal \(journal): asked to truncate at \(offset), below the committed offset (\(committed))"))
        }
        guard offset < copy.end else { return }
        copy.truncate(to: offset)
        syncedEnd = min(syncedEnd, offset)
        if !turn.settings.has(.noCut) { turn.addRequest(disk: .truncate(journal, to: offset, nextMark())) }
        turn.effects.append(.truncated(journal, to: offset))
    }

    mutating func writeTombstone(_ tombstone: Tombstone, _ turn: inout ClusterEventContext) -> DiskWriteSequence {
        let mark = nextMark()
        turn.addRequest(disk: .writeTombstone(tombstone, mark))
        return mark
    }

    /// Performs the action once all disk requests made so far are durable.
    mutating func afterSync(_ what: DeferredAction, _ turn: inout ClusterEventContext) {
        if durableMark == lastRequestedMark { return perform(what, &turn) }
        actionsAwaitingSync.append((lastRequestedMark, what))
    }

    /// Handles the disk's report that all requests up to `mark` are durable, and performs the actions that waited for
    /// them.
    package mutating func handleStored(through mark: DiskWriteSequence, _ turn: inout ClusterEventContext) {
        durableMark = max(durableMark, min(mark, lastRequestedMark))
        while let first = actionsAwaitingSync.first, first.mark <= durableMark {
            _ = actionsAwaitingSync.popFirst()
            perform(first.what, &turn)
        }
    }

    private mutating func perform(_ what: DeferredAction, _ turn: inout ClusterEventContext) {
        switch what {
        case .send(let peer, let message):
            if case .durable(let durable) = message { recordSync(upTo: durable.end) }
            turn.send(message, to: peer)
        case .confirmOwnPromise(let epoch): handleOwnPromiseStored(epoch, &turn)
        case .acknowledgeOwnWrite(let epoch, let end):
            recordSync(upTo: end)
            handleOwnWriteDurable(epoch, upTo: end, &turn)
        case .caughtUp(let generation):
            if generation == copy.truncationGeneration { clearDamagedMark(&turn) }
        case .copyComplete(let epoch): handleCopyCompleted(epoch, &turn)
        }
    }

    private mutating func recordSync(upTo end: UInt64) { syncedEnd = max(syncedEnd, min(end, copy.end)) }

    mutating func clearDamagedMark(_ turn: inout ClusterEventContext) {
        guard !copy.isUndamaged else { return }
        copy.isUndamaged = true
        turn.addRequest(disk: .clearDamagedMark(journal))
    }

    // MARK: Time

    /// When the promise stopped binding; nil while it binds. After a restart, a promise to another node binds for its
    /// full lease.
    func promiseEndedAt(_ now: Instant) -> Instant? {
        switch promiseState {
        case .neverPromised: return upSince
        case .ended(let at): return at
        case .binding(let until):
            guard let promise else { return upSince }
            let end = max(until, upSince + promise.lease)
            return end <= now ? end : nil
        }
    }

    /// Makes this replica a follower. Its promise remains, but a promise to itself stops binding.
    mutating func stepDown(_ reason: OwnershipLossReason, _ turn: inout ClusterEventContext) {
        let former = role
        role = .follower
        if let promise, promise.owner == me { promiseState = .ended(at: turn.now) }
        switch former {
        case .follower: break
        case .claiming(let claim):
            // Send `Release` only after stepping down, because it frees the replicas to grant another node's claim.
            for replica in claim.claimSentAt.keys.sorted() {
                turn.send(.release([JournalEpoch(journal, claim.epoch)]), to: replica)
            }
            turn.effects.append(.ownershipLost(journal, epoch: claim.epoch, reason))
        case .owning(let ownership):
            turn.effects.append(.ownershipLost(journal, epoch: ownership.owner.epoch, reason))
        }
    }
}
