internal import Primitives
internal import SMTP

/// Reads SendGrid's signed event webhook (ECDSA P-256 over the timestamp header and the body).
package enum SendGridEvents {
    package static func read(_ request: EventRequest, key: PublicKey) -> EventsReading {
        guard let given = request.header("x-twilio-email-event-webhook-signature"),
            let timestamp = request.header("x-twilio-email-event-webhook-timestamp"),
            let signature = Base64.decode(Array(given.utf8)),
            key.verifies(signature, of: Array(timestamp.utf8) + request.body, .sha256)
        else { return .forged("the signature is missing or does not match the key in publicKeyFile") }
        guard case .list(let items)? = JSON(parsing: request.body) else {
            return .malformed("expected a list of events")
        }
        guard items.count <= EventsReading.maximumEvents else { return .malformed("too many events") }
        var found: [ReportedEvent] = []
        for item in items {
            let kind: FeedbackKind
            switch item["event"].string {
            case "delivered": kind = .delivered
            case "deferred": kind = .deferred
            case "bounce", "dropped": kind = .bounced
            case "spamreport": kind = .complained
            default: continue
            }
            var report = ReportedEvent(kind, recipient: item["email"].string)
            let words = item["reason"].string.isEmpty ? item["response"].string : item["reason"].string
            report.set(reply: words, status: item["status"].string)
            // SendGrid's other bounce types, "blocked" and "expired", are not hard bounces.
            report.isHardBounce = item["event"].string == "bounce" && item["type"].string == "bounce"
            report.at = WallTime(seconds: item["timestamp"]?.double)
            report.eventID = item["sg_event_id"].string
            report.remoteID = remoteID(item["sg_message_id"].string)
            report.messageID = ReportedEvent.bracketed(item["smtp-id"].string)
            found.append(report)
        }
        return .events(found, others: items.count - found.count)
    }

    /// Strips the server names from the end of `sg_message_id`, which leaves the id that SendGrid gave in its `250` reply.
    private static func remoteID(_ text: String) -> String {
        for mark in [".filter", ".recvd"] {
            if let end = text.firstRange(of: mark) { return String(text[..<end.lowerBound]) }
        }
        return text
    }
}
