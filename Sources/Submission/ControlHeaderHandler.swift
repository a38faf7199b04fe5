package import Configuration
package import Node
package import SMTP

/// Handles SMTP mail that needs the sending API's features like a request: mail that is tracked, has `X-Baton-` options, or has
/// providers' control headers such as `X-SMTPAPI` and comes from a user with `providerHeaders`.
package protocol ControlHeaderHandler: Sendable {
    /// The providers' fields, in lower case.
    func fieldNames(isTracking: Bool) -> [[UInt8]]

    /// Returns the id of the first copy; a test message gets a 250 without being queued.
    ///
    /// - Parameter isClientGone: Asked at the end. If the client will miss the reply, its retry is recognised.
    func submit(_ mail: ControlledMail, isClientGone: @escaping @Sendable () -> Bool) async -> SubmissionAnswer
}

package struct ControlledMail: Sendable {
    /// Dot-stuffed.
    package var content: [UInt8]
    package var envelope: Envelope
    /// Nil for a trusted client that did not log in.
    package var user: User?
    package var client: String
    /// The session's `Received` field. Each copy sets its own id, recipient and time.
    package var trace: ReceivedField
    package var maximumSize: Int
    /// The lower-case name of the field with the client's idempotency key; empty for none.
    package var keyField: String

    package init(
        _ content: [UInt8], _ envelope: Envelope, by user: User?, client: String, trace: ReceivedField,
        maximumSize: Int, keyField: String
    ) {
        (self.content, self.envelope, self.user) = (content, envelope, user)
        self.trace = trace
        (self.client, self.maximumSize, self.keyField) = (client, maximumSize, keyField)
    }
}
