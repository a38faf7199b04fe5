import Primitives
import TestSupport
import Testing

@testable import SMTP

@Suite("Delivery reports", .timeLimited)
struct ReportTests {
    static let id = MessageID(ULID(text: "01JD9Q4X7M2TAAAAAAAAAAAAAA") ?? .zero)
    static let originalID = MessageID(ULID(text: "01JD8Z1K0000000000000000ZZ") ?? .zero)
    /// 2026-11-24 12:04:31 UTC.
    static let date = WallTime(milliseconds: 1_795_521_871_000)
    static let header = """
        Received: from x\r
        From: a@x.example\r
        Subject: hello\r
        \tfolded\r
        \r

        """

    static func report(
        to: String = "a@x.example", header: [UInt8] = Array(header.utf8), _ recipients: [DeliveryReport.Recipient]
    ) -> DeliveryReport {
        DeliveryReport(
            id: id, date: date, from: Address(parsed: Array("postmaster@relay.example".utf8)),
            to: Address(parsed: Array(to.utf8)), reportingHost: "relay.example", originalID: originalID,
            arrival: date + .seconds(-60), recipients: recipients, original: .header(header))
    }

    static func address(_ text: String) -> Address { Address(parsed: Array(text.utf8)) }

    static let refused = DeliveryReport.Recipient(
        address("b@y.example"), .refused, reply: Reply(550, 5, 1, 1, "no such user\nsee https://y.example/help"),
        remote: "mx.y.example", lastAttempt: date)

    @Test("a report returns no control fields, and everything else", arguments: [false, true])
    func controlFields(isWhole: Bool) {
        let fields = "X-Mailgun-Recipient-Variables: {\"bob@y.example\":\r\n {\"code\": 4711}}\r\n"
        func content(returning text: String) -> DeliveryReport.Content {
            let message = Array((text + "X-SMTPAPI: in the body\r\n").utf8)
            return DeliveryReport(
                id: Self.id, date: Self.date, from: Self.address("postmaster@relay.example"),
                to: Self.address("a@x.example"), reportingHost: "relay.example", originalID: Self.originalID,
                arrival: Self.date, recipients: [Self.refused], original: isWhole ? .whole(message) : .header(message)
            ).content()
        }
        #expect(content(returning: fields + Self.header) == content(returning: Self.header))
        #expect(content(returning: "X-Mailgun-Tag: a\r\n" + Self.header) != content(returning: Self.header))
    }

    @Test("a bounce, whole")
    func whole() {
        let content = Self.report([Self.refused]).content()
        #expect(content.body == .sevenBit && !content.smtputf8)
        let expected = """
            Date: Tue, 24 Nov 2026 12:04:31 +0000
            From: Mail Delivery System <postmaster@relay.example>
            To: <a@x.example>
            Subject: Undelivered Mail Returned to Sender
            Message-ID: <01JD9Q4X7M2TAAAAAAAAAAAAAA@relay.example>
            Auto-Submitted: auto-replied
            MIME-Version: 1.0
            Content-Type: multipart/report; report-type=delivery-status;
            \tboundary="=_report_01JD9Q4X7M2TAAAAAAAAAAAAAA"

            This is a MIME-encoded message (RFC 3464).

            --=_report_01JD9Q4X7M2TAAAAAAAAAAAAAA
            Content-Type: text/plain; charset=us-ascii
            Content-Description: Notification

            This is the mail system at host relay.example.

            I'm sorry to have to inform you that your message could not be delivered to:

            <b@y.example>
                The message was rejected permanently:
                mx.y.example said: 550 5.1.1 no such user see https://y.example/help

            The message arrived here on Tue, 24 Nov 2026 12:03:31 +0000 and had the queue
            id 01JD8Z1K0000000000000000ZZ.

            --=_report_01JD9Q4X7M2TAAAAAAAAAAAAAA
            Content-Type: message/delivery-status
            Content-Description: Delivery report

            Reporting-MTA: dns; relay.example
            X-Baton-Queue-ID: 01JD8Z1K0000000000000000ZZ
            Arrival-Date: Tue, 24 Nov 2026 12:03:31 +0000

            Final-Recipient: rfc822; b@y.example
            Action: failed
            Status: 5.1.1
            Remote-MTA: dns; mx.y.example
            Diagnostic-Code: smtp; 550 5.1.1 no such user see https://y.example/help
            Last-Attempt-Date: Tue, 24 Nov 2026 12:04:31 +0000

            --=_report_01JD9Q4X7M2TAAAAAAAAAAAAAA
            Content-Type: text/rfc822-headers
            Content-Description: Undelivered Message Headers

            Received: from x
            From: a@x.example
            Subject: hello
            \tfolded

            --=_report_01JD9Q4X7M2TAAAAAAAAAAAAAA--

            """
        #expect(String(decoding: content.bytes, as: UTF8.self).replacing("\r\n", with: "\n") == expected)
    }

