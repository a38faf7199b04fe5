package import Primitives
internal import SMTP

/// Reads Postmark's webhooks. A request has one event and no signature, so a shared secret authenticates it.
package enum PostmarkEvents {
    private static let key = "baton-id"

    /// A header field with Baton's message id, which Postmark removes from the message and returns in its events. It is
    /// needed because Postmark's own id appears in no SMTP reply (postmarkapp.com, 'Custom metadata FAQ').
    package static func field(naming message: MessageID) -> String { "X-PM-Metadata-\(key): \(message)\r\n" }

    package static func read(_ request: EventRequest, secret: [UInt8]) -> EventsReading {
        guard SharedSecret.isGiven(secret, by: request) else {
            return .forged("expected the secret from secretFile, as user:password in the webhook URL or in a header")
        }
        guard let event = JSON(parsing: request.body) else { return .malformed("expected JSON") }
        let kind: FeedbackKind
        switch event["RecordType"].string {
        case "Delivery": kind = .delivered
        case "SpamComplaint": kind = .complained
        case "Bounce":
            switch event["Type"].string {
            case "SpamComplaint": kind = .complained
            case "Transient", "DnsError": kind = .deferred
            case "AutoResponder", "AddressChange", "Subscribe", "Unsubscribe", "ChallengeVerification", "OpenRelayTest":
                return .events([], others: 1)
            default: kind = .bounced
            }
        case "": return .malformed("expected RecordType")
        default: return .events([], others: 1)
        }
        let recipient = event["Recipient"].string.isEmpty ? event["Email"].string : event["Recipient"].string
        var report = ReportedEvent(kind, recipient: recipient)
        let details = event["Details"].string
        report.set(reply: details.isEmpty ? event["Description"].string : details)
        report.isHardBounce = event["Type"].string == "HardBounce"
        report.remoteID = event["MessageID"].string
        report.sentID = ULID(text: event["Metadata"]?[key].string ?? "").map(MessageID.init)
        report.eventID = event["ID"].string
        report.at = ["DeliveredAt", "BouncedAt"].lazy.compactMap { WallTime(timestamp: event[$0].string) }.first
        return .events([report], others: 0)
    }
}

/// Authenticates a request by a secret that it carries in a header.
enum SharedSecret {
    /// Accepts the secret as `Authorization: Bearer SECRET`, as the `user:password` of `Authorization: Basic`, or as
    /// `X-Feedback-Secret`.
    static func isGiven(_ secret: [UInt8], by request: EventRequest) -> Bool {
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
