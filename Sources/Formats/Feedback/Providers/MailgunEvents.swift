package import Primitives
internal import SMTP

/// Reads Mailgun's webhooks. A request has one event, and an HMAC over a timestamp and a token.
package enum MailgunEvents {
    /// The maximum age of a signature, which limits replay attacks. Mailgun itself retries for eight hours.
    static let maximumSignatureAge = Duration.hours(24)
    private static let messageIDKey = "baton-id"

    /// A header field with Baton's message id, which Mailgun returns in its events. An `X-Mailgun-Variables` field that the
    /// application added still applies too (documentation.mailgun.com, 'Attaching Metadata to Messages').
    package static func headerField(naming message: MessageID) -> String {
        "X-Mailgun-Variables: {\"\(messageIDKey)\": \"\(message)\"}\r\n"
    }

    package static func read(_ request: EventRequest, secret: [UInt8], at now: WallTime) -> EventsParseResult {
        guard let json = JSON(parsing: request.body, maximumValues: JSON.maximumUnverifiedValues),
            let signature = json["signature"]
        else {
            return .forged("no signature")
        }
        let (timestamp, token) = (signature["timestamp"].string, signature["token"].string)
        let expected = hmacSHA256(key: secret, Array((timestamp + token).utf8))
        guard
            constantTimeEqual(Array(hexadecimal(expected).utf8), Array(signature["signature"].string.lowercased().utf8))
        else { return .forged("the signature does not match the key in secretFile") }
        guard let signedAt = WallTime(seconds: Double(timestamp)), now - signedAt <= maximumSignatureAge,
            signedAt - now <= .hours(1)
        else {
            return .forged("the signature's timestamp \(timestamp) is too old or in the future")
        }
        guard let event = json["event-data"] else { return .malformed("expected event-data") }
        var report = ReportedEvent(recipient: event["recipient"].string)
        let status = event["delivery-status"]
        let words = status?["message"].string ?? ""
        report.set(
            reply: words.isEmpty ? status?["description"].string ?? "" : words,
            status: status?["enhanced-code"].string ?? "")
        if report.code == nil, let code = status?["code"]?.double.flatMap({ Int(exactly: $0) }), code >= 200 {
            let isMailgunsOwn = code >= 600 || code == 498 || code == 499
            if isMailgunsOwn { report.enhanced = nil } else { report.code = code }
        }
        if report.text.isEmpty, report.code == nil {
            report.text = event["reject"]?["reason"].string ?? event["reason"].string
        }
        report.remoteHost = status?["mx-host"].string ?? ""
        report.messageID = ReportedEvent.bracketed(event["message"]?["headers"]?["message-id"].string ?? "")
        report.batonMessageID = ULID(text: event["user-variables"]?[messageIDKey].string ?? "").map(MessageID.init)
        report.eventID = event["id"].string
        report.occurredAt = WallTime(seconds: event["timestamp"]?.double)
        let type = event["event"].string
        let subtypes = type == "failed" ? [event["severity"].string, event["reason"].string] : []
        return EventTable.mailgun.classify([([type] + subtypes, report)])
    }
}
