package import Primitives
package import SMTP

/// The checked messages of a request, in any API. Their bodies are composed later, one message at a time.
package struct MailCall: Sendable {
    /// Limits for all messages together. The first two bound the memory that they take until then.
    private static let maximumRecipients = 100_000
    private static let maximumFieldBytes = 32 << 20
    private static let maximumBytes = 2 << 30
    private static let maximumCopies = 10_000

    /// In order, including those that cannot be sent.
    package private(set) var messages: [Result<MailRequest, RequestError>] = []
    /// All messages are sent or none; otherwise each has its own result.
    package let isWhole: Bool
    /// The size of all messages, in bytes.
    package private(set) var size = 0
    /// The `Action` of a request to SES v1, which names the elements of the response.
    var action = ""
    private let maximumMessageSize: Int
    private var recipients = 0
    private var fieldBytes = 0

    init(isWhole: Bool = true, maximumMessageSize: Int) {
        self.isWhole = isWhole
        self.maximumMessageSize = maximumMessageSize
    }

    /// One message, or a copy for each recipient if it has recipient variables or a control header asks for that.
    init(_ mail: MailRequest, maximumMessageSize: Int) throws(RequestError) {
        self.init(maximumMessageSize: maximumMessageSize)
        var mail = mail
        guard let personalization = try mail.obeyControlHeaders() else {
            try add { mail }
            return
        }
        try mail.prepareForCopies()
        for copy in try personalization.copies(of: mail) { try add(copy) }
    }

    /// A message that was submitted over SMTP, with control headers to be obeyed.
    package init(
        smtp content: [UInt8], from sender: Address?, to recipients: [Address], obeysProviderHeaders: Bool,
        maximumMessageSize: Int
    ) throws(RequestError) {
        var mail = MailRequest()
        try mail.setRaw(MessagePart(BodyFile(text: BodyText(content)), "message"))
        (mail.envelopeSender, mail.obeysProviderHeaders) = (sender, obeysProviderHeaders)
        mail.to = try recipients.map { address throws(RequestError) in
            try Mailbox(address: address.description, "RCPT")
        }
        try self.init(mail, maximumMessageSize: maximumMessageSize)
    }

    /// Everything is checked, and nothing is sent.
    package var isTest: Bool {
        let valid = messages.compactMap { try? $0.get() }
        return !valid.isEmpty && valid.allSatisfy(\.isTest)
    }

    /// The number of messages that will be queued.
    package var copies: Int {
        messages.reduce(0) { count, message in
            guard case .success(let mail) = message, mail.plan != nil else { return count + 1 }
            return count + mail.recipients.count
        }
    }

    /// The last step of reading a call.
    ///
    /// - Parameter defaults: Nil while tracking is off.
    package mutating func planTracking(_ defaults: TrackingDefaults?) throws(RequestError) {
        for index in messages.indices {
            guard case .success(var mail) = messages[index] else { continue }
            do throws(RequestError) {
                try mail.planTracking(defaults)
                messages[index] = .success(mail)
                if mail.plan != nil { size += mail.size * (mail.recipients.count - 1) }
            } catch {
                if isWhole { throw error }
                messages[index] = .failure(error)
            }
        }
        guard copies <= MailCall.maximumCopies, size <= MailCall.maximumBytes else {
            throw RequestError(
                .tooLarge,
                "with a tracked copy for each recipient, there would be more than \(MailCall.maximumCopies) messages or "
                    + "\(MailCall.maximumBytes) bytes: send to fewer recipients at once")
        }
    }

    /// Reads and checks the next message. Unless the call is whole, an invalid one becomes that entry's result.
    mutating func add(_ read: () throws(RequestError) -> MailRequest) throws(RequestError) {
        let result = Result { () throws(RequestError) in
            var mail = try read()
            if let personalization = try mail.obeyControlHeaders() {
                throw RequestError(.malformed, personalization.field, "cannot be used in a batch: send it by itself")
            }
            try mail.check(maximumSize: maximumMessageSize)
            return mail
        }
        if isWhole, case .failure(let error) = result { throw error }
        messages.append(result)
        guard case .success(let mail) = result else { return }
        recipients += mail.to.count + mail.cc.count + mail.bcc.count
        fieldBytes += mail.fieldBytes
        size += mail.size
        for (amount, limit, unit) in [
            (recipients, MailCall.maximumRecipients, "recipients"), (size, MailCall.maximumBytes, "bytes"),
            (fieldBytes, MailCall.maximumFieldBytes, "bytes of header fields, labels and variables"),
        ] where amount > limit {
            throw RequestError(
                .tooLarge, "the messages have more than \(limit) \(unit) together: send fewer per request")
        }
    }
}

/// An accepted message.
package struct AcceptedMail: Codable, Hashable, Sendable {
    /// `test` for a message that was only checked.
    package var id: String
    /// Its `Message-ID`, with angle brackets.
    package var messageID: String
    package var to: String
    /// The recipients who do not get it; nil if there are none.
    package var suppressed: [String]?

    package init(id: String, messageID: String, to: String, suppressed: [String] = []) {
        self.id = id
        self.messageID = messageID
        self.to = to
        self.suppressed = suppressed.isEmpty ? nil : suppressed
    }

    package init(testOf mail: MailRequest, suppressed: [String] = []) {
        self.init(id: "test", messageID: "<test@baton>", to: mail.toText, suppressed: suppressed)
    }

    /// The id as a UUID. A test message gets one that names no message.
    func uuid(at index: Int, of request: MailAPIRequest) -> String {
        (ULID(text: id) ?? ULID(high: UInt64(request.time.milliseconds) << 16, low: UInt64(index))).uuid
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
