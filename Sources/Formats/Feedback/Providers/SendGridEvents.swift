internal import Primitives
internal import SMTP

/// Reads SendGrid's signed event webhook (ECDSA P-256 over the timestamp header and the body).
package enum SendGridEvents {
    /// One of the fixed reasons that SendGrid gives in brackets when it defers mail by itself.
    static let throttlingReason = "IPs were throttled by recipient server"

    package static func read(_ request: EventRequest, key: PublicKey) -> EventsParseResult {
        guard let given = request.header("x-twilio-email-event-webhook-signature"),
            let timestamp = request.header("x-twilio-email-event-webhook-timestamp"),
            let signature = Base64.decode(Array(given.utf8)),
            key.verifies(signature, of: Array(timestamp.utf8) + request.body, .sha256)
        else { return .forged("the signature is missing or does not match the key in publicKeyFile") }
        guard case .list(let items)? = JSON(parsing: request.body) else {
            return .malformed("expected a list of events")
        }
        return EventTable.sendGrid.classify(items.map { ([$0["event"].string, subtype(of: $0)], reportedEvent($0)) })
    }

    private static func subtype(of item: JSON) -> String {
        switch item["event"].string {
        case "bounce": item["type"].string
        case "dropped": item["reason"].string
        case "deferred" where replyText(of: item).contains(bytes: throttlingReason): throttlingReason
        default: ""
        }
    }

    private static func replyText(of item: JSON) -> String {
        item["reason"].string.isEmpty ? item["response"].string : item["reason"].string
    }

    private static func reportedEvent(_ item: JSON) -> ReportedEvent {
        var report = ReportedEvent(recipient: item["email"].string)
        report.set(reply: replyText(of: item), status: item["status"].string)
        report.occurredAt = WallTime(seconds: item["timestamp"]?.double)
        report.eventID = item["sg_event_id"].string
        report.remoteID = remoteID(item["sg_message_id"].string)
        report.messageID = ReportedEvent.bracketed(item["smtp-id"].string)
        return report
    }

    /// Strips the server names from the end of `sg_message_id`, which leaves the id that SendGrid gave in its `250` reply.
    private static func remoteID(_ text: String) -> String {
        for mark in [".filter", ".recvd"] {
            if let end = text.firstRange(of: mark) { return String(text[..<end.lowerBound]) }
        }
        return text
    }
}
