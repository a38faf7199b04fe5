import TestSupport
import Testing

@testable import SMTP

@Suite("XCLIENT (Postfix's XCLIENT_README)", .timeLimited)
struct ServerClientOverrideTests {
    private static func trusted() -> ServerDialogue {
        let dialogue = ServerDialogue(relay: false)
        var policy = dialogue.session.policy
        policy.allowsXClient = true
        dialogue.session = ServerSession(policy: policy, client: ClientInfo(address: "192.0.2.1"))
        return dialogue
    }

    @Test("it is offered only to those who may say it; others are refused and stay who they are")
    func unlisted() {
        let dialogue = ServerDialogue.greeted(relay: false)
        #expect(!dialogue.lastText.contains("XCLIENT"))
        #expect(dialogue.say("XCLIENT ADDR=127.0.0.1 LOGIN=root") == "550 5.7.0")
        #expect(dialogue.session.client.address == Array("192.0.2.1".utf8))
        #expect(dialogue.say(all: "MAIL FROM:<a@b.example>", "RCPT TO:<b@c.example>") == ["250 2.1.0", "550 5.7.1"])
        let trusted = Self.trusted()
        trusted.say("EHLO proxy.example")
        #expect(trusted.lastText.contains("250-XCLIENT NAME ADDR PORT PROTO HELO LOGIN DESTADDR DESTPORT\r\n"))
    }

    @Test("all attributes, in any case, xtext decoded; several commands add up")
    func attributes() {
        let dialogue = Self.trusted()
        dialogue.say("EHLO proxy.example")
        #expect(dialogue.say("xclient name=client.example Addr=IPv6:2001:db8::7 PORT=56324 PROTO=SMTP") == "over")
        #expect(
            dialogue.say("XCLIENT HELO=[192.0.2.7] LOGIN=ann+2Bnews@x.example DESTADDR=192.0.2.9 DESTPORT=25") == "over"
        )
        guard case .startOver(let client) = dialogue.last else {
            Issue.record("the session does not start over")
            return
        }
        #expect(client.name == .given(Array("client.example".utf8)))
        #expect(client.address == .given(.v6(high: 0x2001_0db8_0000_0000, low: 7)))
        #expect(client.port == .given(56324))
        #expect(client.usesESMTP == .given(false))
        #expect(client.hello == .given(Array("[192.0.2.7]".utf8)))
        #expect(client.login == .given(Array("ann+news@x.example".utf8)))
        #expect(client.destinationAddress == .given(.v4(0xc000_0209)))
        #expect(client.destinationPort == .given(25))
        #expect(dialogue.say("XCLIENT ADDR=[unavailable] NAME=[TEMPUNAVAIL]") == "over")
        guard case .startOver(let unknown) = dialogue.last else {
            Issue.record("the session does not start over")
            return
        }
        #expect(unknown.address == .unavailable)
        #expect(unknown.name == .unavailable)
    }

    @Test(
        "what is malformed changes nothing",
        arguments: [
            "XCLIENT", "XCLIENT ADDR", "XCLIENT ADDR=", "XCLIENT =1", "XCLIENT ADDR=1.2.3", "XCLIENT ADDR=[192.0.2.1]",
            "XCLIENT ADDR=2001:db8::1", "XCLIENT ADDR=IPV6:192.0.2.1", "XCLIENT PORT=65536", "XCLIENT PORT=-1",
            "XCLIENT PROTO=LMTP", "XCLIENT COLOUR=red", "XCLIENT NAME=a+0D+0AX", "XCLIENT HELO=a+20b",
            "XCLIENT NAME=a+",
            "XCLIENT NAME=a+2", "XCLIENT NAME=a+GG", "XCLIENT LOGIN=a+00", "XCLIENT LOGIN=a+FF", "XCLIENT NAME=a/b",
            "XCLIENT ADDR=192.0.2.7 PORT=x",
        ])
    func malformed(line: String) {
        let dialogue = Self.trusted()
        dialogue.say("EHLO proxy.example")
        #expect(dialogue.say(line) == "501 5.5.4")
        #expect(dialogue.session.override == ClientOverride())
    }

    @Test("not within a transaction; afterwards the session is new, and a HELO that was told counts")
    func startsOver() {
        let dialogue = Self.trusted()
        dialogue.say("EHLO proxy.example")
        dialogue.say("MAIL FROM:<a@b.example>")
        #expect(dialogue.say("XCLIENT ADDR=192.0.2.7") == "503 5.5.1")
        dialogue.say("RSET")
        #expect(dialogue.say("XCLIENT ADDR=192.0.2.7") == "over")
        var policy = dialogue.session.policy
        policy.mayRelay = true
        dialogue.session.resetForProxiedClient(policy, ClientInfo(address: "192.0.2.7"))
        #expect(dialogue.say("MAIL FROM:<a@b.example>") == "503 5.5.1")
        #expect(dialogue.say("XCLIENT HELO=client.example PROTO=SMTP") == "over")
        dialogue.session.resetForProxiedClient(policy, ClientInfo(address: "192.0.2.7"))
        #expect(dialogue.session.hello == ClientHello(name: Array("client.example".utf8), isExtended: false))
        #expect(dialogue.say(all: "MAIL FROM:<a@b.example>", "RCPT TO:<b@c.example>") == ["250 2.1.0", "250 2.1.5"])
    }
}
