package import Primitives

/// Finds the time that a majority of the nodes' wall clocks agree on (`protocol.md`, 'Time').
package enum MajorityTime {
    /// Returns `own` if it is one of a majority of clocks that agree, otherwise that majority's median; nil without a majority.
    ///
    /// - Parameters:
    ///   - peers: The clocks of the connected peers, read at the same instant as `own`.
    ///   - nodes: The size of the cluster, including the nodes that are down.
    package static func choose(own: WallTime, peers: [WallTime], nodes: Int) -> WallTime? {
        let clocks = (peers + [own]).sorted()
        let needed = max(nodes, clocks.count) / 2 + 1
        let majorities = clocks.indices.dropLast(needed - 1).map { clocks[$0..<$0 + needed] }.filter { group in
            group[group.startIndex].agrees(with: group[group.endIndex - 1])
        }
        if majorities.contains(where: { $0.contains(own) }) { return own }
        return majorities.first.map { $0[$0.startIndex + needed / 2] }
    }
}
