package import Journal
package import Primitives

/// One reason why a recipient gets no mail now (`queue.md`, 'Stops').
package enum Stop: Hashable, Sendable {
    /// A hold that nothing else keeps up: one on this message, or one that a rule has left behind.
    case hold(Hold)
    /// A rule that is in force.
    case rule(MailRule)
    /// The address is not in `recipients.allow`.
    case notAllowed
    case quarantine(MessageID)
    case pausedBroadcast(JournalID)
    /// The node cannot tell whether the mail is stopped.
    case unreadable(StopSource)
    case suppression(Suppression)
    /// `entry` is the value in the store, which says how the recipient came to be unsubscribed.
    case unsubscription(list: String, entry: [UInt8])

    /// The hold that records this stop in the journal; nil for a stop that makes mail wait or fail instead.
    package var hold: Hold? {
        switch self {
        case .hold(let hold): hold
        case .rule(let rule): rule.hold
        case .notAllowed:
            Hold(.notAllowed, by: Node.systemActorName, reason: "the recipient is not in recipients.allow")
        case .quarantine: Hold(.quarantine, by: Node.systemActorName, reason: "quarantined because it crashed a node")
        case .pausedBroadcast, .unreadable, .suppression, .unsubscription: nil
        }
    }
}

extension MailRule {
    package var holdCause: HoldCause { HoldCause(ruleKey: key) }

    fileprivate var hold: Hold {
        Hold(
            holdCause, by: Node.systemActorName,
            reason: subject.holdReasonPrefix + by + (reason.isEmpty ? "" : ": \(reason)"))
    }
}

extension MailRule.Subject {
    fileprivate var holdReasonPrefix: String { "mail \(descriptionPhrase) is suspended by " }

    /// Whether a rule with this subject has placed the hold.
    func hasPlaced(_ hold: Hold) -> Bool {
        hold.cause == .unnamedRule
            ? hold.reason.hasPrefix(bytes: holdReasonPrefix) : hold.cause.rawValue == MailRule.key(suspending: self)
    }
}
