internal import Feedback
internal import Primitives
internal import Routing

extension UpstreamFeedback.Form {
    /// Whether Baton adds its message id as a header that events echo, because matching by 250 reply or Message-ID is unreliable.
    var echoesMessageIDHeader: Bool { self == .postmark || self == .mailgun }

    /// Whether events name a transaction and not its recipient.
    var reportsPerTransaction: Bool { self == .resend }

    /// The header field that carries Baton's id, prepended to the message; nil if the upstream needs none.
    func field(naming message: MessageID) -> String? {
        switch self {
        case .postmark: PostmarkEvents.field(naming: message)
        case .mailgun: MailgunEvents.field(naming: message)
        case .ses, .sendgrid, .resend, .plain: nil
        }
    }
}
