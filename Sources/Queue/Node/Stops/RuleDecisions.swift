internal import Cluster
internal import Primitives
internal import SMTP

extension MailRules {
    /// The keys of the rules that were added, changed or removed.
    func changedKeys(since before: MailRules) -> [String] {
        Set(before.all.keys).union(all.keys).filter { before.all[$0] != all[$0] }.sorted()
    }

    func changedDomains(since before: MailRules) -> Set<String> {
        var domains: Set<String> = []
        for key in changedKeys(since: before) {
            guard case .toDomain(let domain)? = (all[key] ?? before.all[key])?.subject else { continue }
            domains.insert(domain)
        }
        return domains
    }

    /// Reads the records again if they have changed or a rule has ended, and then returns the former rules.
    mutating func reload(me: ReplicaID, _ records: inout ClusterRecords, _ turn: inout Turn) -> MailRules? {
        let changes = records.changeCount(ofKind: "rule")
        guard changes != self.recordChangeCount || nextExpiry.map({ $0 <= turn.now.wall }) ?? false else { return nil }
        let before = self
        self = MailRules(
            records.records(prefix: MailRule.prefix, at: turn.now.wall).compactMap { MailRule($0) },
            recordChangeCount: changes)
        for key in changedKeys(since: before) {
            // Every node sees the change, but only the one that wrote it logs it.
            guard records.record(key)?.version.node == me else { continue }
            if let rule = all[key] {
                turn.log(.ruled(rule))
            } else if let rule = before.all[key] {
                turn.log(.ruleEnded(rule))
            }
        }
        return before
    }

    /// Checks the sender again at acceptance, because a rule may have been added since MAIL.
    func suspensionReply(for submission: Submission, _ now: Now) -> Reply? {
        guard !isEmpty else { return nil }
        return suspensionReply(user: submission.user, sender: submission.envelope.reversePath, at: now.wall)
    }
}
