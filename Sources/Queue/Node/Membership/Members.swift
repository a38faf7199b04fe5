internal import Cluster
internal import Primitives

/// What this node knows of the cluster's members as a whole (`protocol.md`, 'Members').
struct Members: Sendable {
    /// The gossip key under which a node names itself and the members that it has met.
    static let gossipKey = "members"

    static func announcement(of disks: [ReplicaID]) -> [UInt8] {
        Array(Set(disks.map(\.node)).sorted().joined(separator: " ").utf8)
    }

    /// The gossip key under which a node names the other nodes with a copy of one of its journals.
    static let partnersGossipKey = "partners"

    /// The nodes that this node or a live peer has met and not forgotten. Every majority of nodes is counted among these.
    private(set) var names: Set<String> = []
    /// Whether more than half of them are alive, counting this node.
    private(set) var hasMajority = true
    private(set) var zones = Zones()
    /// The disks whose copies `baton node remove` is moving away.
    private(set) var leaving: Set<ReplicaID> = []
    private var forgottenDisks: Set<ReplicaID> = []

    var forgottenNames: Set<String> { Set(forgottenDisks.map(\.node)) }

    /// - Parameter announced: The values of `gossipKey`. They tell a new node of the members that it cannot reach.
    mutating func updateMajority(alive: Set<String>, announced: Set<[UInt8]>) {
        names = Set(
            announced.flatMap { $0.split(separator: UInt8(ascii: " ")).map { String(decoding: $0, as: UTF8.self) } })
        hasMajority = 2 * alive.intersection(names).count > names.count
    }

    /// False for a new node that has not met enough others.
    func areComplete(replicas: Int) -> Bool { names.union(forgottenNames).count >= replicas }

    mutating func loadRemovals(_ records: borrowing ClusterRecords, about disks: [ReplicaID], at now: WallTime) {
        leaving = Set(
            disks.filter { records.value(Node.removalKey($0.node), at: now) == Array($0.disk.description.utf8) })
        let forgotten = records.records(prefix: RecordKey.forgottenDiskPrefix, at: now)
        forgottenDisks = Set(forgotten.compactMap { RecordKey.disk(forgottenBy: $0.key) })
    }

    mutating func place(in zones: Zones) { self.zones = zones }

    /// How many replicas a new journal gets. A forgotten node's place stays empty, as it did while that node was down.
    func replicaCount(wanted: Int, among names: Set<String>) -> Int {
        names.union(forgottenNames).count >= wanted ? min(wanted, max(names.count, wanted / 2 + 1)) : wanted
    }

    mutating func review(_ cluster: inout ClusterNode, _ records: ClusterRecords, _ peers: SeenPeers, _ now: Now) {
        let disks = cluster.otherNodes + [cluster.settings.me]
        cluster.publishGossip(Members.gossipKey, Members.announcement(of: disks))
        let partners = cluster.journalCountsByDisk.keys.filter { $0 != cluster.settings.me }
        cluster.publishGossip(Members.partnersGossipKey, Members.announcement(of: partners))
        recountMajority(cluster, peers)
        loadRemovals(records, about: disks, at: now.wall)
        cluster.setForgottenDisks(forgottenDisks)
        place(in: cluster.zones)
    }

    mutating func recountMajority(_ cluster: ClusterNode, _ peers: SeenPeers) {
        let alive = peers.alive.filter(cluster.hasSeenRunning) + [cluster.settings.me]
        updateMajority(
            alive: Set(alive.map(\.node)),
            announced: Set(alive.compactMap { cluster.gossip.value(Members.gossipKey, of: $0) }))
    }
}
