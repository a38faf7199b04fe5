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
}

extension Reply {
    /// Whether the status code says that the address is bad, or its mailbox disabled or full (RFC 3463 §3.2, §3.3).
    var hasRecipientStatus: Bool {
        enhanced.map { (1...2).contains($0.subject) && (1...2).contains($0.detail) } ?? false
    }
}
