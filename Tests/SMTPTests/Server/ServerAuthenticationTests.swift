import SMTP
import TestSupport
import Testing

private let tls = TLSInfo(version: "TLSv1.3", cipher: "TLS_AES_256_GCM_SHA384")

private func offer(required: Bool = false, withoutTLS: Bool = false) -> ServerPolicy.Authentication {
    ServerPolicy.Authentication(
        isRequired: required, isOfferedWithoutTLS: withoutTLS, mechanisms: ["SCRAM-SHA-256-PLUS", "PLAIN"])
}

private func greeted(
    relay: Bool = false, required: Bool = false, tls: TLSInfo? = tls, withoutTLS: Bool = false
) -> ServerDialogue {
    let dialogue = ServerDialogue(
        relay: relay, startTLS: true, tls: tls, authentication: offer(required: required, withoutTLS: withoutTLS))
    dialogue.say("EHLO client.example")
    return dialogue
}

@Suite("AUTH, the server's side (RFC 4954)", .timeLimited)
struct ServerAuthenticationTests {
    @Test("EHLO names the mechanisms under TLS only, and those that bind to it never without (§4, §3)")
    func offered() {
        #expect(greeted().lastText.contains("250-AUTH SCRAM-SHA-256-PLUS PLAIN\r\n"))
        #expect(!greeted(tls: nil).lastText.contains("AUTH"))
        #expect(greeted(tls: nil, withoutTLS: true).lastText.contains("250-AUTH PLAIN\r\n"))
    }

    @Test("a login opens the relay, and there is one in a session (§4)")
    func login() {
        let dialogue = greeted()
        #expect(dialogue.say(all: "MAIL FROM:<a@b.example>", "RCPT TO:<c@d.example>") == ["250 2.1.0", "530 5.7.0"])
        #expect(dialogue.say("AUTH PLAIN") == "503 5.5.1")
        dialogue.say("RSET")
        #expect(dialogue.say("auth plain") == "PLAIN nothing")
        #expect(dialogue.session.challenge("").code == 334)
        #expect(dialogue.say("AGFubgBwdw==") == "said AGFubgBwdw==")
        let welcome = dialogue.session.authenticated(as: AuthenticatedUser(name: "ann", maximumMessageSize: 500))
        #expect(ServerDialogue.code(welcome) == "235 2.7.0")
        #expect(dialogue.say("AUTH PLAIN") == "503 5.5.1")
        #expect(dialogue.say(all: "MAIL FROM:<a@b.example>", "RCPT TO:<c@d.example>") == ["250 2.1.0", "250 2.1.5"])
        dialogue.say("EHLO client.example")
        #expect(dialogue.lastText.contains("250-SIZE 500\r\n"))
        #expect(!dialogue.lastText.contains("AUTH"))
        #expect(dialogue.say("MAIL FROM:<a@b.example> SIZE=501") == "552 5.3.4")
    }

    @Test(
        "what is wrong with AUTH (§4, §6)",
        arguments: [
            ("AUTH", "501 5.5.4"), ("AUTH PLAIN a b", "501 5.5.4"), ("AUTH CRAM-MD5", "504 5.5.4"),
            ("AUTH PLAIN =", "PLAIN "), ("AUTH PLAIN YQ==", "PLAIN YQ=="),
        ])
    func words(line: String, answer: String) {
        let dialogue = greeted()
        #expect(dialogue.say(line) == answer)
    }

    @Test("no login before TLS, nor before EHLO or HELO")
    func order() {
        var dialogue = greeted(tls: nil)
        #expect(dialogue.say("AUTH PLAIN") == "538 5.7.11")
        dialogue = ServerDialogue(tls: tls, authentication: offer())
        #expect(dialogue.say(all: "AUTH PLAIN", "HELO a", "AUTH PLAIN") == ["503 5.5.1", "250", "PLAIN nothing"])
    }

    @Test(
        "any computer's name is good where logins are offered, or for who may relay",
        arguments: ["MÜLLER-PC", "PhpStorm 9.0.3", "a_b", String(repeating: "x", count: 300)])
    func names(name: String) {
        for dialogue in [greeted(), ServerDialogue.greeted()] {
            let dialogue = dialogue
            #expect(dialogue.say("EHLO " + name) == "250")
            #expect(dialogue.session.hello?.name.allSatisfy { $0 > 0x20 && $0 < 0x7f } == true)
        }
        let stranger = ServerDialogue(relay: false)
        #expect(stranger.say("EHLO " + name) == (name == "a_b" ? "250" : "501 5.5.4"))
    }

    @Test("a star gives up, and a failure is an error of the client's (§4)")
    func cancelled() {
        let dialogue = greeted()
        dialogue.say("AUTH PLAIN")
        #expect(dialogue.say("*") == "501 5.7.0")
        #expect(dialogue.say("NOOP") == "250 2.0.0")
        dialogue.say("AUTH PLAIN")
        #expect(ServerDialogue.code(dialogue.session.refuse(.overlong)) == "500 5.5.2")
        for _ in 0..<17 {
            dialogue.say("AUTH PLAIN")
            #expect(
                ServerDialogue.code(dialogue.session.authenticationFailed(Reply(535, 5, 7, 8, "no"))) == "535 5.7.8")
        }
        dialogue.say("AUTH PLAIN")
        #expect(ServerDialogue.code(dialogue.session.authenticationFailed(Reply(535, 5, 7, 8, "no"))) == "421 4.7.0!")
    }

    @Test("MAIL may name who wrote it, and nobody believes it (§5)")
    func parameter() {
        let dialogue = greeted()
        #expect(dialogue.say("MAIL FROM:<a@b.example> AUTH") == "501 5.5.4")
        #expect(dialogue.say("MAIL FROM:<a@b.example> AUTH=<> AUTH=<>") == "501 5.5.4")
        #expect(dialogue.say("MAIL FROM:<a@b.example> AUTH=e+3Dmc2@example.com") == "250 2.1.0")
    }

    @Test("where it is required, no address sends without it (§6)")
    func required() {
        let dialogue = greeted(relay: true, required: true)
        #expect(dialogue.say("MAIL FROM:<a@b.example>") == "530 5.7.0")
    }

    @Test("a line of an exchange may have 12288 octets, a command no more than before (§4)")
    func lengths() {
        func found(_ line: String) -> CommandLineScanner.LineScanResult {
            var scanner = CommandLineScanner(maximumLength: CommandLineScanner.maximumAuthenticationLength)
            return Array((line + "\r\n").utf8).withUnsafeBytes { scanner.next(in: $0, from: 0) }
        }
        let longest = String(repeating: "A", count: 12_286)
        #expect(found(longest) == .line(0..<12_286, next: 12_288))
        #expect(found(longest + "A") == .overlong(next: 12_289))
        var dialogue = greeted()
        #expect(dialogue.say("AUTH PLAIN " + longest.dropLast(11)).hasPrefix("PLAIN AAAA"))
        dialogue = greeted()
        #expect(dialogue.say("MAIL FROM:<a@b.example> X=" + longest.prefix(3000)) == "500 5.5.2")
        #expect(dialogue.say("NOOP " + longest.prefix(600)) == "500 5.5.2")
    }
}
