internal import Cluster
internal import Journal
internal import Primitives

/// `note` frames, which stay in their journal until they are collected (`queue.md`, 'Note frames').
extension JournalTable {
    mutating func append(_ note: NoteRecord, to id: JournalID, _ ticket: Ticket, _ turn: inout Turn) {
        let start = end(of: id)
        let end = append(.note(note), to: id, then: .note(ticket))
        fold(note, in: start..<end, of: id)
        if !turn.isMutationEnabled(.notesUnlisted) {
            self[id]?.events.recordFinished(note.id, size: end - start, at: end)
        }
        if note.topic == .response { turn.emit(.responseNoted(id, offset: start, note)) }
    }

    mutating func fold(_ note: NoteRecord, in frame: Range<UInt64>, of id: JournalID) {
        self[id]?.events.recordNote(on: note.topic, endingAt: frame.upperBound)
        // A note may contain an address, so even a journal without mail needs checkpoints, and one for each erasure.
        self[id]?.usage.countFinished(bytes: UInt64(frame.count))
    }

    func eventNoteEnds(_ cluster: ClusterNode, _ now: Now) -> [JournalID: UInt64] {
        var ends: [JournalID: UInt64] = [:]
        for id in all where needsCollection(id) {
            guard let held = self[id], held.isSealed || isReportedHere(id, at: now, cluster) else { continue }
            ends[id] = held.events.eventNotesEnd
        }
        return ends
    }
}

extension NodeEffect {
    /// Nil unless the frame is a `response` note.
    @inline(__always)
    init?(reporting frame: ScannedFrame, of id: JournalID) {
        guard case .note(let note) = frame.record, note.topic == .response else { return nil }
        self = .responseNoted(id, offset: frame.offset, note)
    }
}
