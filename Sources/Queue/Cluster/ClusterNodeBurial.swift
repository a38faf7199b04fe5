package import Primitives

/// A local copy that is being replaced by a tombstone.
struct Burial: Sendable {
    var tombstone: Tombstone
    /// The burial is complete when the disk has synced up to this mark.
    var mark: DiskMark
    /// The peers that get a `Buried` reply when the burial is complete.
    var peersAwaitingReply: Set<ReplicaID> = []
}

/// Deletion of retired journals (`protocol.md`, 'Retire'). To *bury* a copy is to replace it with a tombstone.
///
/// A copy is deleted only after its tombstone is synced. A tombstone is deleted only when every disk that ever held a
/// copy has buried it. Delivered mail can therefore never return to the queue.
extension ClusterNode {
    package func isBuried(_ journal: JournalID) -> Bool {
        !settings.has(.retiredForgotten) && (tombstones[journal] != nil || recentlyBuried.contains(journal))
    }

    /// Buries a single-replica journal in which start-up found no frame, and which therefore never accepted a message.
    ///
    /// This would be unsafe with several replicas, because the others may hold frames that this disk has lost.
    package mutating func abandon(_ journal: JournalID, at now: Instant) -> [ClusterEffect] {
        var turn = ClusterTurn(now: now, settings: settings)
        precondition(journals[journal]?.copy.isEmpty == true)
        bury(journal, disks: [], for: nil, &turn)
        return turn.effects
    }

    /// Buries the journal if this node owns it and its `retire` frame is committed, or if the others have buried it long ago.
    mutating func buryIfRetired(_ journal: JournalID, _ turn: inout ClusterTurn) {
        guard journals[journal]?.isRetired == true || journals[journal]?.isObsolete == true else { return }
        bury(journal, disks: [], for: nil, &turn)
    }

    mutating func handleBuryRequest(
        _ journal: JournalID, _ disks: [ReplicaID], by sender: ReplicaID, _ turn: inout ClusterTurn
    ) {
        if burials[journal] != nil {
            burials[journal]?.peersAwaitingReply.insert(sender)
        } else if journals[journal] != nil {
            bury(journal, disks: disks, for: sender, &turn)
        } else {
            // This disk has already buried the journal, or never had a copy. Remember the id, so that a delayed message
            // cannot create a copy.
            if tombstones[journal] == nil { recentlyBuried.insert(journal) }
            turn.send(.buried(journal), to: sender)
            tombstoneAnswered(journal, by: sender, &turn)
        }
    }

    /// Handles `Buried`. The sender has or had a tombstone, which proves that all messages of the journal are finished.
    mutating func handleBuried(_ journal: JournalID, from sender: ReplicaID, _ turn: inout ClusterTurn) {
        if tombstones[journal] != nil { return tombstoneAnswered(journal, by: sender, &turn) }
        guard journals[journal].map({ $0.replicas.contains(sender) || $0.isOutsideReplicaSet }) ?? false else { return }
        bury(journal, disks: [], for: nil, &turn)
    }

    private mutating func bury(
        _ journal: JournalID, disks: [ReplicaID], for asker: ReplicaID?, _ turn: inout ClusterTurn
    ) {
        guard var replica = journals[journal].take() else { return }
        replica.stepDown(.buried, &turn)
        // List every other node, because one may have received a copy without ever becoming a replica.
        let everyone = replica.copy.everyReplica.union(replica.replicas).union(disks).union(otherNodes)
        let tombstone = Tombstone(journal: journal, disks: everyone, me: me)
        let mark = replica.writeTombstone(tombstone, &turn)
        burials[journal] = Burial(tombstone: tombstone, mark: mark, peersAwaitingReply: asker.map { [$0] } ?? [])
        lateOutcomes.drop(journal)
    }

    mutating func burialStored(_ journal: JournalID, through mark: DiskMark, _ turn: inout ClusterTurn) {
        guard let burial = burials[journal], mark >= burial.mark else { return }
        burials[journal] = nil
        turn.effects.append(.retired(journal))
        for asker in burial.peersAwaitingReply.sorted() { turn.send(.buried(journal), to: asker) }
        tombstones[journal] = burial.tombstone
        forgetIfSettled(journal, &turn)
        sendBuryRequests(about: journal, &turn)
    }

    mutating func tombstoneAnswered(_ journal: JournalID, by disk: ReplicaID, _ turn: inout ClusterTurn) {
        tombstones[journal]?.recordAcknowledgement(by: disk)
        forgetIfSettled(journal, &turn)
    }

    private mutating func forgetIfSettled(_ journal: JournalID, _ turn: inout ClusterTurn) {
        guard tombstones[journal]?.isSettled == true else { return }
        tombstones[journal] = nil
        recentlyBuried.insert(journal)
        turn.addRequest(disk: .forgetTombstone(journal))
    }

    mutating func resendBuryRequests(_ turn: inout ClusterTurn) {
        for (journal, tombstone) in tombstones.sorted(by: { $0.key < $1.key }) {
            guard tombstone.askedAt.map({ turn.now - $0 >= settings.lease }) ?? true else { continue }
            sendBuryRequests(about: journal, &turn)
        }
    }

    private mutating func sendBuryRequests(about journal: JournalID, _ turn: inout ClusterTurn) {
        guard let tombstone = tombstones[journal] else { return }
        tombstones[journal]?.askedAt = turn.now
        for disk in tombstone.unacknowledgedDisks.sorted() {
            turn.send(.bury(journal, tombstone.disks.sorted()), to: disk)
        }
    }
}
