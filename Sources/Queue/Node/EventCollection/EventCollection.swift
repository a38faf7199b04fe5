internal import Journal
internal import Primitives

/// The owner's view of how far the collector has copied the events in a journal's frames to the event log.
struct EventCollection: Sendable {
    /// Whether the journal has a note, or a message that asks for its events to be recorded even without a webhook.
    private(set) var needsCollection = false
    private(set) var collectedOffset: UInt64 = 0
    /// The end of the last `events` note in this copy.
    private(set) var eventNotesEnd: UInt64?
    /// The journal's end when the next checkpoint became due. That checkpoint waits until `collectedOffset` reaches this offset.
    private var checkpointBarrierOffset: UInt64?
    /// The messages that finished after the offset `collectedOffset`, each with the journal's end at that moment.
    /// A note counts as a message that is finished at once.
    private var uncollectedFinishedMessages = Deque<(end: UInt64, id: MessageID, size: UInt64)>()

    mutating func recordMailWithEvents() { needsCollection = true }
    mutating func recordNote(on topic: NoteRecord.Topic, endingAt end: UInt64) {
        needsCollection = true
        if topic == .events { eventNotesEnd = end }
    }

    mutating func forgetNotes() { eventNotesEnd = nil }

    mutating func resetBarrier() { checkpointBarrierOffset = nil }
    mutating func recordFinished(_ id: MessageID, size: UInt64, at end: UInt64) {
        uncollectedFinishedMessages.append((end, id, size))
    }

    /// Returns false if the collector has made no progress.
    mutating func advance(to end: UInt64) -> Bool {
        guard end > collectedOffset else { return false }
        collectedOffset = end
        while let first = uncollectedFinishedMessages.first, first.end <= end {
            _ = uncollectedFinishedMessages.popFirst()
        }
        return true
    }

    /// The finished messages that a checkpoint with `room` for them has to retain; nil if it must wait for the collector.
    mutating func prepareCheckpoint(at end: UInt64, room: Int) -> [(id: MessageID, size: UInt64)]? {
        // Wait for a fixed offset, because the collector never catches up with the moving end of a busy journal.
        let awaited = checkpointBarrierOffset ?? end
        let isReady = collectedOffset >= awaited && uncollectedFinishedMessages.count <= room
        checkpointBarrierOffset = isReady ? nil : awaited
        return isReady
            ? (0..<uncollectedFinishedMessages.count).map {
                (uncollectedFinishedMessages[$0].id, uncollectedFinishedMessages[$0].size)
            } : nil
    }
}
