package import SMTP

/// The reason why no direct connection to a recipient domain could be opened.
package struct DomainFailure: Error, Hashable, Sendable {
    /// The reply recorded for the recipients: 4xx defers them, and 5xx bounces them.
    package var reply: Reply
    /// `host[address]:port` of the host that was tried last; empty when there was none.
    package var remote: String
    /// No name server or host responded at all, as also happens when this node's network is down.
    package var gotNoResponse: Bool
    /// The entry of `sourceAddresses` that was used, if any.
    package var sourceAddress: String?
    /// What a host said, if one refused the session.
    package private(set) var refusal: Reply?
    /// A host failed a TLS requirement, which other domains of its site may not have, and which no relay host may bypass.
    package var isAboutTLS = false

    package init(_ reply: Reply, remote: String = "", gotNoResponse: Bool = false) {
        self.reply = reply
        self.remote = remote
        self.gotNoResponse = gotNoResponse
    }

    /// Converts a host's failure before MAIL into a deferral. Even a 5xx at that stage is not about the recipient, so
    /// another host or a later try may succeed.
    package init(_ failure: ConnectionSetupFailure, remote: String) {
        self.remote = remote
        gotNoResponse = failure.reply == nil && failure.stage == .connect
        isAboutTLS = failure.stage == .startTLS
        refusal = failure.reply
        guard let reply = failure.reply else {
            self.reply = Reply(451, 4, 4, 1, failure.description)
            return
        }
        self.reply = Reply(reply.code, reply.enhanced, text: Array("\(failure.stage): ".utf8) + reply.text).asDeferral
    }
}

extension Reply {
    var asDeferral: Reply {
        let status = enhanced ?? EnhancedCode(4, 4, 1)
        return Reply(isPermanent ? code - 100 : code, EnhancedCode(4, status.subject, status.detail), text: text)
    }
}
