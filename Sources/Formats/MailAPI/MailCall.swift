package import Primitives
package import SMTP

/// The checked messages of a request, in any API. Their bodies are composed later, one message at a time.
package struct MailCall: Sendable {
    /// Limits for all messages of a request together. The recipient and field limits bound memory use before composing begins.
    private static let maximumRecipients = 100_000
    private static let maximumFieldBytes = 32 << 20
    private static let maximumTotalMessageBytes = 2 << 30
    private static let maximumCopies = 10_000
    /// The limit on processing work, in `MailRequest.processingCost`. A size limit is not enough: small copies can be
    /// costly to build, for example if they replace many placeholders with empty text.
    private static let maximumProcessingCost = 1 << 28

    /// The messages in the order of the request, including the invalid ones.
    package private(set) var messages: [Result<MailRequest, RequestError>] = []
    /// True if the messages are sent all or none; false if each has its own result.
    package let isAllOrNothing: Bool
    /// The size of all messages, in bytes.
    package private(set) var totalMessageBytes = 0
    /// The `Action` of a request to SES v1. The XML elements of the response are named after it.
    var sesAction = ""
    private let maximumMessageSize: Int
    package private(set) var recipientCount = 0
    private var fieldBytes = 0
    private var processingCost = 0

    init(isAllOrNothing: Bool = true, maximumMessageSize: Int) {
        self.isAllOrNothing = isAllOrNothing
        self.maximumMessageSize = maximumMessageSize
    }

    /// Builds one message, or one copy per recipient if the mail has recipient variables or a control header asks for copies.
    init(_ mail: MailRequest, maximumMessageSize: Int) throws(RequestError) {
        self.init(maximumMessageSize: maximumMessageSize)
        var mail = mail
        guard let personalization = try mail.obeyControlHeaders() else {
            try add { mail }
            return
        }
        try mail.prepareForCopies()
        for copy in try personalization.copyBuilders(of: mail) { try add(copy) }
    }

    /// Reads a message that was submitted over SMTP, and applies its control headers.
    package init(
        smtp content: RequestBody, from sender: Address?, to recipients: [Address], obeysProviderHeaders: Bool,
        maximumMessageSize: Int
    ) throws(RequestError) {
        var mail = try MailRequest(smtp: content)
        (mail.envelopeSender, mail.obeysProviderHeaders) = (sender, obeysProviderHeaders)
        mail.to = try recipients.map { address throws(RequestError) in
            try Mailbox(address: address.description, "RCPT")
        }
        try self.init(mail, maximumMessageSize: maximumMessageSize)
    }

    /// Whether all valid messages are test messages, which are checked but not sent.
    package var isTest: Bool {
        let valid = messages.compactMap { try? $0.get() }
        return !valid.isEmpty && valid.allSatisfy(\.isTest)
    }

    /// The warnings of the first message that has any.
    package var warnings: [String] {
        for case .success(let mail) in messages where !mail.warnings.isEmpty { return Array(mail.warnings.prefix(5)) }
        return []
    }

    /// The SendGrid batches that the messages join.
    package var batchIDs: Set<String> {
        var ids: Set<String> = []
        for case .success(let mail) in messages {
            if let id = mail.batchID { ids.insert(id) }
        }
        return ids
    }

    package var copyCount: Int {
        messages.reduce(0) { count, message in
            guard case .success(let mail) = message, mail.trackingPlan != nil else { return count + 1 }
            return count + mail.recipients.count
        }
    }

    /// Whether the call is for one small copy, which does not hold up other requests if it is composed on a shared thread.
    package var isQuickToCompose: Bool {
        guard messages.count == 1, totalMessageBytes <= 64 << 10, processingCost <= 16 << 10,
            case .success(let mail) = messages[0]
        else { return false }
        // The size does not include the application's footer.
        return recipientCount == 1 && mail.tracking.footer?.text == nil && mail.tracking.footer?.html == nil
    }

    /// Decides how each message is tracked. This is the last step of reading a request.
    ///
    /// - Parameter defaults: Nil while tracking is off.
    package mutating func planTracking(_ defaults: TrackingDefaults?) throws(RequestError) {
        for index in messages.indices {
            guard case .success(var mail) = messages[index] else { continue }
            do throws(RequestError) {
                try mail.planTracking(defaults)
                messages[index] = .success(mail)
                let further = mail.trackingPlan == nil ? 0 : mail.recipients.count - 1
                (totalMessageBytes, processingCost) = (
                    totalMessageBytes + mail.size * further, processingCost + mail.processingCost * further
                )
            } catch {
                if isAllOrNothing { throw error }
                messages[index] = .failure(error)
            }
        }
        guard copyCount <= MailCall.maximumCopies, totalMessageBytes <= MailCall.maximumTotalMessageBytes else {
            throw RequestError(
                .tooLarge,
                "with a tracked copy for each recipient, there would be \(copyCount) messages of \(totalMessageBytes) bytes in all, which is "
                    + "more than \(MailCall.maximumCopies) messages or \(MailCall.maximumTotalMessageBytes) bytes: "
                    + "send to fewer recipients at once")
        }
        try checkTotals()
    }

    /// Reads and checks the next message. An invalid one fails the request if `isAllOrNothing`, or else only its own entry.
    mutating func add(_ read: () throws(RequestError) -> MailRequest) throws(RequestError) {
        let result = Result { () throws(RequestError) in
            var mail = try read()
            if let personalization = try mail.obeyControlHeaders() {
                throw RequestError(
                    .malformed, personalization.requestFieldName, "cannot be used in a batch: send it by itself")
            }
            try mail.check(maximumSize: maximumMessageSize)
            return mail
        }
        if isAllOrNothing, case .failure(let error) = result { throw error }
        messages.append(result)
        guard case .success(let mail) = result else { return }
        recipientCount += mail.to.count + mail.cc.count + mail.bcc.count
        fieldBytes += mail.fieldBytes
        totalMessageBytes += mail.size
        processingCost += mail.processingCost
        try checkTotals()
    }

    private func checkTotals() throws(RequestError) {
        for (amount, limit, unit) in [
            (recipientCount, MailCall.maximumRecipients, "recipients"),
            (totalMessageBytes, MailCall.maximumTotalMessageBytes, "bytes"),
            (fieldBytes, MailCall.maximumFieldBytes, "bytes of header fields, labels and variables"),
            (processingCost, MailCall.maximumProcessingCost, "steps of decoding and substitution"),
        ] where amount > limit {
            throw RequestError(
                .tooLarge, "the messages have more than \(limit) \(unit) together: send fewer per request")
        }
    }
}

