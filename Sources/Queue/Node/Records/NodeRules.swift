internal import Cluster
internal import Journal
package import Primitives
internal import Routing
package import SMTP

/// Applies mail rules at submission, and rules and suppressions before each try.
extension Node {
    mutating func readRules() {
        let changes = shared.records.changes(ofKind: "rule")
        guard changes != shared.rules.changes || shared.rules.nextEnd.map({ $0 <= now.wall }) ?? false else { return }
        let before = shared.rules
        shared.rules = MailRules(
            shared.records.records(prefix: MailRule.prefix, at: now.wall).compactMap { MailRule($0) }, changes: changes)
        for key in shared.rules.changedKeys(since: before) {
            // Every node sees the change, but only the one that wrote it logs it.
            guard shared.records.record(key)?.version.node == configuration.replica else { continue }
            if let rule = shared.rules.all[key] {
                turn.log(.ruled(rule))
            } else if let rule = before.all[key] {
                turn.log(.ruleEnded(rule))
            }
        }
        shared.senders.follow(shared.rules.senders, at: now)
        applyNewRules(since: before)
    }

    /// Routes queued and stalled mail again if its destination's or sender's rule has changed. For deferred mail the rule is
    /// applied at the next try, and running transactions continue.
    private mutating func applyNewRules(since before: MailRules) {
        let domains = shared.rules.changedDomains(since: before)
        let holdsSender = !shared.rules.senders.scopes.isSubset(of: before.senders.scopes)
        guard !domains.isEmpty || holdsSender, state == .serving else { return }
        waits.review.recordRuleChange(for: domains, queue)
        waits.stalled.beginPass(returned: .max)
        // A sender's hold can begin while a transaction's results are being processed, so leave its jobs to the next turn.
        guard !domains.isEmpty else { return }
        reviewJobs()
        attendStalled()
    }

    package func rulesInForce(at now: Now) -> [MailRule] {
        shared.rules.all.values.filter { $0.isInForce(at: now.wall) }.sorted { $0.key < $1.key }
    }

    /// The rejection of MAIL for a suspended sender; nil if it is allowed. `user` is empty for an unauthenticated
    /// client.
    package mutating func suspensionReply(forSender sender: Address?, user: String, at now: Now) -> Reply? {
        shared.rules.suspensionReply(user: user, sender: sender, at: now.wall)
    }

    /// Checks the sender again at acceptance, because a rule may have been added since MAIL.
    mutating func suspensionReply(for submission: Submission) -> Reply? {
        guard !shared.rules.isEmpty else { return nil }
        return shared.rules.suspensionReply(
            user: submission.user, sender: submission.envelope.reversePath, at: now.wall)
    }

    // MARK: At a try

    /// Holds the due recipients that a rule suspends, and fails those that are suppressed or unsubscribed.
    mutating func applyRules(to key: MessageKey, stored: StoredSuppressions = StoredSuppressions()) {
        let looksForSuppressions = checksSuppressionsAtTry(key) && maySuppress(stored)
        let isRestricted = configuration.recipients.isRestricted
        guard !shared.rules.isEmpty || looksForSuppressions || !stored.isEmpty || isRestricted else { return }
        var held: [(reason: String, recipients: [Int])] = []
        var suppressed: [(recipient: UInt32, verdict: Verdict)] = []
        for position in queue[key].recipients.indices {
            let recipient = queue[key].recipients[position]
            guard case .waiting(let at) = recipient.state, at <= now.instant else { continue }
            if let reason = holdReason(for: recipient, of: key) {
                if let place = held.firstIndex(where: { $0.reason == reason }) {
                    held[place].recipients.append(position)
                } else {
                    held.append((reason, [position]))
                }
            } else if looksForSuppressions, let entry = suppression(of: recipient.address, for: key, stored, at: now) {
                suppressed.append((UInt32(position), .suppressed(entry.refusal)))
            } else if isUnsubscribed(position, key, stored) {
                suppressed.append((UInt32(position), .suppressed(Unsubscription.refusal)))
            }
        }
        for group in held { appendHold(key, group.recipients, reason: group.reason) }
        guard !suppressed.isEmpty else { return }
        statistics.counters.suppressed += UInt64(suppressed.count)
        let job = queue.jobs.insert(
            Job(
                message: key, recipients: suppressed.map(\.recipient), route: 0, provider: .other, isRetry: false,
                begun: now.wall,
                queued: now.instant, fairKey: queue[key].fairKey(to: 0)))
        queue[key].jobs += 1
        queue.claim(job)
        end(job, with: suppressed)
    }

    private func holdReason(for recipient: Recipient, of key: MessageKey) -> String? {
        // Check at every try, because imported mail, bounces and mail queued before the setting changed bypassed the check at RCPT.
        guard configuration.recipients.permits(recipient.address) else {
            return "the recipient is not in recipients.allow"
        }
        guard !shared.rules.isEmpty else { return nil }
        return shared.rules.hold(on: recipient, of: queue[key], router.providers, now).map { rule in
            "mail \(rule.subject.words) is suspended by \(rule.by)\(rule.reason.isEmpty ? "" : ": \(rule.reason)")"
        }
    }

    /// The route to the upstream that a command or rule has redirected this recipient to. Nil if there is none, or if
    /// this node's configuration lacks that upstream.
    mutating func redirection(of recipient: Recipient, _ now: Now) -> Int? {
        if recipient.redirect.isEmpty, shared.rules.isEmpty { return nil }
        let name =
            recipient.redirect.isEmpty
            ? shared.rules.redirection(to: recipient.address, at: now.wall) : recipient.redirect
        guard let name, let upstream = router.upstream(named: name) else { return nil }
        return router.route(by: upstream)
    }
}
