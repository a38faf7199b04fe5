internal import Cluster
internal import Journal
package import Primitives

/// The owner's view of how far the collector has copied the events in a journal's frames to the event log.
struct EventCollection: Sendable {
    /// Whether any message in the journal asks for its events to be recorded, even without a webhook.
    var hasMarkedMail = false
    var collected: UInt64 = 0
    /// The journal's end when the next checkpoint became due. That checkpoint waits until `collected` reaches this offset.
    var barrier: UInt64?
    /// The messages that finished after the offset `collected`, each with the journal's end at that moment.
    var finished = Deque<(end: UInt64, id: MessageID, size: UInt64)>()
}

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

    mutating func eventsCollected(in id: JournalID, upTo end: UInt64, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let known = journals[id]?.events.collected, end > known else { return }
        journals[id]?.events.collected = end
        while let first = journals[id]?.events.finished.first, first.end <= end {
            _ = journals[id]?.events.finished.popFirst()
        }
        retireIfFinished(id, now, &effects)
    }

    mutating func awaitsCollection(_ id: JournalID) -> Bool {
        (journals.hasMarkedMail(id) || shared.records.has(kind: Node.webhookKind)) && !has(.eventsUncollected)
    }

    mutating func noteFinished(_ message: MessageID, size: UInt64, in id: JournalID) {
        guard awaitsCollection(id) else { return }
        let end = journals.end(of: id)
        journals[id]?.events.finished.append((end, message, size))
    }

    mutating func isCollected(_ id: JournalID) -> Bool {
        !awaitsCollection(id) || journals[id]?.events.collected ?? 0 >= journals.end(of: id)
    }

    /// The finished messages that a checkpoint has to retain; nil if it must wait for the collector.
    mutating func uncollectedMessages(in id: JournalID) -> [(id: MessageID, size: UInt64)]? {
        guard awaitsCollection(id), let events = journals[id]?.events else { return [] }
        // Wait for a fixed offset, because the collector never catches up with the moving end of a busy journal.
        let barrier = events.barrier ?? journals.end(of: id)
        let fits = journals.retainedCount(in: id) + events.finished.count <= configuration.compaction.capacity
        let isReady = events.collected >= barrier && fits
        journals[id]?.events.barrier = isReady ? nil : barrier
        return isReady ? (0..<events.finished.count).map { (events.finished[$0].id, events.finished[$0].size) } : nil
    }
}
