package import Primitives

/// Spreads a journal's copies, so that every majority of them spans two zones (`protocol.md`, 'Zones').
package struct Zones: Sendable {
    private let zoneNamesByNode: [ReplicaID: String]

    /// An empty name means that the node's zone is not known.
    package init(_ names: [ReplicaID: String] = [:]) { self.zoneNamesByNode = names.filter { !$0.value.isEmpty } }

    /// Whether any placement of so many copies survives the loss of a zone.
    package func canSpread(_ copies: Int) -> Bool { copies >= 3 && Set(zoneNamesByNode.values).count >= 3 }

    package func isKnown(_ node: ReplicaID) -> Bool { zoneNamesByNode[node] != nil }

    /// How many of `set` are in this node's zone.
    package func count(in set: [ReplicaID], beside node: ReplicaID) -> Int {
        zoneNamesByNode[node].map { zone in set.count { zoneNamesByNode[$0] == zone } } ?? 0
    }

    /// Whether the set keeps a majority after the loss of any zone.
    package func survivesZoneLoss(_ set: [ReplicaID]) -> Bool { 2 * mostInOneZone(set) < set.count }

    /// Whether this node should replace a member of the most crowded zone.
    package func isSpreadImproved(_ set: [ReplicaID], by node: ReplicaID) -> Bool {
        canSpread(set.count) && !survivesZoneLoss(set) && isKnown(node)
            && count(in: set, beside: node) + 1 < mostInOneZone(set)
    }

    private func mostInOneZone(_ set: [ReplicaID]) -> Int { set.map { count(in: set, beside: $0) }.max() ?? 0 }
}
