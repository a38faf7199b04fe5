internal import Cluster
internal import Journal
package import Primitives

/// Frames are the only record of events until the collector has stored the events. Until then, the owner neither drops those frames
/// with a checkpoint nor retires their journal (`events.md`, 'Collection').
extension Node {
    package static let webhookKind = "webhook"

    /// The journals to collect events from, each with its uncollected byte range that is committed and on this node's disk.
    package mutating func journalsToCollect() -> [(id: JournalID, epoch: UInt64, range: Range<UInt64>)] {
        var found: [(id: JournalID, epoch: UInt64, range: Range<UInt64>)] = []
        for id in journals.all where isActive(id) && awaitsCollection(id) && !journals.isScanned(id) {
            guard let start = journals[id]?.events.collected, let applied = journals[id]?.applied else { continue }
            found.append((id, journals.epoch(of: id), start..<max(start, min(applied, cluster.storedEnd(of: id)))))
        }
        return found
    }

    mutating func eventsCollected(in id: JournalID, upTo end: UInt64) {
        if journals[id]?.events.advance(to: end) == true { retireIfFinished(id) }
    }

    mutating func awaitsCollection(_ id: JournalID) -> Bool {
        (journals.hasMarkedMail(id) || shared.records.has(kind: Node.webhookKind)) && !has(.eventsUncollected)
    }

    mutating func noteFinished(_ message: MessageID, size: UInt64, in id: JournalID) {
        guard awaitsCollection(id) else { return }
        let end = journals.end(of: id)
        journals[id]?.events.recordFinished(message, size: size, at: end)
    }

    mutating func isCollected(_ id: JournalID) -> Bool {
        !awaitsCollection(id) || journals[id]?.events.collected ?? 0 >= journals.end(of: id)
    }

    /// The finished messages that a checkpoint has to retain; nil if it must wait for the collector.
    mutating func uncollectedMessages(in id: JournalID) -> [(id: MessageID, size: UInt64)]? {
        guard awaitsCollection(id) else { return [] }
        let end = journals.end(of: id)
        let room = configuration.compaction.capacity - journals.retainedCount(in: id)
        return journals[id]?.events.prepareCheckpoint(at: end, room: room)
    }
}
