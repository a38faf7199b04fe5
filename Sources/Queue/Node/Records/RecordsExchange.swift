internal import Cluster
internal import Primitives

/// The time of the next digest of cluster records, and the writes that wait for a majority.
struct RecordsExchange: Sendable {
    private struct Write: Sendable {
        let ticket: Ticket
        let version: RecordVersion
        /// After a disaster, a majority of the live nodes confirms the write.
        let ignoresDeadNodes: Bool
    }

    private var next: Instant
    private var writes: [Write] = []

    init(at now: Instant) { next = now }

    var hasWaitingWrites: Bool { !writes.isEmpty }

    /// Returns false if no digest is due.
    mutating func beginRound(every interval: Duration, at now: Instant) -> Bool {
        guard now >= next else { return false }
        next = now + interval
        return true
    }

    mutating func awaitMajority(for version: RecordVersion, _ ticket: Ticket, ignoringDeadNodes: Bool) {
        writes.append(Write(ticket: ticket, version: version, ignoresDeadNodes: ignoringDeadNodes))
    }

    /// Responds to the writes that a majority has stored.
    mutating func confirmWrites(
        _ records: ClusterRecords, known: Set<ReplicaID>, alive: Set<ReplicaID>, _ turn: inout Turn
    ) {
        writes.removeAll { write in
            let voters = write.ignoresDeadNodes ? known.intersection(alive) : known
            guard records.isHeld(write.version, byMajorityOf: voters) else { return false }
            turn.emit(.recorded(write.ticket, refused: nil))
            return true
        }
    }
}
