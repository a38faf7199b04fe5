import Routing
import SMTP
import TestSupport
import Testing

@Suite("What servers quote of our commands", .timeLimited)
struct EchoedCommandTextTests {
    private static let quoted = EchoedCommandText(
        addresses: ["alerts@relay.example.com", "full@spamhaus.example.net"].map { Address(parsed: Array($0.utf8)) },
        names: ["blocked.relay.example.com"])

    private func removed(_ text: String) -> String {
        String(decoding: EchoedCommandTextTests.quoted.removed(from: Array(text.utf8)), as: UTF8.self)
    }

    @Test(
        "addresses, domains and our own name become neutral ones",
        arguments: [
            ("<alerts@relay.example.com>: Sender address rejected", "<x@x.y>: Sender address rejected"),
            ("Alerts@Relay.Example.com... no", "x@x.y... no"),
            ("domain spamhaus.example.net.", "domain x.y."),
            ("Helo command rejected: blocked.relay.example.com", "Helo command rejected: x.y"),
            ("user <full> and 'alerts'", "user <x@x.y> and 'x@x.y'"),
        ])
    func neutral(text: String, expected: String) { #expect(removed(text) == expected) }

    @Test(
        "words of the server's own stay",
        arguments: [
            "the mailbox is full", "full", "see https://mx.spamhaus.example.net.example/x", "relay access denied",
            "other-alerts@relay.example.community",
        ])
    func own(text: String) { #expect(removed(text) == text) }

    @Test("what is quoted takes no part in the classification")
    func classification() {
        let text = "<alerts@relay.example.com>: Recipient address rejected: full.spamhaus.example.net is not here"
        let quoted = EchoedCommandText(
            addresses: [Address(parsed: Array("x@full.spamhaus.example.net".utf8))], names: [])
        let reply = Reply(550, 5, 7, 1, text)
        let plain = Reply(550, 5, 7, 1, text.replacing("full.spamhaus.example.net", with: "mail.example.org"))
        let classifier = ReplyClassifier.standard
        #expect(
            classifier.classify(reply, at: .rcpt, provider: nil, quoting: quoted).replyClass
                == classifier.classify(plain, at: .rcpt, provider: nil).replyClass)
    }
}
