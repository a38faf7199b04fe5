import TestSupport
import Testing

@testable import SMTP

@Suite("BDAT commands (RFC 3030)", .timeLimited)
struct ServerChunkingTests {
    private static func opened() -> ServerDialogue {
        let dialogue = ServerDialogue.greeted()
        dialogue.say("MAIL FROM:<a@x.example>")
        dialogue.say("RCPT TO:<b@y.example>")
        return dialogue
    }

    @Test("EHLO offers CHUNKING, and a message comes in chunks up to the last")
    func message() {
        let dialogue = ServerDialogue()
        dialogue.say("EHLO client.example")
        #expect(dialogue.lastText.contains("250-CHUNKING\r\n"))
        dialogue.say("MAIL FROM:<a@x.example>")
        dialogue.say("RCPT TO:<b@y.example>")
        #expect(dialogue.say("BDAT 1000") == "take 1000")
        dialogue.session.chunkEnded(refusal: nil)
        #expect(dialogue.say("bdat 7") == "take 7")
        dialogue.session.chunkEnded(refusal: nil)
        #expect(!dialogue.isIdle)
        // 'the LAST chunk may be zero-length' (§2)
        #expect(dialogue.say("BDAT 0 LAST") == "take 0 last")
        dialogue.session.messageEnded(Reply(250, 2, 0, 0, "Ok"))
        #expect(dialogue.session.acceptedMessageCount == 1)
        #expect(dialogue.say("MAIL FROM:<a@x.example>") == "250 2.1.0")
    }

    @Test("between chunks there is no DATA, MAIL, RCPT or STARTTLS; RSET and EHLO end the message (§2)")
    func between() {
        for end in ["RSET", "EHLO client.example"] {
            let dialogue = Self.opened()
            dialogue.say("BDAT 5")
            dialogue.session.chunkEnded(refusal: nil)
            let wrong = dialogue.say(all: "DATA", "MAIL FROM:<c@x.example>", "RCPT TO:<c@y.example>", "NOOP")
            #expect(wrong == ["503 5.5.1", "503 5.5.1", "503 5.5.1", "250 2.0.0"])
            #expect(dialogue.awaitsChunk)
            dialogue.say(end)
            #expect(!dialogue.awaitsChunk)
            #expect(dialogue.say("BDAT 5 LAST") == "skip 5, 503 5.5.1")
            #expect(dialogue.say("MAIL FROM:<a@x.example>") == "250 2.1.0")
        }
    }

    @Test("a chunk out of place is read to its end and then refused: its lines are no commands")
    func outOfPlace() {
        let dialogue = ServerDialogue()
        #expect(dialogue.say("BDAT 10 LAST") == "skip 10, 503 5.5.1")
        dialogue.say("EHLO client.example")
        #expect(dialogue.say("BDAT 10") == "skip 10, 503 5.5.1")
        dialogue.say("MAIL FROM:<a@x.example>")
        #expect(dialogue.say("BDAT 10 LAST") == "skip 10, 554 5.5.1")
        let encrypted = ServerDialogue(startTLS: true, requiresTLS: true)
        encrypted.say("EHLO client.example")
        #expect(encrypted.say("BDAT 10 LAST") == "skip 10, 530 5.7.0")
    }

    @Test("after a refused chunk those that were sent behind it get the same answer, up to the last")
    func refused() {
        let dialogue = Self.opened()
        dialogue.say("BDAT 5")
        dialogue.session.chunkEnded(refusal: Reply(552, 5, 3, 4, "too big"))
        let rest = dialogue.say(all: "BDAT 6", "BDAT 0", "BDAT 7 LAST", "BDAT 8")
        #expect(rest == ["skip 6, 552 5.3.4", "552 5.3.4", "skip 7, 552 5.3.4", "skip 8, 503 5.5.1"])
        #expect(dialogue.say("MAIL FROM:<a@x.example>") == "250 2.1.0")
    }

    @Test(
        "a chunk whose end can't be found ends the session",
        arguments: [
            "BDAT", "BDAT ", "BDAT x", "BDAT -1", "BDAT +1", "BDAT 1.5", "BDAT 0x10", "BDAT LAST", "BDAT 5 FIRST",
            "BDAT 5LAST", "BDAT 5 LAST 6", "BDAT 5 LASTING", "BDAT\t5", "BDAT5", "BDAT 5\t\u{1}", "BDATA 5",
            "BDAT 18446744073709551616", "BDAT 99999999999999999999999",
        ])
    func malformed(line: String) {
        let dialogue = Self.opened()
        #expect(dialogue.say(line) == "501 5.5.4!")
    }

    @Test("of refused chunks no more is read than of one message; then the session ends")
    func endless() {
        let dialogue = ServerDialogue.greeted()
        #expect(dialogue.say("BDAT 600000") == "skip 600000, 503 5.5.1")
        #expect(dialogue.say("BDAT 400001") == "503 5.5.1!")
        let greedy = ServerDialogue.greeted()
        #expect(greedy.say("BDAT 18446744073709551615") == "503 5.5.1!")
        let failed = Self.opened()
        failed.say("BDAT 5")
        failed.session.chunkEnded(refusal: Reply(552, 5, 3, 4, "too big"))
        #expect(failed.say(all: "BDAT 1000000", "BDAT 1 LAST") == ["skip 1000000, 552 5.3.4", "552 5.3.4!"])
    }

    @Test("empty chunks are counted: a session of nothing else ends")
    func emptyChunks() {
        let dialogue = Self.opened()
        dialogue.say("BDAT 5")
        dialogue.session.chunkEnded(refusal: nil)
        var count = 0
        while dialogue.say("BDAT 0") == "250 2.0.0" { count += 1 }
        #expect(count < 100)
        #expect(ServerDialogue.code(dialogue.last!).hasSuffix("!"))
    }
}
