internal import Cluster
internal import Primitives

/// The time of the next digest of cluster records, and the writes that wait for a majority.
struct RecordsExchange: Sendable {
    private struct PendingWrite: Sendable {
        let ticket: Ticket
        let version: RecordVersion
        /// After a disaster, a majority of the live nodes confirms the write.
        let ignoresDeadNodes: Bool
    }

    private var nextDigestAt: Instant
    private var writesAwaitingMajority: [PendingWrite] = []

    init(at now: Instant) { nextDigestAt = now }

    var hasWaitingWrites: Bool { !writesAwaitingMajority.isEmpty }

    /// Returns false if no digest is due.
    mutating func beginRound(every interval: Duration, at now: Instant) -> Bool {
        guard now >= nextDigestAt else { return false }
        nextDigestAt = now + interval
        return true
    }

    mutating func awaitMajority(for version: RecordVersion, _ ticket: Ticket, ignoringDeadNodes: Bool) {
        writesAwaitingMajority.append(
            PendingWrite(ticket: ticket, version: version, ignoresDeadNodes: ignoringDeadNodes))
    }

    /// Responds to the writes that a majority has stored.
    mutating func confirmWrites(
        _ records: ClusterRecords, known: Set<ReplicaID>, alive: Set<ReplicaID>, members: Set<String>,
        _ turn: inout Turn
    ) {
        writesAwaitingMajority.removeAll { write in
            let voters = write.ignoresDeadNodes ? known.intersection(alive) : known
            guard records.isStored(write.version, byMajorityOf: voters, and: write.ignoresDeadNodes ? [] : members)
            else { return false }
            turn.emit(.writeAnswer(write.ticket, refused: nil))
            return true
        }
    }

    func sendDigests(_ cluster: ClusterNode, _ records: ClusterRecords, _ turn: inout Turn) {
        for peer in cluster.knownDisks.sorted() {
            turn.send(.recordsDigest(records.digest(for: peer)), to: peer)
        }
    }

    mutating func digestReceived(
        _ digest: RecordsDigest, from peer: ReplicaID, _ cluster: ClusterNode, _ records: inout ClusterRecords,
        _ peers: SeenPeers, _ members: Members, _ turn: inout Turn
    ) {
        records.recordAcknowledgement(by: peer, digest)
        if let delta = records.delta(for: digest) { turn.send(.recordsDelta(delta), to: peer) }
        confirmWrites(cluster, records, peers, members, &turn)
    }

    func store(_ records: inout ClusterRecords, _ turn: inout Turn) {
        guard let writing = records.takeNextFileWrite() else { return }
        turn.emit(.cluster(.disk(.storeRecords(writing.bytes, at: writing.offset, version: writing.mark.number))))
    }

    mutating func recordsStored(
        _ version: UInt64, _ cluster: ClusterNode, _ records: inout ClusterRecords, _ peers: SeenPeers,
        _ members: Members, _ turn: inout Turn
    ) {
        records.markStored(through: DiskWriteSequence(version))
        store(&records, &turn)
        for peer in cluster.knownDisks.sorted() {
            turn.send(.recordsDigest(records.digest(for: peer)), to: peer)
            if let delta = records.delta(forPeer: peer) {
                turn.send(.recordsDelta(delta), to: peer)
            }
        }
        confirmWrites(cluster, records, peers, members, &turn)
    }

    private mutating func confirmWrites(
        _ cluster: ClusterNode, _ records: ClusterRecords, _ peers: SeenPeers, _ members: Members, _ turn: inout Turn
    ) {
        guard hasWaitingWrites else { return }
        confirmWrites(records, known: cluster.knownDisks, alive: peers.alive, members: members.names, &turn)
    }
}
