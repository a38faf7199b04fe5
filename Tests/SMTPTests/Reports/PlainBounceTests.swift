import Primitives
import SMTP
import TestSupport
import Testing

@Suite(.timeLimited)
struct PlainBounceTests {
    private static let daemon = "From: MAILER-DAEMON@example.net\n"
    private static let twoFailures =
        daemon + """

            To: ann@example.net, bob@example.net,
              cat@example.net

            <ann@example.net>:
            The server said: 550 5.1.1 nobody here
            by that name

            <bob@example.net>:
            More than 500 messages are in this mailbox.

            Received: by relay.example
            Message-ID: <1@shop.example>

            dan@example.net: 550 5.1.1 private text
            """

    private func report(_ text: String) throws -> ReceivedReport {
        try #require(ReceivedReport(message: Array(text.utf8), hasNullSender: true))
    }

    @Test("each address gets its own reply, and the returned message is not searched or quoted")
    func recipients() throws {
        let report = try report(Self.twoFailures)
        let plain = try #require(report.plain)
        #expect(
            plain.mentionedRecipients.map(\.address) == ["ann@example.net", "bob@example.net"].map { Array($0.utf8) })
        #expect(plain.mentionedRecipients.map(\.code) == [550, nil])
        #expect(plain.overallResult.status == EnhancedCode(5, 1, 1))
        #expect(plain.overallResult.text == Array("nobody here by that name".utf8))
        #expect(plain.explanationExcerpt.contains("More than 500") && !plain.explanationExcerpt.contains("private"))
        #expect(report.originalMessageID == Array("<1@shop.example>".utf8))
    }

    @Test("X-Failed-Recipients overrides the addresses in the text")
    func listed() throws {
        let plain = try report("X-Failed-Recipients: bob@example.net\n" + Self.twoFailures).plain
        #expect(plain?.mentionedRecipients.map(\.address) == [Array("bob@example.net".utf8)])
        #expect(plain?.mentionedRecipients.first?.code == nil)
    }

    @Test(
        "a delay is told from a failure, whatever the original says",
        arguments: [
            ("Subject: Warning: still queued\n\n451 later", FeedbackKind.deferred),
            ("\nIt has not yet\n been delivered.", .deferred),
            ("Subject: Undeliverable: Your flight is delayed\n\nSubject: Your flight is delayed", .bounced),
            ("\nThis is a permanent error.\n451 your mail has been delayed", .bounced),
            ("Auto-Submitted: auto-replied\n\nUnzustellbar", .bounced),
        ])
    func outcome(text: String, kind: FeedbackKind) throws {
        #expect(try report(Self.daemon + text).plain?.overallResult.kind == kind)
    }

    @Test(
        "auto-replies and authentication failure reports are neither failures nor complaints",
        arguments: [
            "From: ann@example.net\nAuto-Submitted: auto-replied\n\nann@example.net: 550 5.1.1 user unknown",
            "From: postmaster@example.net\nSubject: Automatic reply: Delivery failure\n\nBack on Monday",
            "From: ann@example.net\nSubject: Hello\n\nI am out of the office",
            ReportSamples.complaint.replacing("Feedback-Type: abuse", with: "Feedback-Type: Auth-Failure"),
        ])
    func informational(text: String) throws { #expect(try report(text).kind == .informational) }

    @Test("a reply is read only from a mail system")
    func unknownAuthor() throws {
        let plain = try #require(try report("From: x@example.net\n\n550 5.1.1 user unknown").plain)
        #expect(plain.overallResult.kind == .bounced && plain.overallResult.code == nil)
    }

    @Test("the quote is decoded")
    func decoding() throws {
        let header = "Content-Type: text/html; charset=KOI8-R\nContent-Transfer-Encoding: quoted-printable\n\n"
        #expect(
            try report(header + "<style>p{}</style><b>=CE=C5=D4</b><br>&lt;x&gt;").plain?.explanationExcerpt
                == "нет\n<x>")
    }

    @Test("a dot after a soft line break does not end the notice")
    func dotAfterSoftBreak() {
        let lines = (50...80).map { "X: ä" + String(repeating: "x", count: $0) + "." }
        let (id, time, ann) = (MessageID(.zero), WallTime(milliseconds: 0), Address(parsed: Array("ann@x".utf8)))
        var notice = DeliveryReport(
            id: id, date: time, from: ann, to: ann, reportingHost: "x", originalID: id, arrival: time,
            recipients: [.init(ann, .refused)], original: .header(Array(lines.joined(separator: "\r\n").utf8)))
        notice.quotedExplanation = lines.joined(separator: "\n")
        #expect(notice.content().bytes.firstRange(of: Array("\r\n.\r\n".utf8)) == nil)
    }

    @Test("damaged bounces stay within the bounds", arguments: 0..<scaled(2, full: 10))
    func damaged(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var bytes = Array(Self.twoFailures.utf8)
        for _ in 0..<30 {
            let place = Int(random.next() % UInt64(bytes.count))
            bytes.insert(contentsOf: bytes[place...].prefix(Int(random.next() % 600)), at: place / 2)
            bytes[place] = UInt8(truncatingIfNeeded: random.next())
            guard let plain = ReceivedReport(message: bytes, hasNullSender: true)?.plain else { continue }
            #expect(plain.explanationExcerpt.utf8.count < PlainBounce.maximumExcerptBytes + 16)
            #expect(
                plain.mentionedRecipients.allSatisfy {
                    $0.text.count <= 1024 && (try? Address(path: $0.address)) != nil
                })
        }
    }
}
