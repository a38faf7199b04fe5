package import Configuration
package import Node
package import SMTP

/// Obeys providers' control headers, such as `X-SMTPAPI`, in the SMTP mail of users with `providerHeaders`. The sending API
/// implements it, because such a message is handled like a request.
package protocol ControlHeaderHandler: Sendable {
    /// In lower case.
    var fieldNames: [[UInt8]] { get }

    /// Returns the id of the first copy; a test message gets a 250 without being queued.
    ///
    /// - Parameter content: Dot-stuffed.
    func submit(_ content: [UInt8], _ envelope: Envelope, by user: User, client: String, maximumSize: Int) async
        -> SubmissionAnswer
}
