/// Why mail failed or is delayed, according to the type of a provider's event
/// (`ops/docs/reference/provider-events.md`). Nodes exchange the raw values.
package enum ReportedCause: String, Hashable, Sendable {
    /// The type leaves it to the receiver's reply.
    case reply
    /// Likewise, but the provider does not call the address bad.
    case soft
    /// The address does not exist.
    case address
    /// The receiver blocks or throttles the provider.
    case block
    /// The provider has given up retrying.
    case expiry
    /// The mailbox is full, or its domain has a fault.
    case mailbox
    /// The message's content or size.
    case message
    /// The sender is not verified at this provider, or fails DMARC there.
    case sender
    /// The account may not send, as when its quota is used up.
    case account
    /// The provider declined for a reason of its own, such as a list that all its customers share.
    case provider
    /// The provider made no attempt, because it remembers an earlier event for this account.
    case earlierBounce, earlierComplaint, earlierUnsubscribe
    /// Nothing follows from the type.
    case unspecified

    package var isProviderSuppression: Bool { [.earlierBounce, .earlierComplaint, .earlierUnsubscribe].contains(self) }

    /// Whether the event's text is a receiver's reply, and may change what follows. A provider's own prose has no codes.
    package func dependsOnReplyText(hasCodes: Bool) -> Bool {
        hasCodes && [.reply, .soft, .address, .block, .expiry].contains(self)
    }

    /// Whether this can be a new hard bounce.
    package var mayBeHardBounce: Bool { self == .reply || self == .address }
}
