internal import Primitives

/// The peers that gossip last reported alive, and those whose processes were proved dead.
struct SeenPeers: Sendable {
    private(set) var alive: Set<ReplicaID> = []
    private(set) var dead: Set<ReplicaID> = []

    /// Returns false if its death was known.
    mutating func recordDeath(of peer: ReplicaID) -> Bool {
        alive.remove(peer)
        return dead.insert(peer).inserted
    }

    /// Logs the changes, and returns whether there were any.
    mutating func update(live: Set<ReplicaID>, _ turn: inout Turn) -> Bool {
        guard live != alive else { return false }
        for peer in live.subtracting(alive).sorted() {
            dead.remove(peer)
            turn.log(.peerUp(peer))
        }
        for peer in alive.subtracting(live).sorted() { turn.log(.peerDown(peer, isProved: false)) }
        alive = live
        return true
    }
}
