internal import Primitives

/// Amazon SES v1, the query API: `SendRawEmail` and `SendEmail`. Its lists are called `Destinations.member.1`.
struct SESQueryAPI: MailAPI {
    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        var form = FormReader(try FormField.read(request.body, contentType: request.header("Content-Type") ?? ""))
        let action = try form.text("Action") ?? ""
        guard action == "SendRawEmail" || action == "SendEmail" else {
            throw RequestError(.notFound, "Action", "expected SendRawEmail or SendEmail, got \"\(action)\"")
        }
        var mail = MailRequest()
        mail.from = try Mailbox.one(try form.text("Source"), "Source")
        if action == "SendRawEmail" {
            mail.to = try Mailbox.list(try list("Destinations", &form), "Destinations")
            guard let data = form.all("RawMessage.Data").last else {
                throw RequestError(.malformed, "RawMessage.Data", "is missing")
            }
            mail.raw = BodyFile(text: data.value, isBase64: true)
        } else {
            mail.to = try Mailbox.list(try list("Destination.ToAddresses", &form), "Destination.ToAddresses")
            mail.cc = try Mailbox.list(try list("Destination.CcAddresses", &form), "Destination.CcAddresses")
            mail.bcc = try Mailbox.list(try list("Destination.BccAddresses", &form), "Destination.BccAddresses")
            mail.replyTo = try Mailbox.list(try list("ReplyToAddresses", &form), "ReplyToAddresses")
            mail.envelopeSender = try Mailbox.one(try form.text("ReturnPath"), "ReturnPath")?.address
            mail.subject = try form.text("Message.Subject.Data")
            mail.text = try form.text("Message.Body.Text.Data")
            mail.html = try form.text("Message.Body.Html.Data")
        }
        let names = try list("Tags", &form, ".Name")
        let values = try list("Tags", &form, ".Value")
        mail.labels = zip(names, values).map { MailRequest.Label(name: $0, value: $1) }
        _ = form.all {
            $0.hasSuffix("Arn") || $0.hasSuffix(".Charset") || $0 == "Version" || $0 == "ConfigurationSetName"
        }
        try form.end()
        try mail.check()
        try SESAPI.refuseTestAddress(mail)
        return MailCall(mail)
    }

    private func list(_ name: String, _ form: inout FormReader, _ suffix: String = "") throws(RequestError) -> [String]
    {
        let prefix = "\(name).member."
        return try form.texts { key in
            // An empty list comes as its bare name.
            if key == name { return true }
            guard key.hasPrefix(prefix), key.hasSuffix(suffix) else { return false }
            return key.dropFirst(prefix.count).dropLast(suffix.count).allSatisfy(\.isNumber)
        }
    }

    func answer(_ results: [Result<AcceptedMail, RequestError>], to call: MailCall, _ request: MailAPIRequest)
        -> MailAPIAnswer
    {
        let isRaw = request.body.withBytes(0..<min(request.body.count, 4096)) { bytes in
            String(decoding: bytes, as: UTF8.self).contains("Action=SendRawEmail")
        }
        let (action, id) = (isRaw ? "SendRawEmail" : "SendEmail", (try? results[0].get())?.id ?? "")
        return xml(
            200,
            "<\(action)Response xmlns=\"\(SESQueryAPI.space)\"><\(action)Result><MessageId>\(id)</MessageId></\(action)Result>"
                + "<ResponseMetadata><RequestId>\(id)</RequestId></ResponseMetadata></\(action)Response>")
    }

    private static let space = "http://ses.amazonaws.com/doc/2010-12-01/"

    func answer(_ error: RequestError) -> MailAPIAnswer {
        let (status, code) =
            switch error.kind {
            case .malformed, .tooLarge, .otherContent: (400, "InvalidParameterValue")
            case .refusedContent, .suppressedRecipient: (400, "MessageRejected")
            case .missingKey: (403, "MissingAuthenticationToken")
            case .wrongKey: (403, "InvalidClientTokenId")
            case .wrongSignature: (403, "SignatureDoesNotMatch")
            case .foreignSender: (400, "MailFromDomainNotVerifiedException")
            case .unknownTemplate: (400, "TemplateDoesNotExist")
            case .tooFast: (400, "Throttling")
            case .notNow: (503, "ServiceUnavailable")
            case .notFound: (400, "InvalidAction")
            case .wrongMethod: (405, "InvalidAction")
            }
        let text = error.sentence.xmlEscaped
        return xml(
            status,
            "<ErrorResponse xmlns=\"\(SESQueryAPI.space)\"><Error><Type>\(status < 500 ? "Sender" : "Receiver")</Type>"
                + "<Code>\(code)</Code><Message>\(text)</Message></Error><RequestId>0</RequestId></ErrorResponse>")
    }

    private func xml(_ status: Int, _ text: String) -> MailAPIAnswer {
        var answer = MailAPIAnswer(status: status)
        answer.contentType = "text/xml"
        answer.body = Array(text.utf8)
        return answer
    }
}
