package import Primitives
internal import SMTP

/// Mailgun's webhooks: one event, with an HMAC over a timestamp and a token.
package enum MailgunEvents {
    /// Older signatures may be replayed by somebody else; Mailgun itself tries again for eight hours.
    static let age = Duration.hours(24)
    private static let key = "baton-id"

    /// A field of the header whose content Mailgun returns with its events. An application's own fields of this name count
    /// beside it (documentation.mailgun.com, 'Attaching Metadata to Messages').
    package static func field(naming message: MessageID) -> String {
        "X-Mailgun-Variables: {\"\(key)\": \"\(message)\"}\r\n"
    }

    package static func read(_ request: EventRequest, secret: [UInt8], at now: WallTime) -> EventsReading {
        guard let json = JSONValue(request.body), let signature = json["signature"] else {
            return .forged("no signature")
        }
        let (timestamp, token) = (signature["timestamp"].text, signature["token"].text)
        let expected = hmacSHA256(key: secret, Array((timestamp + token).utf8))
        guard constantTimeEqual(Array(hexadecimal(expected).utf8), Array(signature["signature"].text.lowercased().utf8))
        else { return .forged("the signature does not match the key in secretFile") }
        guard let made = WallTime(seconds: Double(timestamp)), now - made <= age, made - now <= .hours(1) else {
            return .forged("the signature's timestamp \(timestamp) is too old or in the future")
        }
        guard let event = json["event-data"] else { return .malformed("expected event-data") }
        let kind: FeedbackKind
        switch event["event"].text {
        case "delivered": kind = .delivered
        case "failed": kind = event["severity"].text == "temporary" ? .deferred : .bounced
        case "rejected": kind = .bounced
        case "complained": kind = .complained
        default: return .events([], others: 1)
        }
        var report = ReportedEvent(kind, recipient: event["recipient"].text)
        let status = event["delivery-status"]
        let words = status?["message"].text ?? ""
        report.set(
            reply: words.isEmpty ? status?["description"].text ?? "" : words,
            status: status?["enhanced-code"].text ?? "")
        // Codes from 600 on are Mailgun's own.
        if report.code == nil, let code = status?["code"]?.number.flatMap({ Int(exactly: $0) }),
            (200..<600).contains(code)
        {
            report.code = code
        }
        if report.text.isEmpty { report.text = event["reject"]?["reason"].text ?? event["reason"].text }
        report.remoteHost = status?["mx-host"].text ?? ""
        report.messageID = ReportedEvent.bracketed(event["message"]?["headers"]?["message-id"].text ?? "")
        report.sentID = ULID(text: event["user-variables"]?[key].text ?? "").map(MessageID.init)
        report.eventID = event["id"].text
        report.at = WallTime(seconds: event["timestamp"]?.number)
        return .events([report], others: 0)
    }
}
