import Primitives
import TestSupport
import Testing

@testable import MailAPI

/// What the SDKs of providers really send.
@Suite(.timeLimited) struct SampleTests {
    @Test(arguments: Sample.names) func isReadWhole(name: String) throws {
        let request = try Sample(name).request
        let (api, isKnown) = MailAPIs.api(for: request)
        #expect(isKnown)
        let mail = try api.read(request).messages[0].get()
        let message = try mail.message()
        #expect(mail.from?.address.description == "shop@example.com")
        #expect(mail.recipients.first?.description == "ann@example.com")
        #expect(message.contains("From: Shop <shop@example.com>"))
        guard !name.contains("bulk"), !name.contains("template") else {
            #expect(message.contains(name.contains("bulk") ? "Order 0" : "Order 42"))
            return
        }
        #expect(mail.recipients.map(\.description) == ["ann@example.com", "bob@example.com", "eve@example.com"])
        #expect(!message.contains("eve@example.com"), "a blind copy must not be seen")
        #expect(message.contains("your order") || message.contains("Z2UsIHlvdXIgb3JkZXI"))
        // SES v1 knows neither in its simple form; Resend has no attachments in a batch.
        if name != "ses-v1-simple.boto3.http" { #expect(message.contains("X-Order: 42")) }
        if name != "ses-v1-simple.boto3.http", name != "resend-batch.python.http" {
            #expect(message.contains("aXRlbTtwaWVjZXMKYmF0b247MQo="))
            #expect(message.contains("order.csv"))
        }
    }

    @Test(arguments: Sample.names.filter { $0.hasPrefix("ses") }) func pixelTagIsKnown(name: String) throws {
        let request = try Sample(name).request
        let mail = try MailAPIs.api(for: request).api.read(request).messages[0].get()
        #expect(mail.tracking.pixelPlaceholder == "{{ses:openTracker}}")
    }

    @Test(arguments: Sample.names.filter { $0.hasPrefix("ses") }) func signatureIsChecked(name: String) throws {
        let request = try Sample(name).request
        guard case .signature(let signature) = try Credentials(request) else {
            Issue.record("expected a signature")
            return
        }
        #expect(signature.keyID == "AKIAIOSFODNN7EXAMPLE")
        try signature.check(request, secret: Sample.secret)
        #expect(throws: RequestError.self) { try signature.check(request, secret: "another key") }
        var changed = request
        changed.body = RequestBody(request.body.withBytes(0..<request.body.count) { Array($0) } + [0x20])
        #expect(throws: RequestError.self) { try signature.check(changed, secret: Sample.secret) }
        var late = request
        late.receivedAt = request.receivedAt + .minutes(20)
        #expect(throws: RequestError.self) { try signature.check(late, secret: Sample.secret) }
    }

    @Test func secondAttemptIsTheSameRequest() throws {
        let first = try Sample("ses-v2-retry-1.boto3.http").request
        let second = try Sample("ses-v2-retry-2.boto3.http").request
        #expect(try first.idempotencyKey(.none) == "invocation bc0a4bb6-2798-4e63-92d0-5003e1364981")
        #expect(try first.idempotencyKey(.none) == second.idempotencyKey(.none))
        #expect(try first.mail().digest() == second.mail().digest())
        // The same fields of another client, in another form.
        #expect(
            try Sample("postmark.node.http").request.mail().digest()
                == Sample("postmark.python.http").request.mail().digest())
    }

    @Test func laterMailAndLabels() throws {
        let mailgun = try Sample("mailgun.node.http").request.mail()
        #expect(mailgun.sendAt == WallTime(rfc3339: "2026-12-25T08:00:00Z"))
        #expect(mailgun.labels.contains { $0.name == "order" && $0.value == "42" })
        #expect(try Sample("resend.node.http").request.mail().sendAt == WallTime(rfc3339: "2026-12-25T08:00:00Z"))
        #expect(try Sample("sendgrid.node.http").request.mail().sendAt == WallTime(milliseconds: 1_798_000_000_000))
    }
}
