internal import Primitives
internal import SMTP

/// Amazon SES v1, the query API. Its requests are forms, with list items named like `Destinations.member.1`.
struct SESQueryAPI: MailAPI {
    private static let sendActionNames = ["SendRawEmail", "SendEmail", "SendTemplatedEmail", bulkAction]
    private static let bulkAction = "SendBulkTemplatedEmail"

    func read(_ request: MailAPIRequest) throws(RequestError) -> MailCall {
        var form = try FormReader(request)
        let action = try form.text("Action") ?? ""
        guard SESQueryAPI.sendActionNames.contains(action) else {
            let names = SESQueryAPI.sendActionNames.joined(separator: ", ")
            throw RequestError(.notFound, "Action", "expected one of \(names), got \"\(action)\"")
        }
        var mail = MailRequest()
        mail.from = try Mailbox.parseSingle(try form.text("Source"), "Source")
        if action == "SendRawEmail" {
            mail.to = try Mailbox.parseList(try list("Destinations", &form), "Destinations")
            guard let data = try form.readSingleField("RawMessage.Data") else {
                throw RequestError(.malformed, "RawMessage.Data", "is missing")
            }
            try mail.setRaw(MessagePart(EncodedContent(text: data.value, isBase64: true), data.name))
        } else {
            mail.replyTo = try Mailbox.parseList(try list("ReplyToAddresses", &form), "ReplyToAddresses")
            mail.envelopeSender = try Mailbox.parseSingle(try form.text("ReturnPath"), "ReturnPath")?.address
            try readDestination("Destination", &form, into: &mail)
        }
        if action == "SendEmail" {
            mail.subject = try form.text("Message.Subject.Data")
            mail.text = try form.messageBody("Message.Body.Text.Data")
            mail.html = try form.messageBody("Message.Body.Html.Data")
        } else if action != "SendRawEmail" {
            guard let name = try form.text("Template") else { throw RequestError(.malformed, "Template", "is missing") }
            mail.template.library = request.templates
            mail.template.setName(name, "Template")
            for field in ["TemplateData", "DefaultTemplateData"] { try readTemplateData(field, &form, into: &mail) }
        }
        mail.labels = try tags("Tags", &form) + tags("DefaultTags", &form)
        _ = form.readFields {
            $0.hasSuffix("Arn") || $0.hasSuffix(".Charset") || $0 == "Version" || $0 == "ConfigurationSetName"
        }
        if action != SESQueryAPI.bulkAction { try form.rejectUnreadFields() }
        var call =
            action == SESQueryAPI.bulkAction
            ? try readBulk(mail, &form, request) : try SESAPI.makeMailCall(mail, request)
        call.sesAction = action
        return call
    }

    private func readBulk(_ common: MailRequest, _ form: inout FormReader, _ request: MailAPIRequest)
        throws(RequestError)
        -> MailCall
    {
        var (common, call) = (common, MailCall(isAllOrNothing: false, maximumMessageSize: request.maximumMessageSize))
        SESAPI.setTrackingPlaceholders(in: &common)
        try common.prepareForCopies()
        for number in 1...SESAPI.maximumBulkEntries {
            let entry = "Destinations.member.\(number)."
            guard !form.readFields({ $0.hasPrefix(bytes: entry) }).isEmpty else { break }
            try call.add { () throws(RequestError) in
                var mail = common
                try readDestination(entry + "Destination", &form, into: &mail)
                try readTemplateData(entry + "ReplacementTemplateData", &form, into: &mail)
                mail.labels = try mail.labels.replacing(with: tags(entry + "ReplacementTags", &form))
                mail.takeTagsFromLabels()
                return mail
            }
        }
        guard !call.messages.isEmpty,
            form.readFields("Destinations.member.\(SESAPI.maximumBulkEntries + 1).Destination.ToAddresses.member.1")
                .isEmpty
        else {
            throw RequestError(.malformed, "Destinations", "expected 1 to \(SESAPI.maximumBulkEntries) entries")
        }
        try form.rejectUnreadFields()
        return call
    }

