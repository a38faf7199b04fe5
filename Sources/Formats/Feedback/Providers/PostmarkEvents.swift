package import Primitives
internal import SMTP

/// Reads Postmark's webhooks. A request has one event and no signature, so a shared secret authenticates it.
package enum PostmarkEvents {
    private static let messageIDKey = "baton-id"

    /// A header field with Baton's message id, which Postmark removes from the message and returns in its events. It is
    /// needed because Postmark's own id appears in no SMTP reply (postmarkapp.com, 'Custom metadata FAQ').
    package static func headerField(naming message: MessageID) -> String {
        "X-PM-Metadata-\(messageIDKey): \(message)\r\n"
    }

    package static func read(_ request: EventRequest, secret: [UInt8]) -> EventsParseResult {
        guard SharedSecret.isPresented(secret, by: request) else {
            return .forged("expected the secret from secretFile, as user:password in the webhook URL or in a header")
        }
        guard let event = JSON(parsing: request.body) else { return .malformed("expected JSON") }
        guard !event["RecordType"].string.isEmpty else { return .malformed("expected RecordType") }
        let recipient = event["Recipient"].string.isEmpty ? event["Email"].string : event["Recipient"].string
        var report = ReportedEvent(recipient: recipient)
        let details = event["Details"].string
        report.set(reply: details.isEmpty ? event["Description"].string : details)
        report.remoteID = event["MessageID"].string
        report.batonMessageID = ULID(text: event["Metadata"]?[messageIDKey].string ?? "").map(MessageID.init)
        report.eventID = event["ID"].string
        report.occurredAt =
            ["DeliveredAt", "BouncedAt", "ChangedAt"].lazy.compactMap { WallTime(timestamp: event[$0].string) }.first
        return EventTable.postmark.classify([([event["RecordType"].string] + subtypes(of: event), report)])
    }

    private static func subtypes(of event: JSON) -> [String] {
        switch (event["RecordType"].string, event["SuppressSending"]) {
        case ("Bounce", _) where event["Type"].string == "SMTPApiError":
            // The API's error code appears only in the text, as in `ErrorCode: '406', Message: …`.
            let text = ["Details", "Content"].map {
                event[$0].string.truncated(toBytes: ReportedEvent.maximumTextLength)
            }
            .joined()
            let rest = text.split(bytes: "ErrorCode: '", omittingEmptySubsequences: false).dropFirst().first ?? ""
            return ["SMTPApiError", String(rest.prefix(while: \.isNumber))]
        case ("Bounce", _): return [event["Type"].string]
        case ("SubscriptionChange", .bool(true)?): return [event["SuppressionReason"].string]
        default: return []
        }
    }
}

/// Authenticates a request by a secret that it carries in a header.
enum SharedSecret {
    /// Accepts the secret as `Authorization: Bearer SECRET`, as the `user:password` of `Authorization: Basic`, or as
    /// `X-Feedback-Secret`.
    static func isPresented(_ secret: [UInt8], by request: EventRequest) -> Bool {
        guard !secret.isEmpty else { return false }
        if let given = request.header("x-feedback-secret"), constantTimeEqual(Array(given.utf8), secret) { return true }
        let words = (request.header("authorization") ?? "").split(separator: " ", maxSplits: 1)
        guard words.count == 2 else { return false }
        switch words[0].lowercased() {
        case "bearer": return constantTimeEqual(Array(words[1].utf8), secret)
        case "basic": return Base64.decode(Array(words[1].utf8)).map { constantTimeEqual($0, secret) } ?? false
        default: return false
        }
    }
}
