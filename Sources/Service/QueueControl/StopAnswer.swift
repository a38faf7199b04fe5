internal import Journal
package import Node
internal import Primitives

/// One reason why a recipient gets no mail now, as JSON. The keys and kinds are stable.
package struct StopAnswer: Codable, Hashable, Sendable {
    package var kind: String
    /// A phrase such as `mail to example.net is held`.
    package var text: String
    package var by: String?
    package var reason: String?
    /// How to end it; nil if only the recipient can.
    package var remedy: String?
    /// In the response to a release: the number of messages that it covers.
    package var messages: Int?

    private init(_ kind: String, _ text: String, by: String = "", reason: String = "", remedy: String?) {
        (self.kind, self.text, self.remedy) = (kind, text, remedy)
        self.by = by.isEmpty ? nil : by
        self.reason = reason.isEmpty ? nil : reason
    }

    /// - Parameter id: The message that the remedy names.
    package init(_ stop: Stop, of id: String) {
        switch stop {
        case .hold(let hold): self.init(hold, of: id)
        case .rule(let rule):
            self.init(
                "rule", "mail \(rule.subject.descriptionPhrase) is held", by: rule.by, reason: rule.reason,
                remedy: rule.subject.releaseCommand)
        case .notAllowed:
            self.init(
                "notAllowed", "the address is not in recipients.allow",
                remedy: "add it there, and run baton queue release \(id)")
        case .quarantine:
            self.init(
                "quarantine", "the message is quarantined", by: Node.systemActorName, reason: "it crashed a node",
                remedy: "baton quarantine release \(id)")
        case .pausedBroadcast(let broadcast):
            self.init(
                "pausedBroadcast", "the broadcast \(broadcast) is paused", remedy: "baton broadcast resume \(broadcast)"
            )
        case .unreadable(let source):
            self.init("unreadable", "the node cannot read its \(source.name)", remedy: "baton explain stops-unreadable")
        case .suppression(let entry):
            self.init(
                "suppression", "\(entry.address) is suppressed", by: entry.by, reason: entry.reason,
                remedy: "baton suppressions remove \(entry.address.shellQuoted)")
        case .unsubscription(let list):
            self.init(
                "unsubscribe", "the recipient has unsubscribed from \(list == "*" ? "all lists" : list)", remedy: nil)
        }
    }

    private init(_ hold: Hold, of id: String) {
        let (kind, text) =
            switch hold.cause {
            case .cancelled: ("cancelled", "the message is cancelled")
            case .uncertain: ("uncertain", "the message may have been delivered already")
            case .rejection: ("rejection", "the message is held after a rejection")
            default: ("hold", hold.cause.isRule ? "a rule has ended and left a hold" : "the message is held")
            }
        let remedy = "baton queue \(hold.cause == .cancelled ? "restore" : "release") \(id)"
        self.init(kind, text, by: hold.by, reason: hold.reason, remedy: remedy)
    }

    /// The stop with its author and reason.
    package var description: String { text + (by.map { ", by \($0)" } ?? "") + (reason.map { ": \($0)" } ?? "") }
}

extension MailRule.Subject {
    /// The command that releases the mail which a rule with this subject holds.
    fileprivate var releaseCommand: String {
        switch self {
        case .toDomain(let domain): "baton queue release --to-domain \(domain.shellQuoted)"
        case .sender(let scope): "baton reputation release \(scope.commandLineOptions)"
        case .user(let name): "baton queue release --user \(name.shellQuoted)"
        case .from(let sender): "baton queue release --from \(sender.shellQuoted)"
        case .userToProvider(let name, let provider):
            "baton queue release --user \(name.shellQuoted) --at \(provider.shellQuoted)"
        case .clientToProvider(let address, let provider):
            "baton queue release --client \(address.shellQuoted) --at \(provider.shellQuoted)"
        }
    }
}
