internal import Journal
package import Primitives
internal import Routing
package import SMTP

/// Feeds `RecentFlow` with the outcomes of clients' mail.
extension Node {
    /// Records that an authorised client was told to try again later. Only the host knows who is authorised.
    package mutating func recordDeferredSubmission(
        user: String, sender: Address?, client: String, reply: String, at now: Now
    ) {
        // A drain sends clients to other nodes on purpose.
        guard state != .draining, state != .drained else { return }
        let sender = FlowSender(user: user, address: sender, client: client)
        flow.update(sender.key, named: sender.name, at: now.instant) {
            $0.deferred += 1
            $0.deferrals.add(.init(text: reply.truncated(toBytes: 256)))
        }
    }
}

extension Journal.RecipientResult {
    var smtpReply: Reply { Reply(Int(code), EnhancedCode(leading: Array(enhanced.utf8)), text: reply) }
    var shortReply: String { smtpReply.description.truncated(toBytes: 256) }
}

extension Classification {
    /// Whether the reply's wording or its status code blames the recipient or its domain.
    func pointsAtRecipient(_ reply: Reply) -> Bool {
        attribution == .recipient || attribution == .domain || reply.hasRecipientStatus && !attribution.deniesAccess
    }

    var isFilterVerdict: Bool { attribution == .forbidden || attribution == .message && mentionsSpam }

    /// What a deferral says about Baton's health. Many a trouble has the codes of greylisting, so a guess at that excuses less.
    func delayCause(_ reply: Reply) -> Recipient.DelayCause {
        guard replyClass == .greylisted else { return pointsAtRecipient(reply) ? .recipient : .unexpected }
        return isCertain ? .greylisting : reply.hasRecipientStatus ? .recipient : .possibleGreylisting
    }
}

extension Reply {
    /// Reads a recipient's `lastReply`. Nil if it has no reply code.
    init?(description: String) {
        guard let code = Int(description.prefix(3)) else { return nil }
        let rest = description.utf8.dropFirst(3).drop { $0 == UInt8(ascii: " ") }
        let enhanced = EnhancedCode(leading: Array(rest))
        self.init(code, enhanced, text: Array(rest.dropFirst(enhanced.map { $0.description.utf8.count + 1 } ?? 0)))
    }
}
