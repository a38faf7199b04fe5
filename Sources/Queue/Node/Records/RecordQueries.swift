internal import Cluster
internal import Primitives

extension ClusterRecords {
    /// Nil if the record is missing, removed or expired.
    func visibleRecord(_ key: String, at now: WallTime) -> ClusterRecord? {
        value(key, at: now) == nil ? nil : record(key)
    }

    var problems: [Problem] {
        guard fullness > 0.9 else { return [] }
        let effect = "no rule, key or ban can be added"
        let remedy = "find what creates so many, and reuse the names of removed rules and credentials"
        return [
            Problem(
                .recordsFull, severity: .warning, subject: "records",
                summary: "the cluster's records are \(Int(fullness * 100)) % full (the limit is "
                    + "\(ClusterRecords.maximumRecords) records or \(ClusterRecords.maximumBytes >> 20) MiB)",
                effect: fullness >= 1 ? effect : "once they are full, \(effect)",
                automaticAction: "deletes expired bans and counters after 7 days",
                remedy: [.step(remedy, run: "baton audit")])
        ]
    }

    /// The parts between `prefix` and `suffix` of the matching keys, such as the NAME in `upstream/NAME/off`.
    func names(prefix: String, suffix: String = "", at now: Now) -> [String] {
        records(prefix: prefix, at: now.wall).compactMap { record in
            record.key.removing(prefix: prefix)?.removing(suffix: suffix)
        }
    }

    func ban(of address: String, at now: Now) -> Ban? {
        guard has(kind: Ban.kind), value(Ban.prefix + address, at: now.wall) != nil else {
            return nil
        }
        return record(Ban.prefix + address).flatMap { Ban($0) }
    }

    func outage(at provider: String, _ now: Now) -> ClusterRecord? {
        visibleRecord(ProviderOutages.recordKey(provider), at: now.wall)
    }
}
