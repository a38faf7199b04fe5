internal import Primitives

/// The owner's view of how far the collector has copied the events in a journal's frames to the event log.
struct EventCollection: Sendable {
    /// Whether any message in the journal asks for its events to be recorded, even without a webhook.
    private(set) var hasMailWithEvents = false
    private(set) var collected: UInt64 = 0
    /// The journal's end when the next checkpoint became due. That checkpoint waits until `collected` reaches this offset.
    private var barrier: UInt64?
    /// The messages that finished after the offset `collected`, each with the journal's end at that moment.
    private var finished = Deque<(end: UInt64, id: MessageID, size: UInt64)>()

    mutating func recordMailWithEvents() { hasMailWithEvents = true }
    mutating func resetBarrier() { barrier = nil }
    mutating func recordFinished(_ id: MessageID, size: UInt64, at end: UInt64) { finished.append((end, id, size)) }

    /// Returns false if the collector has made no progress.
    mutating func advance(to end: UInt64) -> Bool {
        guard end > collected else { return false }
        collected = end
        while let first = finished.first, first.end <= end { _ = finished.popFirst() }
        return true
    }

    /// The finished messages that a checkpoint with `room` for them has to retain; nil if it must wait for the collector.
    mutating func prepareCheckpoint(at end: UInt64, room: Int) -> [(id: MessageID, size: UInt64)]? {
        // Wait for a fixed offset, because the collector never catches up with the moving end of a busy journal.
        let awaited = barrier ?? end
        let isReady = collected >= awaited && finished.count <= room
        barrier = isReady ? nil : awaited
        return isReady ? (0..<finished.count).map { (finished[$0].id, finished[$0].size) } : nil
    }
}
