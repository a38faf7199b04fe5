internal import Cluster
internal import Journal
internal import Primitives
internal import Routing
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

    /// The rule that holds this recipient, if any. A rule does not apply to a recipient that an operator released after the rule
    /// was created.
    func holdRule(on recipient: Recipient, of message: borrowing Message, _ providers: Providers, _ now: Now)
        -> MailRule?
    {
        if let rule = senders.rule(for: recipient, of: message) { return rule }
        func holds(_ rule: MailRule?) -> Bool {
            rule.map { $0.action == .hold && $0.at > recipient.releasedAt } ?? false
        }
        if let rule = suspension(to: recipient.address, at: now.wall), holds(rule) { return rule }
        let domain = recipient.address.domainKey
        let provider = providers.peekProvider(domain)
        let place = provider == .other ? domain : providers.name(provider)
        let sender = suspension(user: message.userName, client: message.clientIP, at: place, at: now.wall)
        if let sender, holds(sender) { return sender }
        guard recipient.tries == 0 || message.wasResent else { return nil }
        let rule = suspension(user: message.userName, sender: message.reversePath, at: now.wall)
        return holds(rule) ? rule : nil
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

    func holdReason(
        for recipient: Recipient, of key: MessageKey, _ queue: borrowing MessageQueue, _ router: Router,
        _ configuration: NodeConfiguration, _ now: Now
    ) -> String? {
        // Check at every try, because imported mail, bounces and mail queued before the setting changed bypassed the check at RCPT.
        guard configuration.recipients.permits(recipient.address) else {
            return "the recipient is not in recipients.allow"
        }
        guard !isEmpty else { return nil }
        return holdRule(on: recipient, of: queue[key], router.providers, now).map { rule in
            "mail \(rule.subject.descriptionPhrase) is suspended by \(rule.by)\(rule.reason.isEmpty ? "" : ": \(rule.reason)")"
        }
    }

    /// The rule that holds this recipient because of its sender, unless the operator has released it since.
    func senderHold(on recipient: Recipient, of key: MessageKey, _ queue: borrowing MessageQueue) -> MailRule? {
        senders.rule(for: recipient, of: queue[key])
    }

    /// Checks the sender again at acceptance, because a rule may have been added since MAIL.
    func suspensionReply(for submission: Submission, _ now: Now) -> Reply? {
        guard !isEmpty else { return nil }
        return suspensionReply(user: submission.user, sender: submission.envelope.reversePath, at: now.wall)
    }
}
