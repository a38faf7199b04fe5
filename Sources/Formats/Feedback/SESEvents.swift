internal import Primitives
internal import SMTP

/// Reads Amazon SES's published events (`eventType`) and its similar feedback notifications (`notificationType`).
package enum SESEvents {
    /// Reads the events of a notification. The caller must have verified its signature.
    package static func read(_ message: SNSMessage) -> EventsReading {
        // SES sends this test notification once to each new topic.
        if message.message.hasPrefix("Successfully validated SNS topic") { return .events([], others: 1) }
        guard let event = JSON(parsing: Array(message.message.utf8)) else {
            return .malformed(
                "the notification contains no JSON; check that raw message delivery is "
                    + "off and that the topic receives SES events")
        }
        let type = event["eventType"].string.isEmpty ? event["notificationType"].string : event["eventType"].string
        var found: [ReportedEvent] = []
        switch type {
        case "Bounce":
            let bounce = event["bounce"]
            let (kind, subtype) = (bounce?["bounceType"].string ?? "", bounce?["bounceSubType"].string ?? "")
            let time = WallTime(timestamp: bounce?["timestamp"].string ?? "")
            for one in bounce?["bouncedRecipients"].elements ?? [] {
                var report = ReportedEvent(.bounced, recipient: one["emailAddress"].string)
                report.set(reply: one["diagnosticCode"].string, status: one["status"].string)
                // The other permanent subtypes mean that SES attempted no delivery, because of its own suppression lists.
                report.isHardBounce = kind == "Permanent" && ["General", "NoEmail"].contains(subtype)
                if report.text.isEmpty {
                    report.text = "\(kind) bounce: \(subtype)"
                    // A transient bounce without a code is often an out-of-office reply, so the message arrived.
                    if kind == "Transient", report.code == nil {
                        (report.kind, report.isOnlyRecorded) = (.deferred, true)
                    }
                }
                report.at = time
                found.append(report)
            }
        case "Complaint":
            let complaint = event["complaint"]
            let recipients = complaint?["complainedRecipients"].elements ?? []
            let feedbackType = complaint?["complaintFeedbackType"].string ?? ""
            guard ReceivedReport.isComplaint(feedbackType: feedbackType) else { return .events([], others: 1) }
            let time = WallTime(timestamp: complaint?["timestamp"].string ?? "")
            for one in recipients {
                var report = ReportedEvent(.complained, recipient: one["emailAddress"].string)
                report.text = feedbackType
                // Mailbox providers hide who complained, so SES lists every recipient who might have.
                if recipients.count > 1 {
                    report.isOnlyRecorded = true
                    report.text = "one of \(recipients.count) recipients: \(report.text)"
                }
                report.at = time
                found.append(report)
            }
        case "Delivery":
            let delivery = event["delivery"]
            let reply = delivery?["smtpResponse"].string ?? ""
            let time = WallTime(timestamp: delivery?["timestamp"].string ?? "")
            for one in delivery?["recipients"].elements ?? [] {
                var report = ReportedEvent(.delivered, recipient: one.string)
                report.set(reply: reply)
                report.at = time
                found.append(report)
            }
        case "DeliveryDelay":
            let delay = event["deliveryDelay"]
            let delayType = delay?["delayType"].string ?? ""
            let time = WallTime(timestamp: delay?["timestamp"].string ?? "")
            for one in delay?["delayedRecipients"].elements ?? [] {
                var report = ReportedEvent(.deferred, recipient: one["emailAddress"].string)
                report.set(reply: one["diagnosticCode"].string, status: one["status"].string)
                if report.text.isEmpty { report.text = delayType }
                report.at = time
                found.append(report)
            }
        case "Reject":
            // SES rejected the message because it found a virus, so no recipient got it.
            let reason = event["reject"]?["reason"].string ?? ""
            for one in event["mail"]?["destination"].elements ?? [] {
                var report = ReportedEvent(.bounced, recipient: one.string)
                report.text = "rejected by SES: \(reason)"
                found.append(report)
            }
        case "": return .malformed("the notification is not an SES event")
        default: return .events([], others: 1)
        }
        guard found.count <= EventsReading.maximumEvents else { return .malformed("too many recipients") }
        let mail = event["mail"]
        let header = mail?["headers"].elements.first { $0["name"].string.lowercased() == "message-id" }
        let remoteID = mail?["messageId"].string ?? ""
        let messageID = ReportedEvent.bracketed(header?["value"].string ?? "")
        for index in found.indices {
            found[index].remoteID = remoteID
            found[index].messageID = messageID
            found[index].eventID = "\(message.id) \(index)"
        }
        return .events(found, others: 0)
    }
}
