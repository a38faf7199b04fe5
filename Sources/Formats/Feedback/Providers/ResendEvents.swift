package import Primitives
internal import SMTP

/// Reads Resend's webhooks. A request has one event, which Svix signs (docs.svix.com, 'Verifying Webhooks Manually').
package enum ResendEvents {
    /// How far a signature's time may be from this node's. A replayed event has no effect, so this allows for a wrong clock.
    private static let timestampTolerance = Duration.hours(24)

    /// The HMAC key in a signing secret; nil if the text is not one.
    package static func key(in secret: [UInt8]) -> [UInt8]? {
        let prefix = "whsec_".utf8
        return secret.starts(with: prefix) && secret.count > prefix.count
            ? Base64.decode(Array(secret.dropFirst(prefix.count))) : nil
    }

    package static func read(_ request: EventRequest, key: [UInt8], at now: WallTime) -> EventsParseResult {
        guard let id = request.header("svix-id"), let timestamp = request.header("svix-timestamp"),
            let signatures = request.header("svix-signature")
        else { return .forged("no signature") }
        let expected =
            Array("v1,".utf8) + Base64.encode(hmacSHA256(key: key, Array("\(id).\(timestamp).".utf8) + request.body))
        // There are several while the secret is being rotated.
        guard signatures.utf8.split(separator: 0x20).contains(where: { constantTimeEqual(Array($0), expected) }) else {
            return .forged("the signature does not match the key in secretFile")
        }
        guard let signedAt = WallTime(seconds: Double(timestamp)),
            max(now - signedAt, signedAt - now) <= timestampTolerance
        else {
            return .forged("the signature's timestamp \(timestamp) is too old or in the future")
        }
        guard let event = JSON(parsing: request.body), let data = event["data"] else {
            return .malformed("expected JSON with type and data")
        }
        var report = reportedEvent(data)
        (report.eventID, report.occurredAt) = (id, WallTime(timestamp: event["created_at"].string))
        return EventTable.resend.classify([(typePath(of: event["type"].string, data), report)])
    }

    private static func typePath(of type: String, _ data: JSON) -> [String] {
        switch type {
        case "email.bounced":
            // The documentation uses both words.
            let kind = (data["bounce"]?["type"]).string
            return [type, kind == "Temporary" ? "Transient" : kind, (data["bounce"]?["subType"]).string]
        case "email.failed": return [type, (data["failed"]?["reason"]).string]
        case "email.suppressed": return [type, (data["suppressed"]?["type"]).string]
        default: return [type.hasPrefix(bytes: "email.") ? type : type.split(atFirst: ".")?.before ?? type]
        }
    }

    private static func reportedEvent(_ data: JSON) -> ReportedEvent {
        let addressees = data["to"].elements
        var report = ReportedEvent(
            recipient: addressees.count == 1 ? ReportedEvent.address(in: addressees[0].string) : "")
        let bounce = data["bounce"]
        let texts = [
            bounce?["diagnosticCode"].elements.first, bounce?["message"], data["suppressed"]?["message"],
            data["failed"]?["reason"],
        ]
        report.set(reply: texts.map(\.string).first { !$0.isEmpty } ?? "")
        report.remoteID = data["email_id"].string
        report.messageID = ReportedEvent.bracketed(data["message_id"].string)
        return report
    }
}
