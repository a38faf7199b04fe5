package import Journal

/// Which stops a release ends. No release ends an opt-out, a broadcast's pause, `recipients.allow` or a quarantine that is in force.
package enum ReleaseScope: Sendable {
    /// All holds and rules.
    case everything
    /// The holds on single messages, and the rules on the sender or domain that the filter names.
    case named(by: QueueFilter)
    /// The holds that rules with these subjects have placed, and those rules.
    case rules([MailRule.Subject])
    case only(HoldCause)

    package func ends(_ stop: Stop) -> Bool {
        switch (self, stop) {
        case (.only(let cause), .hold(let hold)): hold.cause == cause
        case (.everything, .hold(let hold)), (.named, .hold(let hold)): hold.cause != .cancelled
        case (.rules(let subjects), .hold(let hold)): subjects.contains { $0.hasPlaced(hold) }
        case (.everything, .rule): true
        case (.named(let filter), .rule(let rule)): filter.names(rule.subject)
        case (.rules(let subjects), .rule(let rule)): subjects.contains(rule.subject)
        default: false
        }
    }

    /// Whether the release also ends the wait for a send time or after a rejection, if nothing holds the message.
    var endsWaits: Bool {
        switch self {
        case .everything, .named: true
        case .rules, .only: false
        }
    }

    /// The change that ends the stops in this scope.
    func change(ending stops: [Stop], among holds: RecipientHolds) -> HoldChange {
        let ended = stops.filter(ends)
        return HoldChange(
            ending: holds.all.filter { hold in ended.contains { $0.hasPlaced(hold) } }.map(\.cause),
            exemptions: ended.compactMap { if case .rule(let rule) = $0 { rule.exemption } else { nil } })
    }
}

extension QueueFilter {
    fileprivate func names(_ subject: MailRule.Subject) -> Bool {
        switch subject {
        case .user(let name), .userToProvider(let name, _): user == name
        case .clientToProvider(let address, _): client == address
        case .sender(let scope): scope.user.map { $0 == user } ?? (scope.client == client)
        case .from(let sender): from.map { [$0, "@" + $0].contains(sender) } ?? false
        case .toDomain(let domain): provider == domain || to == domain || to == "@" + domain
        }
    }
}
