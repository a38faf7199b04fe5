internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

extension ClusterRecords {
    /// Nil if the record is missing, removed or expired.
    func visibleRecord(_ key: String, at now: WallTime) -> ClusterRecord? {
        value(key, at: now) == nil ? nil : record(key)
    }

    var problems: [Problem] {
        ClusterRecords.SizeBudget.allCases.compactMap { budget in
            let fullness = fullness(of: budget)
            guard fullness > 0.9 else { return nil }
            let effect =
                budget == .control
                ? "no rule, key or ban can be added"
                : "no suppression can be added, and hard bounces no longer suppress addresses"
            return Problem(
                .recordsFull, severity: .warning, subject: budget.name,
                summary: "the cluster's \(budget.name) are \(Int(fullness * 100)) % full (the limit is "
                    + "\(ClusterRecords.maximumRecords) records or \(ClusterRecords.maximumBytes >> 20) MiB)",
                effect: fullness >= 1 ? effect : "once they are full, \(effect)",
                automaticAction: "deletes expired bans, counters and suppressions after 7 days",
                remedy: budget == .control
                    ? [
                        .step(
                            "find what creates so many, and reuse the names of removed rules and credentials",
                            run: "baton audit")
                    ]
                    : [.step("once all nodes are upgraded, lift the limit", run: VersionGate.finalizeCommand)])
        }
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
