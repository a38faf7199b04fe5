internal import Node
package import NodeServices
package import Relay

/// Assigns a job to one node: the first by name among the ready nodes that are configured for it.
///
/// While nodes start or fail, two may hold the duty for a moment, so the job itself must tolerate that.
package struct NodeDuty: Sendable {
    private let gossipKey: String
    private var isOffering = false
    private var isHeld = false

    package init(_ name: String) { gossipKey = "duty/\(name)" }

    /// Call it regularly. `isNew` is true when the node has just got the duty.
    package mutating func review(isConfigured: Bool, _ services: NodeServices, _ relay: RelayHandle) async -> (
        isHeld: Bool, isNew: Bool
    ) {
        let isAble = isConfigured ? await relay.isReady() : false
        if isAble != isOffering { await relay.publishGossip(gossipKey, isAble ? Array("yes".utf8) : []) }
        let others = isAble ? await services.otherNodes() : []
        let isFirst = !others.contains {
            $0.name < relay.startupConfiguration.node.name && $0.status.isAlive && $0.gossipText(gossipKey) == "yes"
        }
        let wasHeld = isHeld
        // Waiting for the second review gives nodes that start together the time to hear of each other.
        (isHeld, isOffering) = (isAble && isOffering && isFirst, isAble)
        return (isHeld, isHeld && !wasHeld)
    }
}
