import Routing
import SMTP
import TestSupport
import Testing

@testable import Submission

@Suite("Control fields that only their provider may get", .timeLimited)
struct ControlFieldDetectorTests {
    private func providers(_ header: String, body: String = "Hello") -> [String] {
        let message = Array("From: a@example.com\r\n\(header)\r\nSubject: x\r\n\r\n\(body)\r\n".utf8)
        var collector = ContentCollector(maximumSize: 1 << 20)
        var content: [UInt8] = []
        _ = (message + ".\r\n".utf8).withUnsafeBytes { collector.feed($0, into: &content) }
        let found = ControlFieldDetector.providers(inStuffed: content)
        let summary = collector.result
        #expect(found.isEmpty || summary.hasControlField)
        return found.map(\.rawValue)
    }

    @Test(
        "recipients' data, lists and test modes, however they are written",
        arguments: [
            (#"X-Mailgun-Recipient-Variables: {"a@example.net": {"code": 1}}"#, "mailgun"),
            ("x-mailgun-recipient-variables:\r\n {}", "mailgun"), ("X-Mailgun-Drop-Message: yes", "mailgun"),
            ("X-Mailgun-Drop-Message: no\r\nX-Mailgun-Drop-Message: perhaps", "mailgun"),
            (#"X-SMTPAPI: {"to": ["a@example.net"]}"#, "sendgrid"),
            (#"X-SMTPAPI: {"sub": {"-a-": ["1"]}}"#, "sendgrid"),
            (#"X-SMTPAPI: {"section": {"-a-": "1"}}"#, "sendgrid"),
            ("X-SMTPAPI: {\"category\": \"a\", \"t\r\n o\": [\"a@example.net\"]}", "sendgrid"),
            ("X-SMTPAPI: =?utf-8?q?=7B=22to=22:?=\r\n =?utf-8?q?[=22a@example.net=22]=7D?=", "sendgrid"),
            (#"X-SMTPAPI: {"category": "a", "#, "sendgrid"),
            (#"X-MC-MergeVars: {"_rcpt": "a@example.net", "code": 1}"#, "mandrill"), ("X-Sib-Sandbox: drop", "brevo"),
            (#"X-MSYS-API: {"bcc": [{"email": "a@example.net"}]}"#, "sparkpost"),
        ])
    func harmful(header: String, provider: String) {
        #expect(providers(header) == [provider])
    }

    @Test(
        "tags, options and unset members are harmless",
        arguments: [
            "X-Mailgun-Tag: a", #"X-Mailgun-Variables: {"to": "a"}"#, "X-Mailgun-Drop-Message: No",
            "X-Mailgun-Recipient-Variables:", "X-SMTPAPI: {}", "X-SMTPAPI: []",
            #"X-SMTPAPI: {"category": ["to"], "unique_args": {"to": "a", "sub": "b"}}"#,
            #"X-SMTPAPI: {"to": [], "sub": {}, "section": null}"#,
            "X-SMTPAPI: =?utf-8?q?=7B=22category=22:=22a=22=7D?=",
            #"X-MSYS-API: {"tags": ["a"]}"#, "X-Mailer: a",
        ])
    func harmless(header: String) {
        #expect(providers(header, body: "X-Mailgun-Drop-Message: yes").isEmpty)
    }

    @Test("a list is found behind a long value")
    func long() {
        let filler = String(repeating: "\r\n \"category\",", count: 5000)
        #expect(providers(#"X-SMTPAPI: {"category": [\#(filler) "a"], "to": ["a@example.net"]}"#) == ["sendgrid"])
        #expect(providers(#"X-SMTPAPI: {"category": [\#(filler) "a"]}"#).isEmpty)
    }
}
