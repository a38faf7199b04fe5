package import Primitives

/// Chooses the replicas of a new journal (`protocol.md`, 'Opening').
package enum ReplicaPlacement {
    /// Returns exactly `count` replicas, this node first; nil if too few nodes are known. It prefers live nodes, then
    /// less used zones, then less loaded nodes. An absent node is chosen if only that spreads the copies over the zones.
    ///
    /// - Parameter known: Every (node, disk id) that this node has met. Of a node's two disks, the live one is chosen.
    /// - Parameter mayReturn: Whether an absent node is still expected.
    package static func replicas(
        count: Int, me: ReplicaID, known: [ReplicaID], isAlive: (ReplicaID) -> Bool,
        mayReturn: (ReplicaID) -> Bool = { _ in true }, load: (ReplicaID) -> UInt64 = { _ in 0 }, zones: Zones = Zones()
    ) -> [ReplicaID]? {
        let lively = choose(count, me, among: known) { node, chosen in
            (isAlive(node) ? 0 : mayReturn(node) ? 1 : 2, zones.count(in: chosen, beside: node), load(node))
        }
        guard let lively, zones.canSpread(count), !zones.survivesZoneLoss(lively) else { return lively }
        let spread = choose(count, me, among: known.filter { zones.isKnown($0) && mayReturn($0) }) { node, chosen in
            (zones.count(in: chosen, beside: node), isAlive(node) ? 0 : 1, load(node))
        }
        guard let spread, zones.survivesZoneLoss(spread), spread.count(where: isAlive) > count / 2 else {
            return lively
        }
        return spread
    }

    private static func choose(
        _ count: Int, _ me: ReplicaID, among known: [ReplicaID], cost: (ReplicaID, [ReplicaID]) -> (Int, Int, UInt64)
    ) -> [ReplicaID]? {
        var chosen = [me]
        var rest = known.filter { $0.node != me.node }.sorted()
        while chosen.count < count {
            guard let best = rest.min(by: { cost($0, chosen) < cost($1, chosen) }) else { return nil }
            chosen.append(best)
            rest.removeAll { $0.node == best.node }
        }
        return chosen
    }

    /// Chooses the node that replaces a replica. It prefers the node that lost the disk, then the zone with the fewest
    /// copies, then the least loaded node.
    ///
    /// - Parameter candidates: Live nodes without a copy.
    package static func replacement(
        for lost: ReplicaID?, beside rest: [ReplicaID], among candidates: [ReplicaID], load: (ReplicaID) -> UInt64,
        zones: Zones
    ) -> ReplicaID? {
        func cost(_ node: ReplicaID) -> (Int, Int, UInt64) {
            (node.node == lost?.node ? 0 : 1, zones.count(in: rest, beside: node), load(node))
        }
        return candidates.sorted().min { cost($0) < cost($1) }
    }
}
