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
    func hold(on recipient: Recipient, of message: borrowing Message, _ providers: Providers, _ now: Now) -> MailRule? {
        if let rule = senders.rule(for: recipient, of: message) { return rule }
        func holds(_ rule: MailRule?) -> Bool { rule.map { $0.action == .hold && $0.at > recipient.released } ?? false }
        if let rule = suspension(to: recipient.address, at: now.wall), holds(rule) { return rule }
        let domain = recipient.address.domainKey
        let provider = providers.known(domain)
        let place = provider == .other ? domain : providers.name(provider)
        let sender = suspension(
            user: message.userName, client: message.clientName, at: place, at: now.wall)
        if let sender, holds(sender) { return sender }
        guard recipient.tries == 0 || message.wasResent else { return nil }
        let rule = suspension(
            user: message.userName, sender: message.reversePath, at: now.wall)
        return holds(rule) ? rule : nil
    }
}