    private func readDestination(_ name: String, _ form: inout FormReader, into mail: inout MailRequest)
        throws(RequestError)
    {
        mail.to = try Mailbox.parseList(try list("\(name).ToAddresses", &form), "\(name).ToAddresses")
        mail.cc = try Mailbox.parseList(try list("\(name).CcAddresses", &form), "\(name).CcAddresses")
        mail.bcc = try Mailbox.parseList(try list("\(name).BccAddresses", &form), "\(name).BccAddresses")
    }

    private func readTemplateData(_ name: String, _ form: inout FormReader, into mail: inout MailRequest)
        throws(RequestError)
    {
        guard let data = try form.readSingleField(name), !data.value.isEmpty else { return }
        mail.template.addData(try JSONNode(document: data.value, name), name)
    }

    private func tags(_ name: String, _ form: inout FormReader) throws(RequestError) -> [NamedValue] {
        let fields = try form.pairs(prefix: "\(name).member.")
        let values = Dictionary(fields.map { ($0.name, $0.value) }) { $1 }
        return fields.compactMap { key, name in
            key.removing(suffix: ".Name").map { (name, values["\($0).Value"] ?? "") }
        }
    }

    private func list(_ name: String, _ form: inout FormReader) throws(RequestError) -> [String] {
        try form.texts { $0.removing(prefix: "\(name).member.")?.allSatisfy(\.isNumber) == true }
    }

    func answer(_ results: [Result<AcceptedMail, RequestError>], to call: MailCall, _ request: MailAPIRequest)
        -> MailAPIAnswer
    {
        let (action, id) = (call.sesAction, results.lazy.compactMap { try? $0.get() }.first?.id ?? "")
        let content =
            action == SESQueryAPI.bulkAction
            ? "<Status>\(results.map(status).joined())</Status>" : "<MessageId>\(id)</MessageId>"
        return xml(
            200,
            "<\(action)Response xmlns=\"\(SESQueryAPI.namespace)\"><\(action)Result>\(content)</\(action)Result>"
                + "<ResponseMetadata><RequestId>\(id)</RequestId></ResponseMetadata></\(action)Response>")
    }

    private func status(of result: Result<AcceptedMail, RequestError>) -> String {
        switch result {
        case .success(let mail): return "<member><Status>Success</Status><MessageId>\(mail.id)</MessageId></member>"
        case .failure(let error):
            let code =
                switch error.kind {
                case .malformed: "InvalidParameterValue"
                case .foreignSender: "MailFromDomainNotVerified"
                case .unknownTemplate: "TemplateDoesNotExist"
                case .tooFast: "AccountThrottled"
                case .notNow: "TransientFailure"
                default: "MessageRejected"
                }
            return "<member><Status>\(code)</Status><Error>\(error.textWithField.xmlEscaped)</Error></member>"
        }
    }

    private static let namespace = "http://ses.amazonaws.com/doc/2010-12-01/"

    func answer(_ error: RequestError) -> MailAPIAnswer {
        let (status, code) =
            switch error.kind {
            case .malformed, .tooLarge, .otherContent: (400, "InvalidParameterValue")
            case .refusedContent, .suppressedRecipient, .foreignSender: (400, "MessageRejected")
            case .missingKey: (403, "MissingAuthenticationToken")
            case .wrongKey: (403, "InvalidClientTokenId")
            case .wrongSignature: (403, "SignatureDoesNotMatch")
            case .unknownTemplate: (400, "TemplateDoesNotExist")
            case .alreadyExists: (400, "AlreadyExists")
            case .tooFast: (400, "Throttling")
            case .notNow: (503, "ServiceUnavailable")
            case .notFound: (400, "InvalidAction")
            case .wrongMethod: (405, "InvalidAction")
            }
        let text = SESAPI.errorMessage(error).xmlEscaped
        return xml(
            status,
            "<ErrorResponse xmlns=\"\(SESQueryAPI.namespace)\"><Error><Type>\(status < 500 ? "Sender" : "Receiver")</Type>"
                + "<Code>\(code)</Code><Message>\(text)</Message></Error><RequestId>0</RequestId></ErrorResponse>")
    }

    private func xml(_ status: Int, _ text: String) -> MailAPIAnswer {
        var answer = MailAPIAnswer(status: status)
        answer.contentType = "text/xml"
        answer.body = Array(text.utf8)
        return answer
    }
}
