package import Primitives

/// Chooses the replicas of a new journal (`protocol.md`, 'Opening').
package enum Opening {
    /// Returns exactly `count` replicas, this node first; nil if too few nodes are known. It prefers live nodes, then
    /// unused zones, then less loaded nodes.
    ///
    /// - Parameter known: Every (node, disk id) that this node has met. Of a node's two disks, the live one is chosen.
    package static func replicas(
        count: Int, me: ReplicaID, known: [ReplicaID], isAlive: (ReplicaID) -> Bool,
        load: (ReplicaID) -> UInt64 = { _ in 0 }, zone: (ReplicaID) -> String = { _ in "" }
    ) -> [ReplicaID]? {
        var chosen = [me]
        var rest = known.filter { $0.node != me.node }.sorted()
        while chosen.count < count {
            let zones = Set(chosen.map(zone).filter { !$0.isEmpty })
            let best = rest.min { a, b in
                if isAlive(a) != isAlive(b) { return isAlive(a) }
                let isNewA = !zones.contains(zone(a))
                let isNewB = !zones.contains(zone(b))
                if isNewA != isNewB { return isNewA }
                return load(a) < load(b)
            }
            guard let best else { return nil }
            chosen.append(best)
            rest.removeAll { $0.node == best.node }
        }
        return chosen
    }

    /// Chooses the node that replaces a lost replica. It prefers the node that lost the disk, then a zone without a
    /// copy, then the least loaded node.
    ///
    /// - Parameter candidates: Live nodes without a copy.
    package static func replacement(
        for lost: ReplicaID?, beside rest: [ReplicaID], among candidates: [ReplicaID], load: (ReplicaID) -> UInt64,
        zone: (ReplicaID) -> String
    ) -> ReplicaID? {
        let zones = Set(rest.map(zone).filter { !$0.isEmpty })
        return candidates.sorted().min { a, b in
            if (a.node == lost?.node) != (b.node == lost?.node) { return a.node == lost?.node }
            if zones.contains(zone(a)) != zones.contains(zone(b)) { return zones.contains(zone(b)) }
            return load(a) < load(b)
        }
    }
}
