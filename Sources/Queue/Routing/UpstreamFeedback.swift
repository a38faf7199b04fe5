internal import Primitives

/// How an upstream reports the delivery status of mail that it accepted (`upstreams[].feedback`).
package struct UpstreamFeedback: Hashable, Sendable {
    /// The service whose event format and signature scheme are used.
    package enum EventFormat: String, Hashable, Sendable, CaseIterable {
        case ses, sendgrid, mailgun, postmark, resend, plain

        /// How long the provider retries before it reports a failure (`ops/docs/reference/resending.md`).
        package var retryPeriod: Duration? {
            switch self {
            case .mailgun: .hours(8)
            // Resend sends through SES. Postmark publishes no period.
            case .ses, .resend, .postmark: .hours(14)
            case .sendgrid: .hours(72)
            case .plain: nil
            }
        }
    }

    package var form: EventFormat
    /// The file with Mailgun's or Resend's signing key, Postmark's `user:password` or header value, or the token for `plain`.
    package var secretFile: String?
    /// SendGrid's verification key: base64 of DER, or PEM.
    package var publicKeyFile: String?
    /// The ARNs of the SNS topics to accept. If empty, every subscription request is refused.
    package var topics: [String] = []
    /// A signing certificate that overrides the one named in SNS messages, for an SNS-compatible service on a private network.
    package var certificateFile: String?
    /// The operator declares that the upstream reports no deliveries.
    package var isFailuresOnly = false

    package init(_ form: EventFormat) { self.form = form }
}

extension Upstream {
    /// Whether Baton can learn a message's delivery status after the upstream's 250. If not, the status is `blind`.
    package var reportsDeliveryStatus: Bool { feedback != nil || envelopeSender != nil || hasBounceMailbox }
}