package struct AcceptedMail: Codable, Hashable, Sendable {
    /// Baton's id for the message, or `test` for a message that was only checked.
    package var id: String
    /// The `Message-ID`, with angle brackets.
    package var messageID: String
    package var to: String
    /// The recipients who are suppressed and do not get the message; nil if there are none.
    package var suppressed: [String]?

    package init(id: String, messageID: String, to: String, suppressed: [String] = []) {
        self.id = id
        self.messageID = messageID
        self.to = to
        self.suppressed = suppressed.isEmpty ? nil : suppressed
    }

    package init(testOf mail: MailRequest, suppressed: [String] = []) {
        self.init(id: "test", messageID: "<test@baton>", to: mail.toHeaderText, suppressed: suppressed)
    }

    /// The id as a UUID. A test message gets a UUID that belongs to no real message.
    func uuid(at index: Int, of request: MailAPIRequest) -> String {
        (ULID(text: id) ?? ULID(high: UInt64(request.receivedAt.milliseconds) << 16, low: UInt64(index))).uuid
    }
}

/// An HTTP API for sending mail: Baton's own, or that of a provider whose SDKs applications already use.
package protocol MailAPI: Sendable {
    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall
    /// Builds the response from each message's result. If the call is all-or-nothing, all results are successes.
    func answer(_ results: [Result<AcceptedMail, RequestError>], to call: MailCall, _ request: MailAPIRequest)
        -> MailAPIAnswer
    func answer(_ error: RequestError) -> MailAPIAnswer
}

extension MailAPI {
    /// The error response, with the headers that all APIs have in common.
    package func answer(_ error: RequestError, now: WallTime) -> MailAPIAnswer {
        answer(error).addingErrorHeaders(error, now: now)
    }
}

package enum MailAPIs {
    /// The API that a request is for, and whether its path is a sending route. For other paths, the API is guessed from
    /// the credentials or the path, so that the error has the format that the client expects.
    package static func api(for request: MailAPIRequest) -> (api: any MailAPI, isKnown: Bool) {
        // Empty segments are dropped, because a base URL that ends in a slash produces a double slash.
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
