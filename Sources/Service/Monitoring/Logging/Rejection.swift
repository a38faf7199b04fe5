package import SMTP

/// A command or message that was rejected, for the log.
package struct Rejection: Sendable {
    package var client: String
    package var user = ""
    package var stage: StaticString
    /// An SMTP reply code, or an HTTP status.
    package var code: Int
    package var reason: String
    /// The envelope sender: empty for the null sender, and nil if the client has not given one.
    package var sender: String?
    package var recipients: [Address] = []

    package init(client: String, stage: StaticString, code: Int, reason: String) {
        self.client = client
        self.stage = stage
        self.code = code
        self.reason = reason
    }

    package init(client: String, stage: StaticString, _ reply: Reply) {
        self.init(client: client, stage: stage, code: reply.code, reason: reply.description)
    }
}
