/// What the receiving side reported about a message after an upstream had accepted it.
package enum FeedbackKind: String, Hashable, Sendable, CaseIterable {
    /// The mailbox provider accepted the message.
    case delivered
    /// Delivery was deferred, and the remote system is still retrying.
    case deferred
    /// The remote system has given up.
    case bounced
    /// The recipient, or the provider on the recipient's behalf, reported the message as spam.
    case complained
    /// The recipient unsubscribed at the upstream.
    case unsubscribed

    /// Whether the report is about what the recipient did, which says nothing about the upstream.
    package var isRecipientAction: Bool { self == .complained || self == .unsubscribed }
}
