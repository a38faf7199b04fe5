internal import Cluster
package import Primitives
package import SMTP

/// Reads the mail rules, and applies them at submission.
extension Node {
    mutating func readRules() {
        guard let before = rules.reload(me: replica, &records, &turn) else { return }
        senders.updateHolds(rules.senders, at: now)
        applyNewRules(since: before)
    }

    /// Routes queued and stalled mail again if its destination's or sender's rule has changed. For deferred mail the rule is
    /// applied at the next try, and running transactions continue.
    private mutating func applyNewRules(since before: MailRules) {
        let domains = rules.changedDomains(since: before)
        let holdsSender = !rules.senders.scopes.isSubset(of: before.senders.scopes)
        guard !domains.isEmpty || holdsSender, state == .serving else { return }
        waits.review.recordRuleChange(for: domains, jobs)
        waits.stalled.beginPass(returned: .max)
        // A sender's hold can begin while a transaction's results are being processed, so leave its jobs to the next turn.
        guard !domains.isEmpty else { return }
        restartOutdatedJobs()
        reviewStalledMessages()
    }

    package func rulesInForce(at now: Now) -> [MailRule] {
        rules.all.values.filter { $0.isInForce(at: now.wall) }.sorted { $0.key < $1.key }
    }

    /// The rejection of MAIL for a suspended sender; nil if it is allowed. `user` is empty for an unauthenticated
    /// client.
    package mutating func suspensionReply(forSender sender: Address?, user: String, at now: Now) -> Reply? {
        rules.suspensionReply(user: user, sender: sender, at: now.wall)
    }

}
