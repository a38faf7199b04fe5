package import Primitives

/// The owner's view of one journal: its commit offset, replica set and lease (`protocol.md`, 'Takeover', 'Commit',
/// 'Lease').
///
/// A new owner appends a frame of its own epoch, and is active once that frame is committed. An offset is committed
/// when a majority of the replicas hold it durably *and* the frame that ends there is of the current epoch (Raft
/// §5.4.2).
///
/// A replica's grant or renewal counts from the time when *this node sent* the request, and for a shorter time than the replica
/// keeps its promise (`ClusterSettings.driftAdjustedLease`). The lease is valid while the replicas that count are a
/// majority. A single replica is its own majority.
package struct JournalOwner: Sendable {
    package enum Phase: Hashable, Sendable {
        /// The first frame of the epoch is appended and not yet committed.
        case takingOver
        case active
        /// `retire` is appended: nothing may follow.
        case retiring
    }

    /// A node that is receiving a copy, and becomes a replica once the copy is complete (`protocol.md`, 'Healing').
    package struct JoiningReplica: Hashable, Sendable {
        package let replica: ReplicaID
        package fileprivate(set) var durableOffset: UInt64 = 0
        fileprivate var grantValidUntil = Instant(nanoseconds: .min)
    }

    package let journal: JournalID
    package private(set) var replicas: [ReplicaID]
    /// The node being added. It does not yet count towards commits or the lease.
    package private(set) var joining: JoiningReplica?
    private var copyDeclaredUnwantedAt: [ReplicaID: Instant] = [:]
    /// Where the last `replicas` frame of this epoch ends.
    private var replicaSetChangeOffset: UInt64 = 0
    package let me: ReplicaID
    package private(set) var phase = Phase.takingOver
    package private(set) var epoch: UInt64
    /// Where the next frame goes.
    package private(set) var end: UInt64
    package private(set) var committedOffset: UInt64
    /// The lease duration that this epoch's claim requested.
    package let lease: Duration
    /// The end of this epoch's first frame. Lower offsets are committed only together with it.
    private var firstOwnFrameEnd = UInt64.max
    /// How far each replica holds the journal durably in this epoch, in the order of `replicas`.
    private var durableOffsets: [UInt64]
    /// Until when each replica's grant or renewal counts towards the lease, in the order of `replicas`.
    private var grantValidUntil: [Instant]

    /// Creates the owner after a successful claim, when its own promise is stored and its copy is complete.
    ///
    /// - Parameter bound: Until when each other granting replica counts towards the lease.
    init(
        granted journal: JournalID, replicas: [ReplicaID], me: ReplicaID, epoch: UInt64, lease: Duration, end: UInt64,
        bound: [ReplicaID: Instant]
    ) {
        self.journal = journal
        self.replicas = replicas
        self.me = me
        self.end = end
        self.epoch = epoch
        self.lease = lease
        committedOffset = 0
        durableOffsets = Array(repeating: 0, count: replicas.count)
        grantValidUntil = replicas.map { bound[$0] ?? Instant(nanoseconds: .min) }
    }

    package var majority: Int { replicas.count / 2 + 1 }

    // MARK: Appending and committing

    /// Reserves `count` bytes at the end of the journal and returns their offset.
    package mutating func append(count: Int) -> UInt64 {
        precondition(phase == .takingOver || phase == .active, "only an owner appends, and nothing after `retire`")
        let offset = end
        end += UInt64(count)
        if firstOwnFrameEnd == .max { firstOwnFrameEnd = end }
        return offset
    }

    package mutating func retire() {
        precondition(phase == .active)
        phase = .retiring
    }

    /// Records that a replica has synced everything below `offset`. Returns true if the commit offset advanced.
    package mutating func recordDurable(at replica: ReplicaID, upTo offset: UInt64) -> Bool {
        if replica == joining?.replica { joining?.durableOffset = offset }
        guard let index = replicas.firstIndex(of: replica) else { return false }
        precondition(offset <= end, "durable beyond what was appended")
        durableOffsets[index] = max(durableOffsets[index], offset)
        return commit(own: firstOwnFrameEnd)
    }

    /// For the mutant `commit-any-epoch`: commits what a majority holds, regardless of the epoch that wrote it.
    mutating func commitAnyEpoch() -> Bool { commit(own: 0) }

    private mutating func commit(own firstOwnEnd: UInt64) -> Bool {
        let held = replicas.count == 1 ? durableOffsets[0] : durableOffsets.sorted(by: >)[majority - 1]
        guard held > committedOffset, held >= firstOwnEnd else { return false }
        committedOffset = held
        if phase == .takingOver { phase = .active }
        return true
    }

    package func offsetAcknowledged(by replica: ReplicaID) -> UInt64 {
        if let joining, joining.replica == replica { return joining.durableOffset }
        return replicas.firstIndex(of: replica).map { durableOffsets[$0] } ?? 0
    }

    // MARK: The replica set

    /// Whether the set may change now: one member at a time, each change committed before the next, and none before
    /// this epoch has committed a frame of its own (Ongaro 2014, §4.1, and his correction of 10 July 2015).
    package var mayChangeReplicaSet: Bool { phase == .active && isReplicaSetCommitted }
    package var isReplicaSetCommitted: Bool { committedOffset >= replicaSetChangeOffset }

    /// Whether to tell a disk to delete its copy. True if the disk is neither a replica nor joining, and the current replica set is
    /// committed.
    mutating func declareCopyUnwanted(_ replica: ReplicaID, at now: Instant) -> Bool {
        guard mayChangeReplicaSet, !replicas.contains(replica), joining?.replica != replica else { return false }
        // Keep the earliest time. The disk asks again after deleting its copy, and each new time would make `mayJoin` wait longer.
        copyDeclaredUnwantedAt[replica] = copyDeclaredUnwantedAt[replica] ?? now
        return true
    }

    /// Whether a disk may join. A disk that was told to delete its copy must wait, because its acknowledgements for the old copy
    /// may still be in flight on an older connection, and would be counted for the new copy.
    package func mayJoin(_ replica: ReplicaID, at now: Instant) -> Bool {
        copyDeclaredUnwantedAt[replica].map { now - $0 >= .seconds(5) } ?? true
    }

    /// Sets the joining node; nil cancels the join.
    mutating func setJoiningReplica(_ replica: ReplicaID?) {
        precondition(replica.map { !replicas.contains($0) } ?? true, "a replica can't join")
        joining = replica.map { JoiningReplica(replica: $0) }
        if let replica { copyDeclaredUnwantedAt[replica] = nil }
    }

    /// Whether the joining node has synced everything that is committed, and has renewed the lease.
    package func isJoiningReplicaReady(at now: Instant) -> Bool {
        joining.map { $0.durableOffset >= committedOffset && $0.grantValidUntil > now } ?? false
    }

    /// Whether the lease would still be valid if the replica set were `set`.
    package func wouldHoldLease(with set: [ReplicaID], at now: Instant) -> Bool {
        let counted = set.count { replica in
            if replica == me { return true }
            if let joining, joining.replica == replica { return joining.grantValidUntil > now }
            return replicas.firstIndex(of: replica).map { grantValidUntil[$0] > now } ?? false
        }
        return counted > set.count / 2
    }

    /// Applies a new replica set as soon as its `replicas` frame is appended, committed or not (Ongaro 2014, §4.1).
    mutating func change(to set: [ReplicaID]) {
        let members = set.map { replica -> (durable: UInt64, countedUntil: Instant) in
            if let index = replicas.firstIndex(of: replica) { return (durableOffsets[index], grantValidUntil[index]) }
            guard let joining, joining.replica == replica else { return (0, Instant(nanoseconds: .min)) }
            return (joining.durableOffset, joining.grantValidUntil)
        }
        if let joining, set.contains(joining.replica) { self.joining = nil }
        replicas = set
        durableOffsets = members.map(\.durable)
        grantValidUntil = members.map(\.countedUntil)
        replicaSetChangeOffset = end
    }

    // MARK: The lease

    /// Counts a replica towards the lease, because it answered a request that this node sent at `sentAt`.
    mutating func recordLeaseRenewal(_ replica: ReplicaID, sentAt: Instant) {
        let until = sentAt + ClusterSettings.driftAdjustedLease(lease)
        if let known = joining, known.replica == replica {
            joining?.grantValidUntil = max(known.grantValidUntil, until)
        }
        guard let index = replicas.firstIndex(of: replica) else { return }
        grantValidUntil[index] = max(grantValidUntil[index], until)
    }

    /// Whether the lease stays valid for at least `margin` (`protocol.md`, 'Lease'). The owner always counts itself, so
    /// the lease of a single replica never expires.
    package func holdsLease(for margin: Duration, at now: Instant) -> Bool {
        guard majority > 1 else { return true }
        return validGrantCount(at: now + margin) >= majority
    }

    /// When the lease expires without further renewals; nil if it never expires.
    package var leaseEnd: Instant? {
        guard majority > 1 else { return nil }
        // The owner counts itself, so the lease ends when fewer than `majority - 1` other replicas still count.
        if majority == 2 {
            var last = Instant(nanoseconds: .min)
            for index in replicas.indices where replicas[index] != me { last = max(last, grantValidUntil[index]) }
            return last
        }
        let others = zip(replicas, grantValidUntil).filter { $0.0 != me }.map(\.1).sorted(by: >)
        return others[majority - 2]
    }

    private func validGrantCount(at instant: Instant) -> Int {
        var count = 0
        for (index, replica) in replicas.enumerated() where replica == me || grantValidUntil[index] > instant {
            count += 1
        }
        return count
    }
}
