import Foundation
import MailAPI
import TestSupport
import Testing

/// Each API says what is wrong in its own form: SDKs make the wrong exception of any other, or none.
@Suite(.timeLimited) struct RefusalTests {
    private static let forms: [(path: String, type: String, good: String)] = [
        ("/api/v1/messages", "application/json", #"{"from":"a@example.com","to":["b@example.net"],"text":"x"}"#),
        (
            "/v3/mail/send", "application/json",
            #"{"from":{"email":"a@example.com"},"personalizations":[{"to":[{"email":"b@example.net"}]}],"content":[{"type":"text/plain","value":"x"}]}"#
        ),
        ("/emails", "application/json", #"{"from":"a@example.com","to":["b@example.net"],"text":"x"}"#),
        ("/email", "application/json", #"{"From":"a@example.com","To":"b@example.net","TextBody":"x"}"#),
        (
            "/v2/email/outbound-emails", "application/json",
            #"{"FromEmailAddress":"a@example.com","Destination":{"ToAddresses":["b@example.net"]},"Content":{"Simple":{"Body":{"Text":{"Data":"x"}}}}}"#
        ),
        ("/v3/example.com/messages", "application/x-www-form-urlencoded", "from=a@example.com&to=b@example.net&text=x"),
        (
            "/", "application/x-www-form-urlencoded",
            "Action=SendEmail&Source=a@example.com&Destination.ToAddresses.member.1=b@example.net&Message.Body.Text.Data=x"
        ),
    ]

    private func isInForm(_ answer: MailAPIAnswer, _ path: String) -> Bool {
        let text = String(decoding: answer.body, as: UTF8.self)
        return switch path {
        case "/v3/mail/send": text.hasPrefix("{\"errors\":[{")
        case "/emails": text.contains("\"name\":\"") && text.contains("\"statusCode\":\(answer.status)")
        case "/email": text.contains("\"ErrorCode\":") && text.contains("\"Message\":\"")
        case "/v2/email/outbound-emails":
            text.hasPrefix("{\"message\":\"") && answer.headers.contains { $0.name == "x-amzn-ErrorType" }
        case "/": text.hasPrefix("<ErrorResponse") && text.contains("<Code>")
        case "/api/v1/messages": text.contains("\"error\":\"")
        default: text.hasPrefix("{\"message\":\"")
        }
    }

    /// Each damaged request is rejected in its API's error format.
    @Test(arguments: RefusalTests.forms.indices) func malformedRequests(index: Int) throws {
        let (path, type, good) = RefusalTests.forms[index]
        let headers = path == "/" ? [(name: "Authorization", value: "AWS4-HMAC-SHA256 x")] : []
        _ = try MailAPIRequest(path, good, type: type, headers: headers).mail()
        let addresses = [
            "no address", "a@", "@b", "a b@example.com", "a@example.com\\r\\nBcc: x@example.com", "<>", "",
            "a@exa mple.com",
            "a@example.com@", "\\u0000@example.com",
        ]
        var bodies = addresses.map { good.replacingOccurrences(of: "b@example.net", with: $0) }
        bodies += addresses.map { good.replacingOccurrences(of: "a@example.com", with: $0) }
        bodies += [
            "", "{", "[]", "null", "{}", "\"text\"", "[1,2", "=", "&&&", "a=b", String(repeating: "[", count: 100),
        ]
        bodies += [
            good.replacing(/[Ff]rom|Source/, with: "form"), String(good.dropLast(8)),
            String(good.dropFirst(9)),
        ]
        if type == "application/json" { bodies.append(good + "x") }
        for body in bodies {
            let request = MailAPIRequest(path, body, type: type, headers: headers)
            let api = MailAPIs.api(for: request).api
            do {
                let call = try api.read(request)
                // A batch reports an error for each entry.
                #expect(!call.messages.isEmpty, "\(path) finds no message in \(body)")
                #expect(call.messages.allSatisfy { (try? $0.get()) == nil }, "\(path) accepts \(body)")
            } catch {
                let answer = api.answer(error, now: request.receivedAt)
                // Postmark and Resend use 422. Baton and SendGrid report excessive nesting as too large.
                let isTooLarge = body.hasPrefix("[[") && ["/api/v1/messages", "/v3/mail/send"].contains(path)
                let status = path.hasPrefix("/email") ? 422 : isTooLarge ? 413 : 400
                #expect(answer.status == status && isInForm(answer, path), "\(path): \(body)")
            }
        }
    }

    @Test func unknownPathsAnswerAsTheirCredentialsSuggest() {
        func answer(_ header: String, _ value: String) -> String {
            let request = MailAPIRequest("/v9/unknown", "{}", headers: [(name: header, value: value)])
            let (api, isKnown) = MailAPIs.api(for: request)
            #expect(!isKnown)
            return String(
                decoding: api.answer(RequestError(.notFound, "nothing"), now: request.receivedAt).body, as: UTF8.self)
        }
        #expect(answer("X-Postmark-Server-Token", "x").contains("ErrorCode"))
        #expect(answer("Authorization", "Basic YXBpOng=").hasPrefix("{\"message\""))
        #expect(answer("Authorization", "Bearer SG.x").contains("errors"))
        #expect(answer("Authorization", "Bearer re_x").contains("not_found"))
        #expect(answer("Authorization", "Bearer x").contains("\"error\""))
    }

    /// What an SDK can't read it takes for another error.
    @Test func whateverIsRepeatedInAnErrorIsXML() throws {
        let headers = [(name: "Authorization", value: "AWS4-HMAC-SHA256 x")]
        let request = MailAPIRequest(
            "/", "Action=%00%1b<%26>", type: "application/x-www-form-urlencoded", headers: headers)
        let api = MailAPIs.api(for: request).api
        do {
            _ = try api.read(request)
            Issue.record("it was taken")
        } catch {
            let text = String(decoding: api.answer(error, now: request.receivedAt).body, as: UTF8.self)
            #expect(text.contains("&lt;&amp;&gt;") && text.unicodeScalars.allSatisfy { $0.value >= 0x20 })
        }
    }

    @Test func pathsOfAnAPIThatSendNothing() {
        for (path, form) in [("/emails/42", "\"name\""), ("/email/42", "ErrorCode")] {
            let request = MailAPIRequest(path, "{}", headers: [(name: "Authorization", value: "Bearer x")])
            let (api, isKnown) = MailAPIs.api(for: request)
            #expect(!isKnown)
            let answer = api.answer(RequestError(.notFound, "nothing"), now: request.receivedAt)
            #expect(String(decoding: answer.body, as: UTF8.self).contains(form))
        }
    }

    @Test func waitingIsSaid() {
        let request = MailAPIRequest("/v3/mail/send", "{}")
        let answer = MailAPIs.api(for: request).api.answer(
            RequestError(.tooFast(retryAfter: 7), "x"), now: request.receivedAt)
        #expect(answer.status == 429)
        #expect(answer.headers.contains { $0.name == "Retry-After" && $0.value == "7" })
        #expect(answer.headers.contains { $0.name == "X-RateLimit-Reset" })
    }
}
