package import Configuration
package import Node
package import Primitives

extension Configuration {
    /// The settings of the node's state machine. The replica's disk id comes from the data directory.
    ///
    /// - Parameter incarnation: This process's incarnation. A reload ignores the value.
    package func nodeConfiguration(replica: ReplicaID, incarnation: UInt64 = 1, seed: UInt64) -> NodeConfiguration {
        var result = NodeConfiguration(
            cluster: cluster.name, replica: replica, hostname: smtp.hostname, upstreams: upstreams, routes: routes,
            seed: seed)
        result.incarnation = incarnation
        result.replicas = cluster.replicas
        result.listedNodes = cluster.nodeCount
        result.lease = cluster.lease
        result.isFastFailover = cluster.fastFailover
        result.healAfter = cluster.healAfter
        result.healRate = cluster.healRate
        result.zone = node.zone ?? ""
        result.retry = delivery.retry
        result.lifetime = delivery.lifetime
        result.nullSenderLifetime = delivery.nullSenderLifetime
        result.delayWarning = delivery.delayWarning
        result.uncertain = delivery.uncertain
        result.bounces = delivery.bounces
        result.softBounce = delivery.softBounce
        result.replyRules = delivery.replyRules
        result.routing = routing
        result.keep = feedback.keep
        result.suppressions = suppressions
        result.senderReputation = senderReputation
        result.recipients = recipients
        result.domainKeys = domainKeys
        if let minimumFree = node.minimumFree {
            result.minimumFree = minimumFree
            // A configured minimum of free space is not scaled to the size of the disk.
            result.minimumFreeShare = 0
        }
        return result
    }
}
