internal import Cluster

/// The cluster version, and what prevents a newer one (`VersionGate`).
package struct VersionAnswer: Codable, Hashable, Sendable {
    /// The version that all responding nodes write.
    package var active: UInt32
    /// The highest version that any node supports.
    package var newest: UInt32
    /// The nodes that do not support `newest`, with their ranges: `c (4-4)`. Nodes that are down count until they are forgotten.
    package var keptBackBy: [String]
    /// True in a new cluster that has yet to finalize itself.
    package var automatic: Bool?

    package init(active: UInt32, newest: UInt32, keptBackBy: [String]) {
        self.active = active
        self.newest = newest
        self.keptBackBy = keptBackBy
    }

    /// The version as one node sees it.
    init(_ versions: VersionGate) {
        self.init(active: versions.activeVersion, newest: versions.readableVersions.upperBound, keptBackBy: [])
        if versions.isNewCluster, active < newest { automatic = true }
    }

    init(_ reports: [VersionAnswer], _ nodes: [StatusAnswer.NodeAnswer]) {
        let announced = nodes.map { ($0, VersionGate.parseAnnouncedRange($0.protocols)) }
        active = reports.map(\.active).min() ?? VersionGate.readableVersions.lowerBound
        newest = announced.compactMap { $1?.upperBound }.max() ?? active
        // The highest version that any node has switched to. It becomes active once every live node has switched.
        let marked = announced.compactMap { $1?.lowerBound }.max() ?? active
        keptBackBy = []
        let behind = reports.filter { [newest] in $0.active < newest }
        if !behind.isEmpty, behind.allSatisfy({ $0.automatic == true }) { automatic = true }
        for (node, range) in announced {
            let isBehind = node.alive && marked > active && range?.lowerBound ?? 0 < marked
            guard range?.upperBound ?? 0 < newest || isBehind else { continue }
            keptBackBy.append("\(node.name) (\(node.protocols.isEmpty ? "unknown" : node.protocols))")
        }
    }
}
