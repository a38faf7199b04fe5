internal import Crashes
package import Primitives
internal import SMTP

/// One signed POST to a webhook.
package struct WebhookRequest: Sendable {
    /// Complete header lines, without line endings.
    package var headers = ["Content-Type: application/json"]
    package var body: [UInt8] = []

    /// - Parameter events: One event, or several if the webhook uses batches. All must pass `Webhook.shouldReceive`.
    package init(_ events: [MailEvent], for webhook: Webhook, at now: WallTime) {
        let (event, timestamp) = (events[0], String(now.milliseconds / 1000))
        let mark = Activity.begin("webhook", of: event.message.id)
        defer { mark.end() }
        injectTrap(at: "webhook", ifNamedIn: [Array(event.recipient.utf8)])
        func list(_ format: (MailEvent) -> JSON) -> JSON {
            .list(events.map { event in Activity(.message, event.message.id.ulid, "webhook").run { format(event) } })
        }
        switch webhook.format {
        case .standard where webhook.batch > 1:
            let items = list(\.standardPayload)
            body =
                JSON.object(["type": .text("email.batch"), "timestamp": .text(event.time.rfc3339), "data": items]).bytes
            sign(as: "webhook", id: hexadecimal(Array(SHA256.hash(body).prefix(16))), webhook, now)
        case .standard:
            body = event.standardPayload.bytes
            sign(as: "webhook", id: event.id, webhook, now)
        case .resend:
            body = event.resendPayload?.bytes ?? []
            sign(as: "svix", id: event.id, webhook, now)
        case .sendgrid:
            body = list(\.sendGridPayload).bytes
            let signature = EllipticKey(webhook.secret.revealed)?.signature(of: Array(timestamp.utf8) + body) ?? ""
            headers.append("X-Twilio-Email-Event-Webhook-Timestamp: \(timestamp)")
            headers.append("X-Twilio-Email-Event-Webhook-Signature: \(signature)")
        case .mailgun:
            // Anymail uses the token as the event's id, so the token must be the same in every attempt.
            let token = String(hexadecimal(event.digest).prefix(50))
            let hash = hmacSHA256(key: Array(webhook.secret.revealed.utf8), Array((timestamp + token).utf8))
            let signature = JSON.object([
                "timestamp": .text(timestamp), "token": .text(token), "signature": .text(hexadecimal(hash)),
            ])
            body = JSON.object(["signature": signature, "event-data": event.mailgunPayload ?? .absent]).bytes
        case .postmark: body = event.postmarkPayload?.bytes ?? []
        case .ses:
            let id = event.id
            let notification = JSON.object([
                "Type": .text("Notification"), "MessageId": .text(id), "Timestamp": .text(event.time.rfc3339),
                "TopicArn": .text("arn:aws:sns:us-east-1:000000000000:\(webhook.name)"),
                "Message": .text(String(decoding: event.sesPayload.bytes, as: UTF8.self)),
            ])
            body = notification.bytes
            headers = [
                "Content-Type: text/plain; charset=UTF-8", "x-amz-sns-message-type: Notification",
                "x-amz-sns-message-id: \(id)",
            ]
        }
    }

    /// A request with any JSON body. It is signed like the standard format if the webhook has a secret.
    package init(_ json: JSON, for webhook: Webhook, at now: WallTime) {
        body = json.bytes
        guard !webhook.secret.revealed.isEmpty else { return }
        sign(as: "webhook", id: hexadecimal(Array(SHA256.hash(body).prefix(16))), webhook, now)
    }

    /// Adds the signature headers of Standard Webhooks 1.0.0, 'Signature scheme'.
    private mutating func sign(as prefix: String, id: String, _ webhook: Webhook, _ now: WallTime) {
        let timestamp = now.milliseconds / 1000
        let signed = Array("\(id).\(timestamp).".utf8) + body
        let previous = webhook.previousSecretUntil ?? 0 > now.milliseconds ? webhook.previousSecret : nil
        let signatures = [webhook.secret, previous].compactMap { $0?.revealed }.map {
            "v1," + String(decoding: Base64.encode(hmacSHA256(key: Webhook.hmacKey($0), signed)), as: UTF8.self)
        }
        headers += [
            "\(prefix)-id: \(id)", "\(prefix)-timestamp: \(timestamp)",
            "\(prefix)-signature: \(signatures.joined(separator: " "))",
        ]
    }
}
