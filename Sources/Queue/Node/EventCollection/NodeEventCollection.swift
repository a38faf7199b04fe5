internal import Cluster
internal import Journal
package import Primitives

extension Node {
    package static let webhookKind = "webhook"

    /// The journals to collect events from, each with its uncollected byte range that is committed and on this node's disk.
    package mutating func journalsToCollect() -> [(id: JournalID, epoch: UInt64, range: Range<UInt64>)] {
        journals.journalsToCollect(cluster, records, turn)
    }

    /// Where the `events` notes of each journal end, except in the journals that a live peer is still filling.
    package mutating func eventNoteEnds(at now: Now) -> [JournalID: UInt64] { journals.eventNoteEnds(cluster, now) }

    mutating func append(_ note: NoteRecord, _ ticket: Ticket, minimumReplicas: Int) {
        guard readinessRefusal(at: now) == nil, let id = journals.current,
            cluster.journals[id]?.replicas.count ?? 0 >= minimumReplicas,
            note.payload.count <= NoteRecord.maximumPayloadSize
        else { return turn.emit(.writeAnswer(ticket, refused: "No journal can take the note")) }
        journals.append(note, to: id, ticket, &turn)
        rollIfFull()
    }

    mutating func eventsCollected(in id: JournalID, upTo end: UInt64) {
        if journals[id]?.events.advance(to: end) == true { retireIfFinished(id) }
    }
}
