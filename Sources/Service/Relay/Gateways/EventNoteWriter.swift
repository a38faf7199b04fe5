internal import EventLoop
internal import Journal
internal import Primitives
internal import Synchronization

/// Writes events as `note` frames, and remembers the notes that it gave up on (`events.md`, 'Reports, opens and clicks').
// Sendable: `host` is used only on the loop.
final class EventNoteWriter: @unchecked Sendable {
    private static let maximumAbandonedNotes = 1000

    private weak var host: NodeHost?
    private let loop: Loop
    private let abandonedNotes = Mutex(Deque<MessageID>())

    init(_ host: NodeHost) {
        self.host = host
        loop = host.loop
    }

    /// Returns false if the caller must store the events itself.
    func commit(_ batch: [UInt8]) async -> Bool {
        await loop.perform {
            guard let host = self.host, host.readinessRefusal() == nil else { return false }
            let note = NoteRecord(id: host.allotMessageID(), topic: .events, payload: batch)
            if await host.commit(note) { return true }
            self.abandonedNotes.withLock { notes in
                if notes.count == EventNoteWriter.maximumAbandonedNotes { _ = notes.popFirst() }
                notes.append(note.id)
            }
            return false
        }
    }

    /// The latest notes whose commit was late. The collector skips them, or a slow disk would duplicate their events.
    var abandoned: Set<MessageID> {
        abandonedNotes.withLock { notes in Set((0..<notes.count).map { notes[$0] }) }
    }
}
