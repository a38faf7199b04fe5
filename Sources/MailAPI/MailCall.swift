package import Primitives

/// What a request asks for, whatever API it speaks.
package struct MailCall: Sendable {
    /// In order, those too that can't be sent.
    package var messages: [Result<MailRequest, RequestError>]
    /// All of them or none; otherwise each has an answer of its own.
    package var isWhole = true
    /// Everything is checked, and nothing is sent.
    package var isTest = false
    /// Indices of the batch entries that are only checked, even if the others are sent.
    package var testEntries: Set<Int> = []

    init(_ messages: [Result<MailRequest, RequestError>]) { self.messages = messages }

    init(_ message: MailRequest) { messages = [.success(message)] }
}

/// An accepted message.
package struct AcceptedMail: Codable, Hashable, Sendable {
    package var id: String
    /// Its `Message-ID`, with angle brackets.
    package var messageID: String
    package var to: String

    package init(id: String, messageID: String, to: String) {
        self.id = id
        self.messageID = messageID
        self.to = to
    }
}

/// One way to ask for mail to be sent: Baton's own, or that of a provider whose SDKs applications have already.
package protocol MailAPI: Sendable {
    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall
    /// A result for each message; at least one was taken.
    func answer(_ results: [Result<AcceptedMail, RequestError>], to call: MailCall, _ request: MailAPIRequest)
        -> MailAPIAnswer
    func answer(_ error: RequestError) -> MailAPIAnswer
}

extension MailAPI {
    /// With what every API says the same way.
    package func answer(_ error: RequestError, now: WallTime) -> MailAPIAnswer { answer(error).with(error, now: now) }

    /// Reads one entry of a batch, so that the others can go on without it.
    func attempt(_ read: () throws(RequestError) -> MailRequest) -> Result<MailRequest, RequestError> {
        do throws(RequestError) {
            var mail = try read()
            try mail.check()
            return .success(mail)
        } catch {
            return .failure(error)
        }
    }
}

package enum MailAPIs {
    /// Who is meant by a request. One to an unknown place is answered in the form that its credentials or the path suggest.
    package static func api(for request: MailAPIRequest) -> (api: any MailAPI, isKnown: Bool) {
        // One who sets the URL with a slash at its end asks for two.
        let parts = request.path.split(bytes: "/")
        switch (parts.first, parts.count) {
        case ("api", 3...4) where parts[1] == "v1" && parts[2] == "messages": return (BatonAPI(), true)
        case ("v3", 3) where parts[1] == "mail" && parts[2] == "send": return (SendGridAPI(), true)
        case ("v3", 3) where parts[2] == "messages" || parts[2] == "messages.mime": return (MailgunAPI(), true)
        case ("v2", 3) where parts[1] == "email" && ["outbound-emails", "outbound-bulk-emails"].contains(parts[2]):
            return (SESAPI(), true)
        case ("emails", 1),
            ("emails", 2) where parts.last == "emails" || parts.last == "batch":
            return (ResendAPI(), true)
        case ("email", 1): return (PostmarkAPI(), true)
        case ("email", 2) where ["batch", "withtemplate", "batchwithtemplates"].contains(parts[1].lowercased()):
            return (PostmarkAPI(), true)
        case (nil, 0) where request.header("Authorization")?.hasPrefix("AWS4") == true: return (SESQueryAPI(), true)
        default: break
        }
        if request.header("X-Postmark-Server-Token") != nil || parts.first == "email" { return (PostmarkAPI(), false) }
        let authorization = request.header("Authorization") ?? ""
        if authorization.hasPrefix("AWS4") { return (SESAPI(), false) }
        if authorization.hasPrefix("Basic") { return (MailgunAPI(), false) }
        if authorization.hasPrefix("Bearer SG.") || parts.first == "v3" { return (SendGridAPI(), false) }
        if authorization.hasPrefix("Bearer re_") || parts.first == "emails" { return (ResendAPI(), false) }
        return (BatonAPI(), false)
    }
}
