internal import Feedback
internal import Primitives
internal import Routing

extension UpstreamFeedback.Form {
    /// Whether Baton's id is added to messages for the upstream's events to echo. Its 250 reply and Message-ID match unreliably.
    var namesMessages: Bool { self == .postmark || self == .mailgun }

    /// The header field that carries Baton's id, prepended to the message; nil if the upstream needs none.
    func field(naming message: MessageID) -> String? {
        switch self {
        case .postmark: PostmarkEvents.field(naming: message)
        case .mailgun: MailgunEvents.field(naming: message)
        case .ses, .sendgrid, .plain: nil
        }
    }
}
