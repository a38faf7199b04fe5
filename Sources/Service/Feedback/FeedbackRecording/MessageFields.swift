internal import Feedback
package import Primitives
internal import Routing

extension UpstreamFeedback.EventFormat {
    /// Whether Baton adds its message id as a header that events echo, because matching by 250 reply or Message-ID is unreliable.
    var echoesMessageIDHeader: Bool { self == .postmark || self == .mailgun }

    /// Whether events name a transaction and not its recipient.
    var reportsPerTransaction: Bool { self == .resend }

    /// The header field that carries Baton's id, prepended to the message; nil if the upstream needs none.
    package func messageIDHeader(naming message: MessageID) -> String? {
        switch self {
        case .postmark: PostmarkEvents.headerField(naming: message)
        case .mailgun: MailgunEvents.headerField(naming: message)
        case .ses, .sendgrid, .resend, .plain: nil
        }
    }
}
