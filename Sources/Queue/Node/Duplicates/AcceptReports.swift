internal import Primitives

/// Which reports on the last accepts of lost nodes this node owes to others, and which it still awaits.
struct AcceptReports: Sendable {
    /// Tracks the exchange of recent accepts after a peer has disconnected.
    private struct LostPeer: Sendable {
        /// New mail waits until this time for the other nodes' reports. Nil if mail need not wait, for example because only
        /// other nodes lost their connection to the peer.
        var newMailWaitDeadline: Instant?
        /// When this entry expires.
        var expiresAt: Instant
        /// The nodes that have reported the lost peer's accepts to this node, and those that this node has reported to.
        var heardFrom: Set<ReplicaID> = []
        var reportedTo: Set<ReplicaID> = []
    }

    /// The longest time that new mail waits for the other nodes' reports, which normally take one round trip.
    private static let timeout = Duration.milliseconds(500)

    private var lostPeers: [ReplicaID: LostPeer] = [:]
    /// Journals that were accepting mail before this process started. Other copies may end with accepts that this one lacks.
    private(set) var journalsAwaitingTakeover: [(id: JournalID, accepter: Int)] = []

    var hasLostPeers: Bool { !lostPeers.isEmpty }
    var nextDeadline: Instant? { hasLostPeers ? lostPeers.values.lazy.map(\.expiresAt).min() : nil }

    mutating func tick(at now: Instant) {
        if hasLostPeers { lostPeers = lostPeers.filter { now < $0.value.expiresAt } }
    }

    /// - Parameter isSudden: False after a timeout. The peer's clients then resubmitted long ago, so new mail need not wait.
    mutating func recordLoss(of peer: ReplicaID, isSudden: Bool, at now: Instant) {
        let end = now + Self.timeout
        lostPeers[peer, default: LostPeer(expiresAt: end)].expiresAt = end
        if isSudden { lostPeers[peer]?.newMailWaitDeadline = end }
    }

    mutating func recordReturn(of peer: ReplicaID) { lostPeers[peer] = nil }

    mutating func recordReport(on lost: ReplicaID, from peer: ReplicaID, at now: Instant) {
        lostPeers[lost, default: LostPeer(expiresAt: now + Self.timeout)].heardFrom.insert(peer)
    }

    /// Returns each node once that needs a report on a lost peer. That includes any node that has sent a report itself, because a
    /// node that has just started may not yet have announced by gossip that it supports this exchange.
    mutating func takePeerRecipients(ofReportOn peer: ReplicaID, among peers: [ReplicaID]) -> [ReplicaID] {
        guard let lost = lostPeers[peer] else { return [] }
        let others = lost.heardFrom.union(peers).subtracting(lost.reportedTo).subtracting([peer])
        lostPeers[peer]?.reportedTo.formUnion(others)
        return others.sorted()
    }

    func awaitsReport(from peers: [ReplicaID], at now: Instant) -> Bool {
        lostPeers.contains { peer, lost in
            guard let deadline = lost.newMailWaitDeadline, now < deadline else { return false }
            return peers.contains { $0 != peer && !lost.heardFrom.contains($0) }
        }
    }

    func awaitsTakeover(from accepter: Int) -> Bool { journalsAwaitingTakeover.contains { $0.accepter == accepter } }

    mutating func awaitTakeover(of id: JournalID, from accepter: Int) {
        journalsAwaitingTakeover.append((id, accepter))
    }
    mutating func stopAwaitingTakeover(_ id: JournalID) { journalsAwaitingTakeover.removeAll { $0.id == id } }
}
