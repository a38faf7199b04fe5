package import ClusterStatus
package import Node
internal import Primitives

package struct RulesAnswer: Codable, Hashable, Sendable {
    package var rules: [RuleAnswer]

    package init(rules: [RuleAnswer]) { self.rules = rules }
}

/// The body of `POST /api/v1/rules`. `POST /api/v1/rules/remove` needs only `mail`, `value` and `action`.
package struct RuleRequest: Codable, Hashable, Sendable {
    package enum CodingKeys: CodingKey {
        case mail, value, action, provider, sender, upstream, until, by, reason, dryRun
    }

    package var mail: String
    package var value: String
    package var action: String
    /// Limits a user or client rule to mail for this mailbox provider or domain. Such mail can be held, but not rejected.
    package var provider: String?
    /// With the `mail` "sender", to end a rule: its `sender`, as the list of rules has it.
    package var sender: SenderScope?
    package var upstream: String?
    /// When the rule expires: a duration, date or time. Nil means never.
    package var until: String?
    package var by: String?
    package var reason: String?
    /// Only for `POST /api/v1/rules/release`.
    package var dryRun: Bool?

    package init(mail: String, value: String, action: String) {
        self.mail = mail
        self.value = value
        self.action = action
    }
}

/// `GET /api/v1/bans`: addresses from which logins are refused for a while. The keys are stable.
package struct BansAnswer: Codable, Hashable, Sendable {
    package struct Entry: Codable, Hashable, Sendable {
        /// `192.0.2.1`, or an IPv6 network.
        package var address: String
        package var reason: String
        package var at: String
        package var until: String

        package init(_ ban: Ban) {
            address = ban.address
            reason = ban.reason
            at = ban.at.rfc3339
            until = ban.until.rfc3339
        }
    }

    package var bans: [Entry]

    package init(bans: [Entry]) { self.bans = bans }
}

package struct LiftBansRequest: Codable, Hashable, Sendable {
    package var addresses: [String]
    package var by: String?

    package init(_ addresses: [String], by: String?) {
        self.addresses = addresses
        self.by = by
    }
}
