package import Primitives

/// Exchanges observations with the other nodes, as gossip records.
extension UpstreamMonitor {
    private enum GossipKeyPrefix {
        static let reputation = "reputation/"
        static let health = "health/"
        static let failures = "failures/"
    }

    /// Sets the names of the live nodes, including this one.
    package mutating func updateNodes(alive: [String]) {
        for upstream in health.indices { health[upstream].updateNodes(alive: alive) }
    }

    /// Sets whether a peer that cannot use the upstream has asked this node to publish each successful contact with it.
    package mutating func setWatchedByPeer(_ isWatched: Bool, _ upstream: UpstreamID) {
        health[upstream].isWatchedByPeer = isWatched
    }

    /// Applies a peer's record. Records of other kinds, and of unknown upstreams, are ignored.
    package mutating func applyGossip(
        from node: String, key: String, value: [UInt8], providers: inout Providers, at now: Instant
    ) {
        if key.hasPrefix(GossipKeyPrefix.reputation) {
            reputation.applyGossip(from: node, key: key, value: value, names: &providers, at: now)
        } else if let upstream = upstream(in: key, after: GossipKeyPrefix.health) {
            health[upstream].applyGossip(from: node, value: value, at: now)
        } else if let upstream = upstream(in: key, after: GossipKeyPrefix.failures) {
            outliers[upstream].applyGossip(from: node, value: value, at: now)
        }
    }

    package mutating func publishReputation(providers: Providers, at now: Instant) -> [(key: String, value: [UInt8])] {
        reputation.publish(names: providers, at: now)
    }

    package mutating func publishFailures(at now: Instant) -> [(key: String, value: [UInt8])] {
        var records: [(key: String, value: [UInt8])] = []
        for (upstream, name) in zip(health.upstreamIDs, reputation.upstreams) {
            if let value = health[upstream].publish(at: now) { records.append((GossipKeyPrefix.health + name, value)) }
            if let value = outliers[upstream].publish(at: now) {
                records.append((GossipKeyPrefix.failures + name, value))
            }
        }
        return records
    }

    /// Returns the changes of block state since the last call.
    package mutating func takeBlockChanges() -> [ReputationEvent] { reputation.takeEvents() }

    private func upstream(in key: String, after prefix: String) -> UpstreamID? {
        key.removing(prefix: prefix).flatMap(reputation.upstreams.firstIndex).map(UpstreamID.init)
    }
}
