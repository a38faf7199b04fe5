internal import Primitives
internal import SMTP

/// Amazon SES v1, the query API: `SendRawEmail` and `SendEmail`. Its lists are called `Destinations.member.1`.
struct SESQueryAPI: MailAPI {
    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        var form = try FormReader(request)
        let action = try form.text("Action") ?? ""
        guard action == "SendRawEmail" || action == "SendEmail" else {
            throw RequestError(.notFound, "Action", "expected SendRawEmail or SendEmail, got \"\(action)\"")
        }
        var mail = MailRequest()
        mail.from = try Mailbox.one(try form.text("Source"), "Source")
        if action == "SendRawEmail" {
            mail.to = try Mailbox.list(try list("Destinations", &form), "Destinations")
            guard let data = try form.single("RawMessage.Data") else {
                throw RequestError(.malformed, "RawMessage.Data", "is missing")
            }
            try mail.setRaw(MessagePart(BodyFile(text: data.value, isBase64: true), data.name))
        } else {
            mail.to = try Mailbox.list(try list("Destination.ToAddresses", &form), "Destination.ToAddresses")
            mail.cc = try Mailbox.list(try list("Destination.CcAddresses", &form), "Destination.CcAddresses")
            mail.bcc = try Mailbox.list(try list("Destination.BccAddresses", &form), "Destination.BccAddresses")
            mail.replyTo = try Mailbox.list(try list("ReplyToAddresses", &form), "ReplyToAddresses")
            mail.envelopeSender = try Mailbox.one(try form.text("ReturnPath"), "ReturnPath")?.address
            mail.subject = try form.text("Message.Subject.Data")
            mail.text = try form.body("Message.Body.Text.Data")
            mail.html = try form.body("Message.Body.Html.Data")
        }
        let tags = try form.pairs(prefix: "Tags.member.")
        let values = Dictionary(tags.map { ($0.name, $0.value) }) { $1 }
        for (key, name) in tags {
            if let member = key.removing(suffix: ".Name") {
                mail.labels.append((name, values["\(member).Value"] ?? ""))
            }
        }
        _ = form.all {
            $0.hasSuffix("Arn") || $0.hasSuffix(".Charset") || $0 == "Version" || $0 == "ConfigurationSetName"
        }
        try form.end()
        var call = try SESAPI.call(mail, request)
        call.action = action
        return call
    }

    private func list(_ name: String, _ form: inout FormReader) throws(RequestError) -> [String] {
        try form.texts { $0.removing(prefix: "\(name).member.")?.allSatisfy(\.isNumber) == true }
    }

    func answer(_ results: [Result<AcceptedMail, RequestError>], to call: MailCall, _ request: MailAPIRequest)
        -> MailAPIAnswer
    {
        let (action, id) = (call.action, (try? results[0].get())?.id ?? "")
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
            case .refusedContent, .suppressedRecipient, .foreignSender: (400, "MessageRejected")
            case .missingKey: (403, "MissingAuthenticationToken")
            case .wrongKey: (403, "InvalidClientTokenId")
            case .wrongSignature: (403, "SignatureDoesNotMatch")
            case .unknownTemplate: (400, "TemplateDoesNotExist")
            case .tooFast: (400, "Throttling")
            case .notNow: (503, "ServiceUnavailable")
            case .notFound: (400, "InvalidAction")
            case .wrongMethod: (405, "InvalidAction")
            }
        let text = SESAPI.wording(error).xmlEscaped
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
