package import Primitives

/// A local copy that is being replaced by a tombstone.
struct PendingJournalDeletion: Sendable {
    var tombstone: Tombstone
    /// The burial is complete when the disk has synced up to this mark.
    var mark: DiskWriteSequence
    /// The peers that get a `Buried` reply when the burial is complete.
    var peersAwaitingReply: Set<ReplicaID> = []
}

/// Deletion of retired journals (`protocol.md`, 'Retire'). To *bury* a copy is to replace it with a tombstone.
///
/// A copy is deleted only after its tombstone is synced. A tombstone is deleted only when every disk that ever held a
/// copy has buried it. Delivered mail can therefore never return to the queue.
extension ClusterNode {
    package func isJournalDeleted(_ journal: JournalID) -> Bool {
        !settings.has(.retiredForgotten) && (tombstones[journal] != nil || recentlyDeletedJournals.contains(journal))
    }

    /// Whether the copy's tombstone is being synced.
    package func isBurying(_ journal: JournalID) -> Bool { pendingDeletions[journal] != nil }

    /// Buries a single-replica journal in which start-up found no frame, and which therefore never accepted a message.
    ///
    /// This would be unsafe with several replicas, because the others may hold frames that this disk has lost.
    package mutating func deleteEmptyJournal(_ journal: JournalID, at now: Instant) -> [ClusterEffect] {
        var turn = ClusterEventContext(now: now, settings: settings)
        precondition(journals[journal]?.copy.isEmpty == true)
        replaceWithTombstone(journal, disks: [], for: nil, &turn)
        return turn.effects
    }

    /// Buries the journal if this node owns it and its `retire` frame is committed, or if the others have buried it long ago.
    mutating func deleteJournalIfRetired(_ journal: JournalID, _ turn: inout ClusterEventContext) {
        guard journals[journal]?.isRetired == true || journals[journal]?.isDeletedByPeers == true else { return }
        replaceWithTombstone(journal, disks: [], for: nil, &turn)
    }

    /// Whether a non-voting copy has missed its journal's burial, because another disk had taken this one's place. A copy whose
    /// replicas have mostly been lost may be the last of its mail, so it stays.
    func isLeftOverFromRetiredJournal(_ journal: JournalID, at now: Instant) -> Bool {
        // The wait lets a peer that still has a tombstone ask for the burial.
        guard let replica = journals[journal], replica.isOutsideReplicaSet, replica.isLongOwnerless(at: now),
            isUnknownToPeers(journal)
        else { return false }
        return replica.replicas.count { currentDisksByNode[$0.node] == $0 } > replica.replicas.count / 2
    }

    mutating func handleBuryRequest(
        _ journal: JournalID, _ disks: [ReplicaID], by sender: ReplicaID, _ turn: inout ClusterEventContext
    ) {
        if pendingDeletions[journal] != nil {
            pendingDeletions[journal]?.peersAwaitingReply.insert(sender)
        } else if journals[journal] != nil {
            replaceWithTombstone(journal, disks: disks, for: sender, &turn)
        } else {
            // This disk has already buried the journal, or never had a copy. Remember the id, so that a delayed message
            // cannot create a copy.
            if tombstones[journal] == nil { recentlyDeletedJournals.insert(journal) }
            turn.send(.buried(journal), to: sender)
            acknowledgeTombstone(journal, by: sender, &turn)
        }
    }

    /// Handles `Buried`. The sender has or had a tombstone, which proves that all messages of the journal are finished.
    mutating func handleBuried(_ journal: JournalID, from sender: ReplicaID, _ turn: inout ClusterEventContext) {
        if tombstones[journal] != nil { return acknowledgeTombstone(journal, by: sender, &turn) }
        guard journals[journal].map({ $0.replicas.contains(sender) || $0.isOutsideReplicaSet }) ?? false else { return }
        replaceWithTombstone(journal, disks: [], for: nil, &turn)
    }

    private mutating func replaceWithTombstone(
        _ journal: JournalID, disks: [ReplicaID], for asker: ReplicaID?, _ turn: inout ClusterEventContext
    ) {
        guard var replica = journals[journal].take() else { return }
        replica.stepDown(.buried, &turn)
        // List every other node, because one may have received a copy without ever becoming a replica.
        let everyone = replica.copy.pastAndPresentReplicas.union(replica.replicas).union(disks).union(otherNodes)
        let tombstone = Tombstone(journal: journal, disks: everyone, me: me)
        let mark = replica.writeTombstone(tombstone, &turn)
        pendingDeletions[journal] = PendingJournalDeletion(
            tombstone: tombstone, mark: mark, peersAwaitingReply: asker.map { [$0] } ?? [])
        lateOutcomes.drop(journal)
    }

    mutating func handleTombstoneStored(
        _ journal: JournalID, through mark: DiskWriteSequence, _ turn: inout ClusterEventContext
    ) {
        guard let burial = pendingDeletions[journal], mark >= burial.mark else { return }
        pendingDeletions[journal] = nil
        turn.effects.append(.retired(journal))
        for asker in burial.peersAwaitingReply.sorted() { turn.send(.buried(journal), to: asker) }
        tombstones[journal] = burial.tombstone
        dropTombstoneIfAcknowledged(journal, &turn)
        sendBuryRequests(about: journal, &turn)
    }

    mutating func acknowledgeTombstone(_ journal: JournalID, by disk: ReplicaID, _ turn: inout ClusterEventContext) {
        tombstones[journal]?.recordAcknowledgement(by: disk)
        dropTombstoneIfAcknowledged(journal, &turn)
    }

    private mutating func dropTombstoneIfAcknowledged(_ journal: JournalID, _ turn: inout ClusterEventContext) {
        guard tombstones[journal]?.isAcknowledgedByAll == true else { return }
        tombstones[journal] = nil
        recentlyDeletedJournals.insert(journal)
        turn.addRequest(disk: .forgetTombstone(journal))
    }

    mutating func resendBuryRequests(_ turn: inout ClusterEventContext) {
        for (journal, tombstone) in tombstones.sorted(by: { $0.key < $1.key }) {
            guard tombstone.deletionRequestedAt.map({ turn.now - $0 >= settings.lease }) ?? true else { continue }
            sendBuryRequests(about: journal, &turn)
        }
    }

    private mutating func sendBuryRequests(about journal: JournalID, _ turn: inout ClusterEventContext) {
        guard let tombstone = tombstones[journal] else { return }
        tombstones[journal]?.deletionRequestedAt = turn.now
        for disk in tombstone.unacknowledgedDisks.sorted() {
            turn.send(.bury(journal, tombstone.disks.sorted()), to: disk)
        }
    }
}
