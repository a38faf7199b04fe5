import Primitives
import TestSupport
import Testing

@testable import Relay

@Suite("What was said to upstreams", .timeLimited)
struct SMTPDialogueTests {
    private func hear(_ text: String, _ recorder: inout DialogueRecorder) {
        Array("\(text)\r\n".utf8).withUnsafeBytes { recorder.add(.upstream, $0) }
    }

    private func say(_ text: String, isLogin: Bool = false, _ recorder: inout DialogueRecorder) {
        recorder.add(Array("\(text)\r\n".utf8), isLogin: isLogin)
    }

    private func lines(_ dialogues: [SMTPDialogue]) -> [[String]] {
        dialogues.map { $0.lines.map { "\($0.speaker.name): \($0.text)" } }
    }

    @Test("each message has the connection's beginning and its own transaction, the next one's commands included")
    func transactions() throws {
        var recorder = DialogueRecorder()
        var dialogues = RecentDialogues()
        hear("220 mx", &recorder)
        say("AUTH PLAIN c2VjcmV0", isLogin: true, &recorder)
        say("c2VjcmV0", isLogin: true, &recorder)
        let (first, second) = (MessageID(ULID(high: 1, low: 1)), MessageID(ULID(high: 1, low: 2)))
        recorder.begin(1)
        say("MAIL FROM:<1>\r\nDATA", &recorder)
        recorder.markFinalDot()
        recorder.begin(2)
        say("MAIL FROM:<2>", &recorder)
        hear("250 one", &recorder)
        let one = recorder.end(1)
        dialogues.keep(try #require(one), of: first, attempt: 1, at: "ses", "mx:25", isSmooth: true)
        hear("550 two", &recorder)
        let two = recorder.end(2)
        dialogues.keep(try #require(two), of: second, attempt: 1, at: "ses", "mx:25", isSmooth: false)
        #expect(recorder.end(2) == nil)
        let opening = ["upstream: 220 mx", "note: AUTH PLAIN", "note: AUTH continuation"]
        #expect(
            lines(dialogues.transcripts(first)) == [
                opening + ["baton: MAIL FROM:<1>", "baton: DATA", "baton: MAIL FROM:<2>", "upstream: 250 one"]
            ])
        #expect(
            lines(dialogues.transcripts(second)) == [
                opening + ["baton: MAIL FROM:<2>", "upstream: 250 one", "upstream: 550 two"]
            ])
    }

    @Test("a message that waited behind a refused one has nothing of that one's dialogue")
    func handedAhead() throws {
        var recorder = DialogueRecorder()
        var dialogues = RecentDialogues()
        recorder.begin(1)
        recorder.begin(2)
        hear("550 <bob@example.net> unknown", &recorder)
        _ = recorder.end(1)
        say("RSET", &recorder)
        let (id, words) = (MessageID(ULID(high: 1, low: 2)), recorder.end(2))
        dialogues.keep(try #require(words), of: id, attempt: 1, at: "ses", "mx:25", isSmooth: true)
        #expect(lines(dialogues.transcripts(id)) == [["baton: RSET"]])
    }

    @Test("the oldest are forgotten first, and refusals stay while others pass", arguments: [false, true])
    func bounded(isGreetingLong: Bool) throws {
        var dialogues = RecentDialogues()
        let text = String(repeating: "x", count: 10_000)
        for number in 0..<2000 as Range<UInt64> {
            var recorder = DialogueRecorder()
            if isGreetingLong { hear(text, &recorder) }
            recorder.begin(number)
            say(isGreetingLong ? "RSET" : text, &recorder)
            let words = recorder.end(number)
            dialogues.keep(
                try #require(words), of: MessageID(ULID(high: 1, low: number)), attempt: 1, at: "ses", "",
                isSmooth: number > 0)
        }
        #expect(dialogues.transcripts(MessageID(ULID(high: 1, low: 0))).count == 1)
        #expect(dialogues.transcripts(MessageID(ULID(high: 1, low: 1))).isEmpty)
        #expect(dialogues.transcripts(MessageID(ULID(high: 1, low: 1999))).count == 1)
        let remembered = (0..<2000 as Range<UInt64>).count {
            !dialogues.transcripts(MessageID(ULID(high: 1, low: $0))).isEmpty
        }
        #expect((400..<430).contains(remembered))
    }

    @Test("short transcripts count their overhead toward the limit")
    func overhead() throws {
        var dialogues = RecentDialogues()
        var recorder = DialogueRecorder()
        // The text of this many transcripts fits within the limit, but not with over 100 bytes of overhead for each.
        let count = UInt64(RecentDialogues.maximumBufferSize / 100)
        for number in 0..<count {
            recorder.begin(number)
            say("RSET", &recorder)
            let (id, words) = (MessageID(ULID(high: 1, low: number)), recorder.end(number))
            dialogues.keep(try #require(words), of: id, attempt: 1, at: "ses", "", isSmooth: true)
        }
        #expect(dialogues.transcripts(MessageID(ULID(high: 1, low: 0))).isEmpty)
        #expect(dialogues.transcripts(MessageID(ULID(high: 1, low: count - 10_000))).count == 1)
    }
}
