internal import Node
internal import Primitives

/// Whether the cluster survives the loss of any one zone. The keys are stable.
package struct ZonesAnswer: Codable, Hashable, Sendable {
    /// The nodes of each zone.
    package var nodes: [String: [String]]
    package var mayFail: Bool
    /// Why no zone may fail.
    package var reason: String?
    /// Whether that follows from the settings, so that waiting does not help.
    package var isByDesign: Bool

    init?(_ status: StatusAnswer) {
        nodes = Dictionary(grouping: status.nodes, by: \.zone).mapValues { $0.map(\.name) }
        let unplaced = nodes.removeValue(forKey: "")?.filter { name in
            status.nodes.contains { $0.name == name && $0.alive }
        }
        guard nodes.count > 1 else { return nil }
        let (zones, copies) = (nodes.sorted { $0.key < $1.key }, status.copies)
        if let unplaced, !unplaced.isEmpty {
            reason = "node.zone is not set on \(unplaced.joinedAsList())"
        } else if let (zone, names) = zones.first(where: { 2 * $0.value.count >= copies.nodes }) {
            reason = "\(zone) has \(names.count) of the \(copies.nodes) nodes, so the others are no majority"
        } else if zones.reduce(0, { $0 + min($1.value.count, copies.wanted - copies.quorum) }) < copies.wanted {
            reason = "\(copies.wanted) copies (cluster.replicas) cannot be spread over these zones"
        }
        isByDesign = reason != nil
        for (zone, names) in zones where reason == nil {
            let outlook = NodeLossForecast(status, without: Set(names + status.drainedNodes + status.silentLiveNodes))
            reason = outlook.disruptionReasons.first.map { "without \(zone), \($0)" }
        }
        if reason == nil, copies.mayFail == 0 { reason = copies.limitedBy ?? "some copies are not up to date" }
        mayFail = reason == nil
    }

    package var summary: String { reason.map { "no zone may fail: \($0)" } ?? "1 of \(nodes.count) zones may fail" }
}
