import Primitives
import TestSupport
import Testing

@testable import SMTP

/// What MAIL and RCPT ask for beyond addresses, from the client's command to the next server's.
@Suite("Envelope options", .timeLimited)
struct EnvelopeOptionsTests {
    /// 2026-11-24 12:04:31 UTC.
    static let now = WallTime(milliseconds: 1_795_521_871_000)
    static let handshake = TLSInfo(version: "TLSv1.3", cipher: "TLS_AES_256_GCM_SHA384")

    static func greeted(relay: Bool = true, tls: TLSInfo? = handshake, reports: Bool = true) -> ServerDialogue {
        var policy = ServerPolicy(
            hostname: "relay.example", maximumMessageSize: 1_000_000, maximumMessagesPerSession: 50, mayRelay: relay,
            reportDomain: "reports.example")
        policy.futureReleaseLimit = FutureReleaseLimit(.days(30), now: now)
        policy.offersDSN = reports
        let dialogue = ServerDialogue()
        dialogue.session = ServerSession(policy: policy, client: ClientInfo(address: "192.0.2.1", tls: tls))
        dialogue.say("EHLO client.example")
        return dialogue
    }

    static func options(_ change: (inout EnvelopeOptions) -> Void) -> EnvelopeOptions {
        var options = EnvelopeOptions()
        change(&options)
        return options
    }

    @Test(
        "EHLO names what is offered, REQUIRETLS only inside TLS (RFC 8689 §2), LIMITS with their values (RFC 9422 §4)")
    func offers() {
        let inside = Self.greeted().lastText
        for line in [
            "DSN", "MT-PRIORITY MIXER", "LIMITS RCPTMAX=1000 MAILMAX=50", "REQUIRETLS",
            "FUTURERELEASE 2592000 2026-12-24T12:04:31.000Z",
        ] {
            #expect(inside.contains("250-\(line)\r\n"), "\(line)")
        }
        #expect(!Self.greeted(tls: nil).lastText.contains("REQUIRETLS"))
        #expect(!Self.greeted(reports: false).lastText.contains("DSN"))
    }

    static let mailParameters: [(String, EnvelopeOptions)] = [
        ("RET=FULL", options { $0.returnedContent = .whole }), ("ret=hdrs", options { $0.returnedContent = .header }),
        ("ENVID=QQ+2B314159", options { $0.envelopeID = Array("QQ+2B314159".utf8) }),
        ("REQUIRETLS", options { $0.tls = .required }),
        ("MT-PRIORITY=9", options { $0.priority = 9 }), ("MT-PRIORITY=-9", options { $0.priority = -9 }),
        ("MT-PRIORITY=0", options { $0.priority = 0 }),
        ("HOLDFOR=600", options { $0.hold = .interval(600) }),
        ("HOLDUNTIL=2026-11-24T13:04:31+01:00", options { $0.hold = .until(now) }),
        (
            "HOLDUNTIL=2026-11-24T12:04:31.5Z RET=HDRS",
            options {
                $0.hold = .until(now + .milliseconds(500)); $0.returnedContent = .header
            }
        ),
    ]

    @Test("MAIL's parameters reach the envelope (RFC 3461 §4, RFC 8689, RFC 6710, RFC 4865)", arguments: mailParameters)
    func mail(parameters: String, expected: EnvelopeOptions) {
        let dialogue = Self.greeted()
        _ = dialogue.say(all: "MAIL FROM:<a@b> SIZE=1 \(parameters)", "RCPT TO:<c@d>", "DATA")
        #expect(dialogue.lastEnvelope?.options == expected)
    }

    @Test(
        "malformed ones are refused with how to write them; what is given twice too (RFC 3461 §4.5)",
        arguments: [
            "RET=ALL", "RET", "RET=FULL RET=HDRS", "ENVID=a+2x", "ENVID=a+2b", "ENVID=", "ENVID=a+00",
            "ENVID=\(String(repeating: "x", count: 101))", "REQUIRETLS=1", "MT-PRIORITY=10", "MT-PRIORITY=-0",
            "MT-PRIORITY=+1", "MT-PRIORITY", "HOLDFOR=0", "HOLDFOR=1234567890", "HOLDFOR=2592001", "HOLDFOR=-1",
            "HOLDFOR=1 HOLDUNTIL=2026-11-24T13:04:31Z", "HOLDUNTIL=tomorrow", "HOLDUNTIL=2026-12-24T12:04:32Z",
            "HOLDUNTIL=2026-13-24T12:04:31Z",
        ])
    func malformedMail(parameters: String) {
        let dialogue = Self.greeted()
        #expect(dialogue.say("MAIL FROM:<a@b> " + parameters) == "501 5.5.4")
    }

    static let recipientParameters: [(String, RecipientOptions?)] = [
        ("NOTIFY=NEVER", RecipientOptions(notify: [])), ("notify=success", RecipientOptions(notify: .success)),
        ("NOTIFY=DELAY,FAILURE,SUCCESS", RecipientOptions(notify: [.success, .failure, .delay])),
        ("ORCPT=rfc822;c+2Bx@d", RecipientOptions(originalRecipient: Array("rfc822;c+2Bx@d".utf8))),
        ("ORCPT=rfc822;+C3+BC@d", RecipientOptions(originalRecipient: Array("rfc822;+C3+BC@d".utf8))),
        ("ORCPT=rfc822;+C3@d", nil),
        ("ORCPT=utf-8;ü@d NOTIFY=DELAY", RecipientOptions(notify: .delay, originalRecipient: Array("utf-8;ü@d".utf8))),
        ("NOTIFY=NEVER,DELAY", nil), ("NOTIFY=", nil), ("NOTIFY=DELAY,", nil), ("NOTIFY=X", nil), ("NOTIFY", nil),
        ("NOTIFY=DELAY NOTIFY=DELAY", nil), ("ORCPT=c@d", nil), ("ORCPT=rfc822;", nil), ("ORCPT=;c@d", nil),
        ("ORCPT=rfc822;c+0D+0A@d", nil), ("ORCPT=rfc822;ü@d", nil), ("ORCPT=rfc822;a ORCPT=rfc822;a", nil),
        ("ORCPT=rfc822;\(String(repeating: "x", count: 500))", nil),
    ]

