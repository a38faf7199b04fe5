package import Primitives

/// One node's state machine for the ownership and replication of all journals (`protocol.md`).
///
/// It holds a `Replica` for each journal on this disk, the tombstones, the gossip state and a `PeerDeathDetector` for each
/// peer. It turns an event and the time into effects. It uses no I/O, clock or randomness, so the same events at the
/// same times give the same effects.
///
/// A single node (R = 1) runs the same code: its own stored promise is a majority, and its own sync commits.
package struct ClusterNode: Sendable {
    package private(set) var settings: ClusterSettings
    package internal(set) var journals = ReplicaTable()
    package internal(set) var tombstones: [JournalID: Tombstone] = [:]
    package internal(set) var gossip: Gossip
    package internal(set) var lateOutcomes = LateOutcomes()
    /// Every (node, disk id) that this node has met. The host persists the set.
    package internal(set) var knownDisks: Set<ReplicaID> = []
    /// The most recently seen disk of each other node, by node name. New journals use only these disks.
    private(set) var currentDisksByNode: [String: ReplicaID] = [:]

    var pendingDeletions: [JournalID: PendingJournalDeletion] = [:]
    var recentlyDeletedJournals = RecentlyDeletedJournals()
    var processWatches: [ReplicaID: PeerDeathDetector] = [:]
    /// For each peer, the epoch that each journal had promised to that peer when the test connection to the peer began.
    var promisedEpochsAtPortProbe: [ReplicaID: [JournalID: UInt64]] = [:]
    var incarnations: [ReplicaID: UInt64] = [:]
    /// Nil until the stored progress is recovered.
    var revertWatch: DiskRevertDetector?
    var nextHeartbeat: Instant
    /// The last tick that checked the timers of all journals (`timerSweepInterval`).
    package internal(set) var lastTimerSweepAt: Instant
    /// The journals with frames appended since the last flush.
    private var unflushedJournals: [JournalID] = []
    var mayClaim = true
    private let layout = InPlaceAccessMarker()

    package init(settings: ClusterSettings, at now: Instant) {
        self.settings = settings
        gossip = Gossip(me: settings.me, incarnation: settings.incarnation, at: now)
        nextHeartbeat = now
        lastTimerSweepAt = now
    }

    package var me: ReplicaID { settings.me }

    // MARK: Start-up

    /// Restores a journal at start-up from its scanned, synced copy and its stored promise.
    package mutating func recover(_ journal: JournalID, copy: JournalCopyIndex, promise: Promise?, at now: Instant) {
        journals[journal] = Replica(
            journal: journal, me: me, copy: copy, promise: promise, settings: settings, at: now)
    }

    package mutating func recover(_ tombstone: Tombstone) {
        if !settings.has(.retiredForgotten) { tombstones[tombstone.journal] = tombstone }
    }

    package mutating func recover(acquainted: some Sequence<ReplicaID>) {
        for disk in acquainted where disk != me { registerDisk(disk) }
    }

    /// Records a peer's disk. Returns true if the disk was unknown.
    @discardableResult
    mutating func registerDisk(_ disk: ReplicaID) -> Bool {
        if disk.node != me.node { currentDisksByNode[disk.node] = disk }
        return knownDisks.insert(disk).inserted
    }

    /// The most recently seen disk of each other node.
    package var otherNodes: [ReplicaID] { currentDisksByNode.values.sorted() }

    // MARK: Queries and direct commands

    /// The nodes that are alive according to gossip, including this one.
    package func liveNodes(at now: Instant) -> [ReplicaID] { gossip.liveNodes(within: settings.lease, at: now) }

    /// Whether this node owns the journal and its lease stays valid for at least `margin`.
    package func holdsLease(_ journal: JournalID, for margin: Duration, at now: Instant) -> Bool {
        journals.owner(of: journal)?.holdsLease(for: margin, at: now) ?? false
    }

    /// Nil unless this node owns the journal.
    package func phase(of journal: JournalID) -> JournalOwner.Phase? { journals.owner(of: journal)?.phase }

    /// The offset up to which an owned journal is synced on this node's disk; 0 if it is not owned. The commit offset
    /// may be higher, because other replicas can form a majority.
    package func storedEnd(of journal: JournalID) -> UInt64 {
        journals.owner(of: journal)?.offsetAcknowledged(by: me) ?? 0
    }

    /// The epoch that this disk has promised, or 0. It is called for every message; `mutating` avoids copying the
    /// replica.
    package mutating func promisedEpoch(of journal: JournalID) -> UInt64 {
        journals[journal]?.promisedEpochInPlace() ?? 0
    }

    /// Publishes a gossip record about this node.
    package mutating func publishGossip(_ key: String, _ value: [UInt8]) { gossip.set(key, to: value) }

    package mutating func adapt(to disks: DiskConditions) { settings.disks = disks }

    /// Lets claims succeed without a grant from these disks.
    package mutating func setForgottenDisks(_ disks: Set<ReplicaID>) { settings.forgottenDisks = disks }

    /// The number that identifies the peer's current process, which increases with each restart; nil until it has connected.
    package func incarnation(of peer: ReplicaID) -> UInt64? { incarnations[peer] }

    /// Whether the peer was last seen with a lower incarnation, which means that it has restarted.
    package func isRestart(_ peer: ReplicaID, _ incarnation: UInt64) -> Bool {
        incarnations[peer].map { $0 < incarnation } ?? false
    }

    /// Discards a late outcome, because the owner of `epoch` has written an outcome that supersedes it.
    package mutating func dropLateOutcome(
        of message: MessageID, recipient: UInt32, in journal: JournalID, before epoch: UInt64
    ) {
        lateOutcomes.drop(message, recipient: recipient, in: journal, before: epoch)
    }

    /// Forgets a disk that the operator declared lost. New journals do not use it, and tombstones stop waiting for it.
    package mutating func forget(_ disk: ReplicaID, at now: Instant) -> [ClusterEffect] {
        var turn = ClusterEventContext(now: now, settings: settings)
        knownDisks.remove(disk)
        if currentDisksByNode[disk.node] == disk { currentDisksByNode[disk.node] = nil }
        gossip.forget(disk)
        processWatches[disk] = nil
        revertWatch?.progress.lastMarksByPeer[disk] = nil
        for journal in tombstones.keys.sorted() { acknowledgeTombstone(journal, by: disk, &turn) }
        return turn.effects
    }

    /// Lets `successor` claim the journal before the other replicas do, once `epoch` is released.
    package mutating func nominate(_ successor: ReplicaID, for journal: JournalID, after epoch: UInt64) {
        journals[journal]?.nominatedSuccessor = (epoch, successor)
    }

    // MARK: Events

    package mutating func handle(_ event: ClusterEvent, at now: Instant) -> [ClusterEffect] {
        var turn = ClusterEventContext(now: now, settings: settings)
        switch event {
        case .peerConnected(let peer, let incarnation): handleHello(peer, incarnation, &turn)
        case .disconnected(let peer, let end): handleDisconnect(peer, end, &turn)
        case .portProbed(let peer, let result):
            let verdict = processWatches[peer]?.handlePortProbeResult(result, at: now) ?? .nothing
            act(on: verdict, about: peer, &turn)
        case .received(let message, let sender, let incarnation):
            guard sender != me, incarnation >= incarnations[sender] ?? 0 else { break }
            // While this disk is stalled, drop messages that need it, or their disk requests would pile up in memory.
            if !settings.disks.stalled.isEmpty, settings.disks.stalled.contains(me), message.needsDisk { break }
            recordContact(at: now)
            if reportWaitEnd(at: now) != nil, mayDestroyCopy(message) { break }
            handleMessage(message, from: sender, incarnation: incarnation, &turn)
        case .progressStored: handleProgressStored(at: now)
        case .stored(let journal, let mark): handleStored(journal, through: mark, &turn)
        case .read(let request, let bytes):
            switch request.purpose {
            case .append(let peer): journals[request.journal]?.handleReadForAppend(request, bytes, to: peer, &turn)
            case .fetch(let peer): journals[request.journal]?.handleReadForFetch(request, bytes, by: peer, &turn)
            }
        case .open(let journal, let replicas): open(journal, replicas, &turn)
        case .append(let journal, let bytes, let hasClusterFrames):
            journals[journal]?.append(bytes, hasClusterFrames: hasClusterFrames, &turn)
            if unflushedJournals.last != journal { unflushedJournals.append(journal) }
        case .flush:
            for journal in unflushedJournals { journals[journal]?.flush(&turn) }
            unflushedJournals.removeAll(keepingCapacity: true)
        case .setJoiningReplica(let journal, let replica): journals[journal]?.setJoiningReplica(replica, &turn)
        case .setHealRate(let rate): settings.healRate = max(1, rate)
        case .configureFailover(let lease, let isFast):
            settings.change(lease: lease)
            nextHeartbeat = min(nextHeartbeat, now + settings.heartbeatInterval)
            settings.isFastFailover = isFast
        case .abandonDisks(let journal, let disks): journals[journal]?.abandonedDisks = disks
        case .release(let journal): journals[journal]?.release(&turn)
        case .broadcastLateOutcome(let outcome): broadcast(outcome, &turn)
        case .setClaimsEnabled(let may): mayClaim = may
        // `Node` handles this event.
        case .versionActive: break
        case .tick: tick(&turn)
        }
        if !turn.journalsWithUncheckedVotes.isEmpty { recordUncheckedVotes(in: turn.journalsWithUncheckedVotes) }
        return merged(turn.effects)
    }

    private mutating func open(_ journal: JournalID, _ replicas: [ReplicaID], _ turn: inout ClusterEventContext) {
        precondition(journals[journal] == nil && replicas.contains(me) && Set(replicas).count == replicas.count)
        var replica = Replica(
            journal: journal, me: me, copy: JournalCopyIndex(), promise: nil, settings: settings, at: turn.now)
        replica.initialReplicas = replicas
        replica.startClaim(probesFirst: false, &turn)
        journals[journal] = replica
    }

    private mutating func handleStored(
        _ journal: JournalID, through mark: DiskWriteSequence, _ turn: inout ClusterEventContext
    ) {
        revertWatch?.hasWritten = true
        if pendingDeletions[journal] != nil { return handleTombstoneStored(journal, through: mark, &turn) }
        journals[journal]?.handleStored(through: mark, &turn)
        deleteJournalIfRetired(journal, &turn)
    }

    /// Keeps a late outcome locally and sends it to the journal's other replicas.
    private mutating func broadcast(_ outcome: LateOutcome, _ turn: inout ClusterEventContext) {
        lateOutcomes.keep(outcome)
        for replica in journals[outcome.journal]?.replicas ?? [] where replica != me {
            turn.send(.lateOutcome(outcome), to: replica)
        }
    }

    /// Merges the probes, claims, claim answers and releases of several journals into one message per kind and peer.
    private func merged(_ effects: [ClusterEffect]) -> [ClusterEffect] {
        let mergeable = effects.count {
            if case .request(.send(_, let message)) = $0 { message.mergeableSentAt != nil } else { false }
        }
        guard mergeable > 1 else { return effects }
        struct Place: Hashable {
            let peer: ReplicaID
            let kind: MessageKind
            let sentAt: Instant
        }
        var places: [Place: Int] = [:]
        var merged: [ClusterEffect] = []
        merged.reserveCapacity(effects.count)
        for effect in effects {
            guard case .request(.send(let peer, let message)) = effect, let sentAt = message.mergeableSentAt else {
                merged.append(effect)
                continue
            }
            let place = Place(peer: peer, kind: message.kind, sentAt: sentAt)
            if let index = places[place], case .request(.send(_, let earlier)) = merged[index] {
                merged[index] = .request(.send(peer, earlier.merged(with: message)))
            } else {
                places[place] = merged.count
                merged.append(effect)
            }
        }
        return merged
    }
}

extension Message {
    fileprivate var mergeableSentAt: Instant? {
        switch self {
        case .probe(let request), .claim(let request): request.sentAt
        case .claimAnswers(let answers): answers.sentAt
        case .release: Instant(nanoseconds: 0)
        default: nil
        }
    }

    fileprivate func merged(with other: Message) -> Message {
        switch (self, other) {
        case (.probe(var a), .probe(let b)):
            a.items += b.items
            return .probe(a)
        case (.claim(var a), .claim(let b)):
            a.items += b.items
            return .claim(a)
        case (.claimAnswers(var a), .claimAnswers(let b)):
            a.items += b.items
            return .claimAnswers(a)
        case (.release(let a), .release(let b)): return .release(a + b)
        default: return self
        }
    }
}
