package import Configuration
package import Node
package import Primitives
package import SMTP

/// Submits SMTP mail through the sending API, as if it were an HTTP request. This applies to tracked mail, to mail with `X-Baton-`
/// options, and to mail with a provider's control headers, such as `X-SMTPAPI`, from a user with `providerHeaders`.
package protocol ControlHeaderHandler: Sendable {
    /// The lower-case names of the providers' control header fields.
    func controlHeaderNames(isTracking: Bool) -> [[UInt8]]

    /// - Parameter isClientGone: Called after submission. If true, the client missed the reply, and a repeat counts as a retry.
    func submit(_ mail: MailWithControlHeaders, isClientGone: @escaping @Sendable () -> Bool) async
        -> ControlHeaderResult
}

package enum ControlHeaderResult: Sendable {
    /// The id of the first copy, or a reply. A test message gets a 250 without being queued.
    case answered(SubmissionAnswer)
    /// The message is rejected, but the copies for some recipients were queued before. `refused` has the others.
    case partlyQueued(Reply, refused: [Address])
    /// Nothing was queued, and the message is to be relayed like any other, with these stored fields.
    case untracked(storedFields: [[UInt8]])
}

package struct MailWithControlHeaders: Sendable {
    /// Not dot-stuffed. A large message is mapped from a file.
    package var content: RequestBody
    /// An upper bound on the header's size, in bytes.
    package var headerSize: Int
    package var envelope: Envelope
    /// Nil for a trusted client that did not log in.
    package var user: User?
    package var client: String
    /// The session's `Received` field. Each copy sets its own id, recipient and time.
    package var receivedField: ReceivedField
    package var maximumSize: Int
    /// The lower-case name of the field with the client's idempotency key; empty for none.
    package var idempotencyHeaderName: String
    /// See `RequestedMail.isAuthorized`.
    package var isAuthorized: @Sendable () -> Bool = { true }

    package init(
        _ content: RequestBody, headerSize: Int, _ envelope: Envelope, by user: User?, client: String,
        receivedField: ReceivedField,
        maximumSize: Int, idempotencyHeaderName: String
    ) {
        (self.content, self.envelope, self.user) = (content, envelope, user)
        (self.headerSize, self.receivedField) = (headerSize, receivedField)
        (self.client, self.maximumSize, self.idempotencyHeaderName) = (client, maximumSize, idempotencyHeaderName)
    }
}
