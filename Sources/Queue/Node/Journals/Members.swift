internal import Cluster
internal import Primitives

/// What this node knows of the cluster's members as a whole (`protocol.md`, 'Members').
struct Members: Sendable {
    /// Whether more than half of them are alive, counting this node.
    private(set) var hasMajority = true
    private(set) var zones = Zones()
    /// The disks whose copies `baton node remove` is moving away.
    private(set) var leaving: Set<ReplicaID> = []
    private var forgottenNames: Set<String> = []

    mutating func count(_ others: [ReplicaID], alive: Set<ReplicaID>) {
        let live = others.count { member in alive.contains { $0.node == member.node } }
        hasMajority = 2 * (live + 1) > others.count + 1
    }

    mutating func read(_ records: borrowing ClusterRecords, about disks: [ReplicaID], at now: WallTime) {
        leaving = Set(
            disks.filter { records.value(Node.removalKey($0.node), at: now) == Array($0.disk.description.utf8) })
        forgottenNames = Set(
            records.records(prefix: Node.RecordKey.forgotten, at: now).compactMap {
                $0.key.removing(prefix: Node.RecordKey.forgotten)?.split(atLast: "/")?.before
            })
    }

    mutating func place(in zones: Zones) { self.zones = zones }

    /// How many replicas a new journal gets. A forgotten node's place stays empty, as it did while that node was down.
    func replicaCount(wanted: Int, among names: Set<String>) -> Int {
        names.union(forgottenNames).count >= wanted ? min(wanted, max(names.count, wanted / 2 + 1)) : wanted
    }
}
