package import Node
internal import Primitives

/// An administrative rule for future mail, as JSON. The keys are stable.
package struct RuleAnswer: Codable, Hashable, Sendable {
    /// The kind of mail selector that `value` is for: `user`, `client`, `from`, `toDomain` or `sender`.
    package var mail: String
    package var value: String
    /// Limits a user or client rule to mail for this mailbox provider or recipient domain.
    package var provider: String?
    /// For a `sender` rule: which mail is held because of its sender's reputation.
    package var sender: SenderScope?
    /// `reject`, `hold` or `redirect`.
    package var action: String
    package var upstream: String?
    package var by: String
    /// True if Baton set the rule by itself; otherwise absent.
    package var automatic: Bool?
    package var reason: String
    package var at: String
    /// Nil if it never expires.
    package var until: String?

    /// Whether Baton itself holds all mail of a sender. Nobody has then decided that urgent mail, such as password resets, may wait.
    var needsOperator: Bool { automatic == true && sender.map { $0 == $0.wholeSenderScope } == true }

    package init(_ rule: MailRule) {
        (mail, value, provider) = rule.subject.selectorFields
        action = rule.action.keyword
        if case .redirect(let name) = rule.action { upstream = name }
        if case .sender(let scope) = rule.subject { sender = scope }
        by = rule.by
        automatic = rule.isAutomatic ? true : nil
        reason = rule.reason
        at = rule.at.rfc3339
        until = rule.until?.rfc3339
    }

    /// The command that ends the rule. For a hold, it also releases the mail, unless only `resume` can name the rule.
    package var endCommand: String {
        if let sender { return "baton reputation release \(sender.commandLineOptions)" }
        if action == "redirect" { return "baton queue redirect \(commandLineOptions) --off" }
        let releases = action == "hold" && (provider != nil || mail == "toDomain")
        return "baton queue \(releases ? "release" : "resume") \(commandLineOptions)"
    }

    var commandLineOptions: String {
        "--\(mail == "toDomain" ? "to-domain" : mail) \(value.shellQuoted)"
            + (provider.map { " --at \($0.shellQuoted)" } ?? "")
    }

    /// The affected mail in words, such as `mail of user shop`.
    package var subject: String {
        let words =
            sender?.descriptionPhrase ?? MailRule.Subject(mail, value, at: provider)?.descriptionPhrase
            ?? "\(mail) \(value)"
        return "mail \(words)"
    }
}

extension MailRule.Subject {
    /// Nil for an unknown kind.
    package init?(_ mail: String, _ value: String, at provider: String? = nil) {
        switch (mail, provider) {
        case ("user", let provider?): self = .userToProvider(value, provider: provider)
        case ("client", let provider?): self = .clientToProvider(value, provider: provider)
        case ("user", nil): self = .user(value)
        case ("from", nil): self = .from(value)
        case ("toDomain", nil): self = .toDomain(value)
        default: return nil
        }
    }

    package var selectorFields: (mail: String, value: String, provider: String?) {
        switch self {
        case .user(let name): ("user", name, nil)
        case .from(let sender): ("from", sender, nil)
        case .toDomain(let domain): ("toDomain", domain, nil)
        case .userToProvider(let name, let provider): ("user", name, provider)
        case .clientToProvider(let address, let provider): ("client", address, provider)
        case .sender(let scope): ("sender", scope.to ?? scope.user ?? scope.client ?? "", nil)
        }
    }
}