    @Test("RCPT's parameters (RFC 3461 §4.1, §4.2, RFC 6533 §3)", arguments: recipientParameters)
    func recipient(parameters: String, expected: RecipientOptions?) {
        let dialogue = Self.greeted()
        _ = dialogue.say(all: "MAIL FROM:<a@b>", "RCPT TO:<plain@d>")
        #expect(dialogue.say("RCPT TO:<c@d> " + parameters) == (expected == nil ? "501 5.5.4" : "250 2.1.5"))
        dialogue.say("DATA")
        #expect(dialogue.lastEnvelope?.options.recipient(1) == expected ?? RecipientOptions())
        #expect(dialogue.lastEnvelope?.options.recipient(0) == RecipientOptions())
    }

    @Test("what is not offered is unknown")
    func notOffered() {
        let dialogue = Self.greeted(tls: nil, reports: false)
        for parameter in ["REQUIRETLS", "RET=FULL", "ENVID=x"] {
            #expect(dialogue.say("MAIL FROM:<a@b> " + parameter) == "555 5.5.4")
        }
        dialogue.say("MAIL FROM:<a@b>")
        #expect(dialogue.say("RCPT TO:<c@d> NOTIFY=NEVER") == "555 5.5.4")
    }

    @Test("who may not send here may not be urgent either (RFC 6710 §4.1)")
    func untrusted() {
        let dialogue = Self.greeted(relay: false)
        #expect(dialogue.say("MAIL FROM:<a@b> MT-PRIORITY=1") == "250 2.3.6")
        dialogue.say("RSET")
        #expect(dialogue.say("MAIL FROM:<a@b> MT-PRIORITY=-1") == "250 2.1.0")
    }

    static let all = options {
        $0.returnedContent = .whole
        $0.envelopeID = Array("QQ+2B1".utf8)
        $0.tls = .required
        $0.priority = -3
        $0.hold = .interval(60)
        $0.set(RecipientOptions(notify: []), of: 0)
        $0.set(RecipientOptions(notify: [.success, .delay], originalRecipient: Array("utf-8;ü@d".utf8)), of: 2)
    }

    @Test(
        "the next server hears what it offers to hear, word for word, and nothing else (RFC 3461 §5.2)",
        arguments: [
            (
                "DSN|REQUIRETLS|MT-PRIORITY MIXER|SMTPUTF8",
                [
                    "MAIL FROM:<a@b> RET=FULL ENVID=QQ+2B1 REQUIRETLS MT-PRIORITY=-3", "RCPT TO:<c0@d> NOTIFY=NEVER",
                    "RCPT TO:<c1@d>", "RCPT TO:<c2@d> NOTIFY=SUCCESS,DELAY ORCPT=utf-8;ü@d",
                ]
            ),
            (
                "DSN",
                [
                    "MAIL FROM:<a@b> RET=FULL ENVID=QQ+2B1", "RCPT TO:<c0@d> NOTIFY=NEVER", "RCPT TO:<c1@d>",
                    #"RCPT TO:<c2@d> NOTIFY=SUCCESS,DELAY ORCPT=utf-8;\x{FC}@d"#,
                ]
            ),
            ("HELP", ["MAIL FROM:<a@b>", "RCPT TO:<c0@d>", "RCPT TO:<c1@d>", "RCPT TO:<c2@d>"]),
        ])
    func passedOn(offers: String, commands: [String]) {
        let lines = ["mx.example"] + offers.split(separator: "|").map(String.init)
        let capabilities = Capabilities(ehlo: Reply(250, text: Array(lines.joined(separator: "\n").utf8)))
        let request = TransactionRequest(
            id: 1, reversePath: Address(parsed: Array("a@b".utf8)),
            recipients: (0..<3).map { Address(parsed: Array("c\($0)@d".utf8)) }, size: 10, options: Self.all)
        var transaction = ClientTransaction(request)
        var burst: [UInt8] = []
        transaction.open(capabilities, reset: false, pipelined: true, isChunked: false, into: &burst)
        #expect(String(decoding: burst, as: UTF8.self) == (commands + ["DATA", ""]).joined(separator: "\r\n"))
    }

    @Test("LIMITS are read as far as they are known (RFC 9422 §4)")
    func limits() {
        let text = "mx\nLIMITS rcptmax=5 MAILMAX=20 RCPTDOMAINMAX=1 OTHER=7 X"
        let capabilities = Capabilities(ehlo: Reply(250, text: Array(text.utf8)))
        #expect(
            capabilities.recipientLimit == 5 && capabilities.transactionsPerConnection == 20
                && capabilities.recipientDomainLimit == 1)
        let old = Capabilities(ehlo: Reply(250, text: Array("mx\nAUTH=LOGIN PLAIN".utf8)))
        #expect(old.mechanisms == ["LOGIN", "PLAIN"])
        let malformed = Capabilities(ehlo: Reply(250, text: Array("mx\nLIMITS RCPTMAX=0 MAILMAX=x".utf8)))
        #expect(malformed.recipientLimit == nil && malformed.transactionsPerConnection == nil)
    }
}
