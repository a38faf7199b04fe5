internal import Primitives
internal import SMTP

/// Amazon SES: event publishing (`eventType`) and feedback notifications (`notificationType`), which have the same parts.
package enum SESEvents {
    /// What a notification whose signature is good reports.
    package static func read(_ message: SNSMessage) -> EventsReading {
        // What SES says once to each new topic.
        if message.message.hasPrefix("Successfully validated SNS topic") { return .events([], others: 1) }
        guard let event = JSONValue(Array(message.message.utf8)) else {
            return .malformed(
                "the notification contains no JSON; check that raw message delivery is "
                    + "off and that the topic receives SES events")
        }
        let type = event["eventType"].text.isEmpty ? event["notificationType"].text : event["eventType"].text
        var found: [ReportedEvent] = []
        switch type {
        case "Bounce":
            let bounce = event["bounce"]
            for one in bounce?["bouncedRecipients"].elements ?? [] {
                var report = ReportedEvent(.bounced, recipient: one["emailAddress"].text)
                report.set(reply: one["diagnosticCode"].text, status: one["status"].text)
                if report.text.isEmpty {
                    let kind = bounce?["bounceType"].text ?? ""
                    report.text = "\(kind) bounce: \(bounce?["bounceSubType"].text ?? "")"
                    // Often an answer of somebody out of office: the message has arrived.
                    if kind == "Transient", report.code == nil {
                        (report.kind, report.isOnlyRecorded) = (.deferred, true)
                    }
                }
                report.at = WallTime(timestamp: bounce?["timestamp"].text ?? "")
                found.append(report)
            }
        case "Complaint":
            let complaint = event["complaint"]
            let recipients = complaint?["complainedRecipients"].elements ?? []
            guard ReceivedReport.isComplaint(feedbackType: complaint?["complaintFeedbackType"].text ?? "") else {
                return .events([], others: 1)
            }
            for one in recipients {
                var report = ReportedEvent(.complained, recipient: one["emailAddress"].text)
                report.text = complaint?["complaintFeedbackType"].text ?? ""
                // Providers hide who it was: SES lists all that it may have been.
                if recipients.count > 1 {
                    report.isOnlyRecorded = true
                    report.text = "one of \(recipients.count) recipients: \(report.text)"
                }
                report.at = WallTime(timestamp: complaint?["timestamp"].text ?? "")
                found.append(report)
            }
        case "Delivery":
            let delivery = event["delivery"]
            for one in delivery?["recipients"].elements ?? [] {
                var report = ReportedEvent(.delivered, recipient: one.text)
                report.set(reply: delivery?["smtpResponse"].text ?? "")
                report.at = WallTime(timestamp: delivery?["timestamp"].text ?? "")
                found.append(report)
            }
        case "DeliveryDelay":
            let delay = event["deliveryDelay"]
            for one in delay?["delayedRecipients"].elements ?? [] {
                var report = ReportedEvent(.deferred, recipient: one["emailAddress"].text)
                report.set(reply: one["diagnosticCode"].text, status: one["status"].text)
                if report.text.isEmpty { report.text = delay?["delayType"].text ?? "" }
                report.at = WallTime(timestamp: delay?["timestamp"].text ?? "")
                found.append(report)
            }
        case "Reject":
            // SES itself found a virus: nobody got it.
            for one in event["mail"]?["destination"].elements ?? [] {
                var report = ReportedEvent(.bounced, recipient: one.text)
                report.text = "rejected by SES: \(event["reject"]?["reason"].text ?? "")"
                found.append(report)
            }
        case "": return .malformed("the notification is not an SES event")
        default: return .events([], others: 1)
        }
        guard found.count <= EventsReading.maximumEvents else { return .malformed("too many recipients") }
        let mail = event["mail"]
        let header = mail?["headers"].elements.first { $0["name"].text.lowercased() == "message-id" }
        for index in found.indices {
            found[index].remoteID = mail?["messageId"].text ?? ""
            found[index].messageID = ReportedEvent.bracketed(header?["value"].text ?? "")
            found[index].eventID = "\(message.id) \(index)"
        }
        return .events(found, others: 0)
    }
}
