package import Primitives
internal import SMTP

/// Reads Baton's own event format, which an adapter can send for an upstream without a supported format. It is a list
/// of `{event, messageId | remoteId | sender, recipient, reason, at}`, optionally with `id`, `status` and `remoteHost`.
///
/// `event` is `delivered`, `deferred`, `bounced`, `complained` or `unsubscribed`. `reason` is an SMTP reply, with or
/// without its codes.
/// `sender` is the tagged envelope sender that the upstream saw, and `at` is an RFC 3339 time.
package enum NativeFormatEvents {
    package static func read(
        _ request: EventRequest, secret: [UInt8], tags: EnvelopeTags?, at now: WallTime
    ) -> EventsParseResult {
        guard SharedSecret.isPresented(secret, by: request) else {
            return .forged("expected Authorization: Bearer with the secret from secretFile")
        }
        let items: [JSON]
        switch JSON(parsing: request.body) {
        case .list(let list)?: items = list
        case .members(let members)?: items = [.members(members)]
        default: return .malformed("expected a list of events such as [{\"event\": \"bounced\", …}]")
        }
        guard items.count <= EventsParseResult.maximumEvents else { return .malformed("too many events") }
        var found: [ReportedEvent] = []
        for (index, item) in items.enumerated() {
            guard let kind = FeedbackKind(rawValue: item["event"].string) else {
                let names = FeedbackKind.allCases.map(\.rawValue).joined(separator: ", ")
                return .malformed("[\(index)].event: expected one of \(names), got \"\(item["event"].string)\"")
            }
            var report = ReportedEvent(kind, recipient: item["recipient"].string)
            report.set(reply: item["reason"].string, status: item["status"].string)
            report.messageID = ReportedEvent.bracketed(item["messageId"].string)
            report.remoteID = item["remoteId"].string
            report.eventID = item["id"].string
            report.remoteHost = item["remoteHost"].string
            report.occurredAt = WallTime(timestamp: item["at"].string)
            if case .valid(let tag)? = tags?.verify(Address(parsed: Array(item["sender"].string.utf8)), at: now) {
                report.tag = tag
            }
            guard !report.messageID.isEmpty || !report.remoteID.isEmpty || report.tag != nil else {
                return .malformed("[\(index)]: expected messageId, remoteId or a tagged sender")
            }
            guard !report.recipient.isEmpty || report.tag?.recipient != nil else {
                return .malformed("[\(index)].recipient: expected an address")
            }
            found.append(report)
        }
        return .events(found, others: 0)
    }
}
