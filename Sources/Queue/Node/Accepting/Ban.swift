package import Cluster
package import Primitives

/// A temporary ban on logins from an address that guessed passwords: the cluster record `ban/ADDRESS`.
package struct Ban: Hashable, Sendable {
    package static let kind = "ban"
    package static let prefix = "ban/"
    /// The most bans at a time, which leaves room for other cluster records. Further bans must wait until one expires.
    package static let maximumCount = 10_000

    /// `192.0.2.1`, or the network of an IPv6 client: `2001:db8::/64`.
    package var address: String
    package var reason: String
    package var at: WallTime
    package var until: WallTime

    package init(address: String, reason: String, at: WallTime, until: WallTime) {
        self.address = address
        self.reason = reason
        self.at = at
        self.until = until
    }

    /// Nil for a record that this version does not understand.
    package init?(_ record: ClusterRecord) {
        guard record.key.hasPrefix(Ban.prefix), let texts = RecordFields(record.value), let until = record.expiry else {
            return nil
        }
        self.init(
            address: String(record.key.dropFirst(Ban.prefix.count)), reason: texts[.reason], at: texts.at, until: until)
    }

    package var write: RecordWrite {
        var texts = RecordFields()
        texts[.reason] = reason
        texts.at = at
        return RecordWrite(key: Ban.prefix + address, value: texts.bytes, expiry: until)
    }
}

extension Node {
    package func ban(of address: String, at now: Now) -> Ban? {
        records.ban(of: address, at: now)
    }

    package func banCount(at now: Now) -> Int { records.count(ofKind: Ban.kind, at: now.wall) }

    /// The values that the other live nodes have published by gossip under this key.
    package func gossipValues(_ key: String, at now: Now) -> [[UInt8]] {
        cluster.liveNodes(at: now.instant).filter { $0 != configuration.replica }
            .compactMap { cluster.gossip.value(key, of: $0) }
    }
}
