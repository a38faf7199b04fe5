internal import Primitives
internal import SMTP

/// Reads Amazon SES's published events (`eventType`) and its similar feedback notifications (`notificationType`).
package enum SESEvents {
    /// Reads the events of a notification. The caller must have verified its signature.
    package static func read(_ message: SNSMessage) -> EventsParseResult {
        // SES sends this test notification once to each new topic.
        if message.message.hasPrefix("Successfully validated SNS topic") { return .events([], others: 1) }
        guard let event = JSON(parsing: Array(message.message.utf8)) else {
            return .malformed(
                "the notification contains no JSON; check that raw message delivery is "
                    + "off and that the topic receives SES events")
        }
        let type = event["eventType"].string.isEmpty ? event["notificationType"].string : event["eventType"].string
        guard !type.isEmpty else { return .malformed("the notification is not an SES event") }
        let (mail, details) = (event["mail"], event[type.prefix(1).lowercased() + type.dropFirst()])
        let path = [type] + subtypes(of: type, details)
        let header = mail?["headers"].elements.first { $0["name"].string.lowercased() == "message-id" }
        let remoteID = mail?["messageId"].string ?? ""
        let messageID = ReportedEvent.bracketed(header?["value"].string ?? "")
        let time = WallTime(timestamp: details?["timestamp"].string ?? "")
        var found = reports(of: path, details, to: mail?["destination"].elements ?? [])
        for index in found.indices {
            (found[index].remoteID, found[index].messageID, found[index].occurredAt) = (remoteID, messageID, time)
            found[index].eventID = "\(message.id) \(index)"
        }
        return EventTable.ses.classify(found.map { (path, $0) })
    }

    private static func subtypes(of type: String, _ details: JSON?) -> [String] {
        func text(_ name: String) -> String { details?[name].string ?? "" }
        switch type {
        case "Bounce": return [text("bounceType"), text("bounceSubType")]
        case "DeliveryDelay": return [text("delayType")]
        case "Complaint":
            return [text("complaintSubType").isEmpty ? text("complaintFeedbackType") : text("complaintSubType")]
        case "Subscription":
            let (old, new) = (optOuts(details?["oldTopicPreferences"]), optOuts(details?["newTopicPreferences"]))
            return [old.contains("*") && !new.contains("*") || new.isSubset(of: old) ? "OptIn" : "OptOut"]
        default: return []
        }
    }

    /// The topics that a contact has left, and `*` for all.
    private static func optOuts(_ preferences: JSON?) -> Set<String> {
        let topics = preferences?["topicSubscriptionStatus"].elements ?? []
        var left = Set(topics.filter { $0["subscriptionStatus"].string == "OptOut" }.map { $0["topicName"].string })
        if case .bool(true)? = preferences?["unsubscribeAll"] { left.insert("*") }
        return left
    }

    private static func reports(of path: [String], _ details: JSON?, to destination: [JSON]) -> [ReportedEvent] {
        func list(_ name: String) -> [JSON] { details?[name].elements ?? [] }
        func reports(_ recipients: [JSON], _ text: String, isOneOfThem: Bool = false) -> [ReportedEvent] {
            recipients.map { one in
                var report = ReportedEvent(
                    recipient: ReportedEvent.address(in: one["emailAddress"]?.string ?? one.string))
                report.set(reply: one["diagnosticCode"].string, status: one["status"].string)
                if report.text.isEmpty, report.code == nil, report.enhanced == nil { report.set(reply: text) }
                if isOneOfThem, recipients.count > 1 {
                    (report.isOnlyRecorded, report.text) = (
                        true, "one of \(recipients.count) recipients: \(report.text)"
                    )
                }
                return report
            }
        }
        switch path[0] {
        case "Delivery": return reports(list("recipients"), details?["smtpResponse"].string ?? "")
        case "DeliveryDelay": return reports(list("delayedRecipients"), path[1])
        case "Bounce": return reports(list("bouncedRecipients"), "\(path[1]) bounce: \(path[2])")
        case "Complaint":
            // Mailbox providers hide who complained, so SES lists every recipient who might have.
            let isNew = details?["complaintSubType"].string.isEmpty ?? true
            return reports(list("complainedRecipients"), path[1], isOneOfThem: isNew)
        case "Subscription": return reports(destination, "", isOneOfThem: true)
        case "Reject", "Rendering Failure":
            return reports(destination, "rejected by SES: \(details?["reason"]?.string ?? path[0])")
        default: return [ReportedEvent(recipient: "")]
        }
    }
}