    @Test("a delay warning says until when, and that nothing need be sent again")
    func delay() throws {
        let until = Self.date + .hours(71)
        var report = Self.report([
            .init(Self.address("b@y.example"), .delayed, reply: Reply(451, 4, 7, 1, "greylisted"), remote: "mx"),
            .init(Self.address("c@y.example"), .delayed),
        ])
        report.retriedUntil = until
        let parsed = try ParsedReport(report.content())
        #expect(parsed.header["Subject"] == "Delayed Mail (still being retried)")
        #expect(parsed.parts[0].body.contains("DO NOT NEED TO SEND"))
        #expect(parsed.parts[0].body.replacing("\n", with: " ").contains(until.rfc5322))
        #expect(parsed.status.map { $0["Action"] } == [nil, "delayed", "delayed"])
        #expect(parsed.status.map { $0["Status"] } == [nil, "4.7.1", "4.0.0"])
        #expect(parsed.status[1]["Will-Retry-Until"] == until.rfc5322)
        #expect(parsed.status[2]["Diagnostic-Code"] == nil && parsed.status[2]["Remote-MTA"] == nil)
    }

    static let statuses: [(DeliveryReport.RecipientOutcome, Reply?, String)] = [
        (.refused, Reply(550, 5, 1, 1, "no"), "5.1.1"), (.refused, Reply(550, text: []), "5.0.0"),
        (.expired, Reply(451, 4, 7, 1, "no"), "5.4.7"), (.expired, nil, "5.4.7"), (.refused, nil, "5.0.0"),
        (.givenUp("spam run"), Reply(451, 4, 7, 1, "no"), "5.7.0"),
    ]

    @Test("a failed recipient has a status of failure", arguments: statuses)
    func status(cause: DeliveryReport.RecipientOutcome, reply: Reply?, status: String) throws {
        let recipient = DeliveryReport.Recipient(Self.address("b@y.example"), cause, reply: reply)
        let parsed = try ParsedReport(Self.report([recipient]).content())
        #expect(parsed.status[1]["Status"] == status)
        #expect(parsed.status[1]["Action"] == "failed")
        if case .givenUp(let reason) = cause { #expect(parsed.parts[0].body.contains(reason)) }
    }

    @Test("what a stranger's reply, host and header say cannot leave their places")
    func hostile() throws {
        let recipient = DeliveryReport.Recipient(
            Self.address("b@y.example"), .refused,
            reply: Reply(
                550,
                text: Array("x\r\n\r\n--=_report_01JD9Q4X7M2TAAAAAAAAAAAAAA--\r\n.\r\nRSET\u{0}\u{1b}[2J\u{7f}é".utf8)
                    + [0xff] + [UInt8](repeating: 0x41, count: 1900)),
            remote: "mx\r\nAction: delivered")
        let header = Array("Subject: x\u{0}y\r\n..dots\r\nX: \u{1b}[2J\r\nlone\rcr\r\n".utf8)
        let parsed = try ParsedReport(Self.report(header: header, [recipient]).content())
        #expect(parsed.status[1]["Action"] == "failed")
        #expect(parsed.parts[2].body == "Subject: x?y\n.dots\nX: ?[2J\nlone?cr\n\n")
        #expect(parsed.status.count == 2)
    }

    @Test("internationalised addresses get the types of RFC 6533")
    func international() throws {
        let recipient = DeliveryReport.Recipient(
            Self.address("bücher@y.example"), .refused, reply: Reply(550, 5, 1, 1, "no"))
        // The server on the way to an ASCII sender may offer neither SMTPUTF8 nor 8BITMIME (§4.5).
        var content = Self.report(header: Array("Subject: ä\r\n".utf8), [recipient]).content()
        #expect(content.body == .sevenBit && !content.smtputf8)
        var parsed = try ParsedReport(content)
        #expect(parsed.parts.map(\.type) == ["text/plain", "message/delivery-status", "message/global-headers"])
        #expect(parsed.parts[0].body.contains("<bücher@y.example>"))
        #expect(parsed.status[1]["Final-Recipient"] == #"utf-8; b\x{FC}cher@y.example"#)
        #expect(parsed.parts[2].body == "Subject: ä\n\n")

        content = Self.report(to: "ä@x.example", header: Array("Subject: ä\r\n".utf8), [recipient]).content()
        #expect(content.body == .eightBit && content.smtputf8)
        parsed = try ParsedReport(content)
        #expect(
            parsed.parts.map(\.type) == ["text/plain", "message/global-delivery-status", "message/global-headers"])
        #expect(parsed.header["To"] == "<ä@x.example>")
        #expect(parsed.status[1]["Final-Recipient"] == "utf-8; bücher@y.example")
        #expect(parsed.parts[2].body == "Subject: ä\n\n")
    }

