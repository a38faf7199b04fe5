internal import Cluster
internal import Primitives

/// Frames are the only record of events until the collector has stored the events. Until then, the owner neither drops those frames
/// with a checkpoint nor retires their journal (`events.md`, 'Collection').
extension JournalTable {

    func journalsToCollect(_ cluster: ClusterNode, _ records: ClusterRecords, _ turn: Turn) -> [(
        id: JournalID, epoch: UInt64, range: Range<UInt64>
    )] {
        var found: [(id: JournalID, epoch: UInt64, range: Range<UInt64>)] = []
        for id in all where cluster.isActiveOwner(id) && awaitsCollection(id, records, turn) && !isBeingScanned(id) {
            guard let start = self[id]?.events.collectedOffset, let applied = self[id]?.appliedOffset else { continue }
            found.append((id, epoch(of: id), start..<max(start, min(applied, cluster.storedEnd(of: id)))))
        }
        return found
    }

    private func awaitsCollection(_ id: JournalID, _ records: ClusterRecords, _ turn: Turn) -> Bool {
        (needsCollection(id) || records.has(kind: Node.webhookKind)) && !turn.isMutationEnabled(.eventsUncollected)
    }

    mutating func recordFinished(
        _ message: MessageID, size: UInt64, in id: JournalID, _ records: ClusterRecords, _ turn: Turn
    ) {
        guard awaitsCollection(id, records, turn) else { return }
        let end = end(of: id)
        self[id]?.events.recordFinished(message, size: size, at: end)
    }

    func isCollected(_ id: JournalID, _ records: ClusterRecords, _ turn: Turn) -> Bool {
        !awaitsCollection(id, records, turn) || self[id]?.events.collectedOffset ?? 0 >= end(of: id)
    }

    /// The finished messages that a checkpoint has to retain; nil if it must wait for the collector.
    mutating func uncollectedMessages(
        in id: JournalID, _ records: ClusterRecords, _ configuration: NodeConfiguration, _ turn: Turn
    ) -> [(id: MessageID, size: UInt64)]? {
        guard awaitsCollection(id, records, turn) else { return [] }
        let end = end(of: id)
        let room = configuration.compaction.maximumCheckpointMessages - retainedCount(in: id)
        return self[id]?.events.prepareCheckpoint(at: end, room: room)
    }
}
