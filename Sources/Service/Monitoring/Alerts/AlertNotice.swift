internal import ClusterStatus
internal import Primitives

/// One notification about a batch of alerts, rendered in each channel format.
struct AlertNotice {
    let alerts: [Alert]
    let cluster, node: String

    var json: JSON {
        let items = alerts.map { alert in
            JSON.object(["status": .text(alert.status), "name": .text(alert.key.name), "nodes": .texts(alert.nodes)])
                .merging(alert.labels).merging(alert.annotations).merging(alert.timestampFields)
        }
        return .object(["cluster": .text(cluster), "node": .text(node), "alerts": .list(items)])
    }

    /// The body of `POST /api/v2/alerts`. The labels identify an alert, so they omit the node that sends it.
    var alertmanagerPayload: JSON {
        .list(
            alerts.map { alert in
                let labels = JSON.object([
                    "alertname": .text(alert.key.name), "service": .text("baton"), "cluster": .text(cluster),
                ])
                return JSON.object(["labels": labels.merging(alert.labels), "annotations": alert.annotations])
                    .merging(alert.timestampFields)
            })
    }

    /// The Slack message. Its text is escaped and in a code block, so that a quoted SMTP reply cannot mention users or add links.
    var slackPayload: JSON {
        // A backtick could end the block, and Slack has no escape for it. Its look-alike means nothing to a shell either.
        let text = lines.map { $0.xmlEscaped.replacing(bytes: "`", with: "\u{2cb}") }.joined(separator: "\n")
        return .object(["text": .text("\(subject.xmlEscaped)\n```\n\(text)```")])
    }

    var subject: String {
        let first = alerts.first.map { "\($0.key.name) \($0.status)" } ?? ""
        return "[baton \(cluster.percentEncoded.prefix(64))] \(first)"
            + (alerts.count > 1 ? " and \(alerts.count - 1) more" : "")
    }

    var lines: [String] {
        alerts.flatMap { alert in
            let details = [("reply", alert.reply), ("effect", alert.effect), ("remedy", alert.remedy)]
            return ["\(alert.ended == nil ? alert.key.severity : "resolved") \(alert.key.name): \(alert.summary)"]
                + details.filter { alert.ended == nil && !$1.isEmpty }.map { "  \($0): \($1)" } + [""]
        }.map { $0.escapingScalars { $0.isTerminalControl ? " " : nil } }
    }
}

extension Alert {
    fileprivate var status: String { ended == nil ? "firing" : "resolved" }
    fileprivate var labels: JSON {
        .object(["severity": .text(key.severity), "subject": .textUnlessEmpty(key.subject)])
    }

    fileprivate var annotations: JSON {
        .object([
            "summary": .text(summary), "reply": .textUnlessEmpty(reply), "effect": .textUnlessEmpty(effect),
            "remedy": .textUnlessEmpty(remedy),
        ])
    }

    fileprivate var timestampFields: JSON {
        .object([
            "startsAt": .text(WallTime(milliseconds: started).rfc3339),
            "endsAt": ended.map { .text(WallTime(milliseconds: $0).rfc3339) } ?? .absent,
        ])
    }
}
