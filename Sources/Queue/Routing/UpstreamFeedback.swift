/// How an upstream reports the delivery status of mail that it accepted (`upstreams[].feedback`).
package struct UpstreamFeedback: Hashable, Sendable {
    /// The service whose event format and signature scheme are used.
    package enum Form: String, Hashable, Sendable, CaseIterable { case ses, sendgrid, mailgun, postmark, plain }

    package var form: Form
    /// The file with Mailgun's signing key, Postmark's `user:password` or header value, or the bearer token for the `plain` form.
    package var secretFile: String?
    /// SendGrid's verification key: base64 of DER, or PEM.
    package var publicKeyFile: String?
    /// The ARNs of the SNS topics to accept. If empty, every subscription request is refused.
    package var topics: [String] = []
    /// A signing certificate that overrides the one named in SNS messages, for an SNS-compatible service on a private network.
    package var certificateFile: String?
    /// The operator declares that the upstream reports no deliveries.
    package var isFailuresOnly = false

    package init(_ form: Form) { self.form = form }
}

extension Upstream {
    /// Whether Baton can learn a message's delivery status after the upstream's 250. If not, the status is `blind`.
    package var isConfirmed: Bool { feedback != nil || envelopeSender != nil }
}
