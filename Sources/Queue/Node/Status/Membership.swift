/// The nodes that this node knows, by name. Each is represented by its current disk; copies on former disks count as lost.
package struct Membership: Sendable {
    package struct Member: Sendable {
        package var status: NodeStatus.PeerStatus
        package var name: String { status.replica.node }

        package func gossipText(_ key: String) -> String? {
            status.gossipValues[key].map { String(decoding: $0, as: UTF8.self) }
        }
    }

    /// The other nodes, except those that were forgotten.
    package private(set) var others: [Member] = []
    /// The nodes that `baton node forget` removed.
    package private(set) var forgotten: Set<String> = []

    package init(_ status: NodeStatus, me: String) { self.init(peers: status.peers, me: me) }

    package init(peers: [NodeStatus.PeerStatus], me: String) {
        var byName: [String: NodeStatus.PeerStatus] = [:]
        for peer in peers where peer.replica.node != me && !peer.isForgotten {
            if let known = byName[peer.replica.node], !Membership.supersedes(peer, known) { continue }
            byName[peer.replica.node] = peer
        }
        forgotten = Set(peers.filter(\.isForgotten).map(\.replica.node)).subtracting(byName.keys)
        others = byName.values.map { Member(status: $0) }.sorted { $0.name < $1.name }
    }

    /// Whether `a` rather than `b` is a node's current disk: the live disk wins, or else the one that was heard from last.
    private static func supersedes(_ a: NodeStatus.PeerStatus, _ b: NodeStatus.PeerStatus) -> Bool {
        if a.isAlive != b.isAlive { return a.isAlive }
        if a.isConnected != b.isConnected { return a.isConnected }
        let far = Duration.seconds(Int64(Int32.max))
        return (a.silentFor ?? far) < (b.silentFor ?? far)
    }
}