    @Test("who was passed on to a server that reports nothing is told of so (RFC 3461 §5.2.2)")
    func relayed() throws {
        let taken = DeliveryReport.Recipient(
            Self.address("b@y.example"), .relayed, reply: Reply(250, 2, 0, 0, "queued as 7"), remote: "mx.y.example")
        var parsed = try ParsedReport(Self.report([taken]).content())
        #expect(parsed.header["Subject"] == "Successful Mail Relay Report")
        #expect(parsed.status[1]["Action"] == "relayed" && parsed.status[1]["Status"] == "2.0.0")
        #expect(parsed.status[1]["Diagnostic-Code"] == "smtp; 250 2.0.0 queued as 7")
        // One report may speak of several ends (§5.2.8).
        parsed = try ParsedReport(Self.report([Self.refused, taken]).content())
        #expect(parsed.header["Subject"] == "Undelivered Mail Returned to Sender")
        #expect(parsed.status.map { $0["Action"] } == [nil, "failed", "relayed"])
    }

    @Test(
        "the names that the sender gave come back without their encoding (RFC 3461 §6.3, RFC 6533 §3)",
        arguments: [
            ("rfc822;ann+2Bx+40y@example.com", "rfc822; ann+x@y@example.com", "rfc822; ann+x@y@example.com"),
            (#"utf-8;j\x{FC}rgen@example.com"#, #"utf-8; j\x{FC}rgen@example.com"#, "utf-8; jürgen@example.com"),
            ("utf-8;jürgen@example.com", #"utf-8; j\x{FC}rgen@example.com"#, "utf-8; jürgen@example.com"),
            ("x400;/c=de/s=x", "x400; /c=de/s=x", "x400; /c=de/s=x"),
        ])
    func originals(given: String, ascii: String, global: String) throws {
        var recipient = Self.refused
        recipient.original = Array(given.utf8)
        for (sender, expected) in [("a@x.example", ascii), ("ä@x.example", global)] {
            var report = Self.report(to: sender, [recipient])
            report.envelopeID = Array("QQ+2B314+20159".utf8)
            report.futureRelease = .interval(600)
            let parsed = try ParsedReport(report.content())
            #expect(parsed.status[1]["Original-Recipient"] == expected)
            #expect(parsed.status[0]["Original-Envelope-Id"] == "QQ+314 159")
            #expect(parsed.status[0]["Future-Release-Request"] == "for;600")
        }
        #expect(try ParsedReport(Self.report([Self.refused]).content()).status[0]["Original-Envelope-Id"] == nil)
    }

    @Test(
        "the whole message comes back, of the type that its bytes ask for (RFC 3461 §6.2, RFC 6533 §4.2)",
        arguments: [
            (
                "Subject: a\r\n\r\n..dots\r\nx\r\n", "message/rfc822", "Subject: a\n\n.dots\nx\n",
                Envelope.BodyType.sevenBit
            ),
            ("Subject: a\r\n\r\nä\r\n", "message/rfc822", "Subject: a\n\nä\n", .eightBit),
            ("Subject: ä\r\n\r\n..ä= \r\n", "message/global", "Subject: ä\n\n.ä= \n", .sevenBit),
        ])
    func whole(message: String, type: String, returned: String, body: Envelope.BodyType) throws {
        var report = Self.report([Self.refused])
        report.original = .whole(Array(message.utf8))
        let content = report.content()
        #expect(content.body == body && !content.smtputf8)
        let parsed = try ParsedReport(content)
        #expect(parsed.parts[2].type == type)
        #expect(parsed.parts[2].body == returned)
        // Nothing failed: the header is enough.
        report.recipients[0].cause = .relayed
        #expect(try ParsedReport(report.content()).parts[2].type.hasSuffix("headers"))
    }

    @Test("an original header in no known charset is returned as ASCII")
    func latin1() throws {
        let content = Self.report(header: Array("Subject: ".utf8) + [0xe4, 0x0d, 0x0a], [Self.refused])
            .content()
        #expect(content.body == .sevenBit)
        #expect(try ParsedReport(content).parts[2].body == "Subject: ?\n\n")
    }

    @Test("a large original header and many recipients stay within bounds, cut at a line")
    func bounds() throws {
        let line = Array("X-Long: \(String(repeating: "é", count: 1000))\r\n".utf8)
        var header: [UInt8] = []
        for _ in 0..<100 { header += line }
        let recipients = (0..<1500).map { DeliveryReport.Recipient(Self.address("b\($0)@y.example"), .expired) }
        let parsed = try ParsedReport(Self.report(header: header, recipients).content())
        #expect(parsed.parts[2].body.utf8.count <= DeliveryReport.maximumReturnedHeaderSize + 1)
        #expect(parsed.parts[2].body.utf8.count > DeliveryReport.maximumReturnedHeaderSize - 2100)
        #expect(parsed.status.count == 1 + DeliveryReport.maximumRecipients)
        #expect(parsed.parts[0].body.contains("and 500 more recipients."))
    }

    @Test("random replies and headers give a report that is whole")
    func random() throws {
        var random = SeededRandom(seed: 9)
        for _ in 0..<scaled(10, full: 300) {
            func bytes(_ limit: Int) -> [UInt8] {
                (0..<Int.random(in: 0...limit, using: &random)).map { _ in
                    random.chance(0.3)
                        ? Array(" \r\n.-".utf8).randomElement(using: &random)!
                        : UInt8.random(in: 0...255, using: &random)
                }
            }
            let recipient = DeliveryReport.Recipient(
                Self.address("b@y.example"), .refused, reply: Reply(550, text: bytes(2048)),
                remote: String(decoding: bytes(100), as: UTF8.self))
            let parsed = try ParsedReport(Self.report(header: bytes(3000), [recipient]).content())
            #expect(parsed.parts.count == 3 && parsed.status.count == 2)
        }
    }
}

/// A report taken apart again by its structure, and checked as a message on the wire on the way.
struct ParsedReport {
    struct Part {
        var type: String
        var body: String
    }

    var header: [String: String]
    var parts: [Part]
    /// The groups of fields of the delivery-status part.
    var status: [[String: String]]

    init(_ content: DeliveryReport.Content) throws {
        try #require(content.bytes.suffix(2) == [0x0d, 0x0a])
        var lines: [String] = []
        for line in content.bytes.split(separator: 0x0a, omittingEmptySubsequences: false).dropLast() {
            try #require(line.last == 0x0d)
            let words = line.dropLast()
            #expect(words.count <= 998)
            #expect(words.allSatisfy { $0 == 0x09 || $0 >= 0x20 && $0 != 0x7f })
            if content.body == .sevenBit { #expect(words.allSatisfy { $0 < 0x80 }) }
            #expect(words.first != 0x2e || words.count > 1 && words[words.startIndex + 1] == 0x2e)
            lines.append(
                try #require(String(validating: words.first == 0x2e ? words.dropFirst() : words, as: UTF8.self)))
        }
        let end = try #require(lines.firstIndex(of: ""))
        header = Self.fields(lines[..<end])
        let type = try #require(header["Content-Type"])
        #expect(type.hasPrefix("multipart/report; report-type=delivery-status;"))
        let boundary = try #require(type.split(separator: "\"").dropFirst().first)
        #expect(lines.last == "--\(boundary)--")
        #expect(lines.count(where: { $0 == "--\(boundary)--" }) == 1)
        parts = lines[end...].split(separator: "--\(boundary)").dropFirst().map { lines in
            let end = lines.firstIndex(of: "") ?? lines.endIndex
            let fields = Self.fields(lines[lines.startIndex..<end])
            let isEightBit = lines.contains { $0.utf8.contains { $0 >= 0x80 } }
            let encoding = fields["Content-Transfer-Encoding"]
            #expect(!isEightBit || encoding == "8bit")
            let type = fields["Content-Type"]?.split(separator: ";").first.map(String.init) ?? ""
            let body = lines[(end + 1)...].filter { $0 != "--\(boundary)--" }
            let text = body.map { $0 + "\n" }.joined()
            guard encoding == "quoted-printable" else { return Part(type: type, body: text) }
            #expect(body.allSatisfy { $0.utf8.count <= 76 })
            let bytes = Array(text.utf8)
            let decoded = TransferDecoding.decoded(bytes[...], "quoted-printable")
            return Part(type: type, body: String(decoding: decoded, as: UTF8.self))
        }
        #expect(parts.count == 3)
        status = parts[1].body.split(separator: "\n", omittingEmptySubsequences: false).map(String.init)
            .split(separator: "").map { Self.fields($0) }
    }

    private static func fields(_ lines: some Sequence<String>) -> [String: String] {
        var fields: [String: String] = [:]
        var name = ""
        for line in lines {
            if line.hasPrefix(" ") || line.hasPrefix("\t") {
                fields[name]? += " " + line.drop { $0 == " " || $0 == "\t" }
            } else if let colon = line.firstIndex(of: ":") {
                name = String(line[..<colon])
                #expect(fields[name] == nil)
                fields[name] = String(line[line.index(after: colon)...].drop { $0 == " " })
            } else {
                Issue.record("not a field: \(line)")
            }
        }
        return fields
    }
}
