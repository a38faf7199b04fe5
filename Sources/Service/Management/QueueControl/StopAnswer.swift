internal import Journal
package import Node
package import Primitives
internal import Suppressions

/// One reason why a recipient gets no mail now, as JSON. The keys and kinds are stable.
package struct StopAnswer: Codable, Hashable, Sendable {
    fileprivate static let pausedBroadcastKind = "pausedBroadcast"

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
                StopAnswer.pausedBroadcastKind, "the broadcast \(broadcast) is paused",
                remedy: "baton broadcast resume \(broadcast)")
        case .unreadable(let source):
            self.init("unreadable", "the node cannot read its \(source.name)", remedy: "baton explain stops-unreadable")
        case .suppression(let entry):
            self.init(
                "suppression", "\(entry.address) is suppressed", by: entry.by, reason: entry.reason,
                remedy: "baton suppressions remove \(entry.address.shellQuoted)")
        case .unsubscription(let list, let entry):
            let origin: OptOut.Origin = OptOut(stored: entry)?.origin ?? .unknown
            self.init(
                "unsubscribe", "the recipient has unsubscribed from \(list == "*" ? "all lists" : list)",
                by: origin.attribution.by, reason: origin.attribution.reason, remedy: nil)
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

extension MessageAnswer {
    /// The broadcast whose pause stops the message; nil if there is none.
    package var pausedBroadcast: JournalID? {
        let stops: [StopAnswer] = recipients.flatMap { $0.stops ?? [] }
        guard stops.contains(where: { $0.kind == StopAnswer.pausedBroadcastKind }) else { return nil }
        return ULID(text: journal).map { JournalID($0) }
    }

    /// Adds who has paused the message's broadcast, and why. The queue knows only that it is paused.
    package mutating func attributePause(by author: String, reason: String) {
        for position in recipients.indices {
            guard var stops = recipients[position].stops,
                let place = stops.firstIndex(where: { $0.kind == StopAnswer.pausedBroadcastKind })
            else { continue }
            stops[place].by = author.isEmpty ? nil : author
            stops[place].reason = reason.isEmpty ? nil : reason
            recipients[position].stops = stops
        }
    }
}

extension OptOut.Origin {
    /// An unsubscribe records only its origin, so the author is a role and not a name.
    fileprivate var attribution: (by: String, reason: String) {
        switch self {
        case .recipient: ("the recipient", "asked to get no more mail")
        case .complaint: ("the recipient", "reported a message as spam")
        case .operator: ("an operator", "added to the unsubscribes")
        case .application: ("an application", "requested with an API key")
        case .import: ("an import", "imported as unsubscribed")
        case .neverSubscribed: ("", "the address has not opted in")
        case .unknown: ("", "")
        }
    }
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
