import TestSupport
import Testing

@testable import SMTP

@Suite("Content by BDAT to an upstream (RFC 3030)", .timeLimited)
struct ClientChunkingTests {
    private static let prelude = """
        S: 220 mx.example
        C: EHLO us.example
        S: 250-mx.example|250-PIPELINING|250 CHUNKING
        = ready PIPELINING

        """
    private static let begun =
        prelude + """
            > begin 1 a@x.example b@y.example,c@y.example
            C: MAIL FROM:<a@x.example>|RCPT TO:<b@y.example>|RCPT TO:<c@y.example>

            """

    @Test("there is no DATA: the chunks follow the recipients, and the last one waits for permission like a final dot")
    func message() throws {
        let script =
            Self.begun + """
                S: 250 ok|250 ok|550 no such user
                = content 1
                > begin 2 a@x.example d@y.example
                S: 250 first chunk
                > contentSent 1 2
                > permitFinalDot 1
                = dot 1
                C: MAIL FROM:<a@x.example>|RCPT TO:<d@y.example>
                S: 250 second chunk|250 2.0.0 queued
                = finished 1
                =   delivered at final dot: 250 2.0.0 queued
                =   failed at RCPT: 550 no such user
                S: 250 ok|250 ok
                = content 2

                """
        #expect(try ClientTranscript.play(script, chunking: true) == script)
    }

    @Test("without a recipient no chunk is sent, and RSET comes before the next MAIL")
    func noRecipient() throws {
        let script =
            Self.begun + """
                S: 250 ok|550 no|450 later
                = finished 1
                =   failed at RCPT: 550 no
                =   deferred at RCPT: 450 later
                > begin 2 a@x.example d@y.example
                C: RSET|MAIL FROM:<a@x.example>|RCPT TO:<d@y.example>

                """
        #expect(try ClientTranscript.play(script, chunking: true) == script)
    }

    @Test("a refused chunk fails the message, before and after the last one was sent")
    func refused() throws {
        let early =
            Self.begun + """
                S: 250 ok|250 ok|250 ok
                = content 1
                S: 552 5.3.4 too big
                = finished 1 unusable
                =   failed at content: 552 5.3.4 too big
                =   failed at content: 552 5.3.4 too big
                = close

                """
        #expect(try ClientTranscript.play(early, chunking: true) == early)
        let late =
            Self.begun + """
                S: 250 ok|250 ok|250 ok
                = content 1
                > contentSent 1 1
                > permitFinalDot 1
                = dot 1
                S: 451 4.3.0 not now
                = finished 1 unusable
                =   deferred at content: 451 4.3.0 not now
                =   deferred at content: 451 4.3.0 not now
                = close

                """
        #expect(try ClientTranscript.play(late, chunking: true) == late)
    }

    @Test("a connection that ends behind the last chunk leaves the message unanswered")
    func unanswered() throws {
        let script =
            Self.begun + """
                S: 250 ok|250 ok|250 ok
                = content 1
                > contentSent 1 1
                > permitFinalDot 1
                = dot 1
                S: 250 chunk
                > ended reset
                = finished 1 unusable
                =   unanswered at final dot: connection lost: reset
                =   unanswered at final dot: connection lost: reset
                = close

                """
        #expect(try ClientTranscript.play(script, chunking: true) == script)
    }

    @Test("the chunks of a message are what it was before its dots were stuffed, however it is cut")
    func writer() {
        let plain = Array("A: b\r\n\r\n.\r\n..\r\n.x\r\n\r\n.".utf8)
        let stuffed = DotStuffing.stuffed(plain)
        for cut in 0...stuffed.count {
            var writer = ChunkWriter()
            let chunks = [writer.chunk(stuffed[..<cut]), writer.chunk(stuffed[cut...])]
            var content: [UInt8] = []
            for chunk in chunks where !chunk.isEmpty {
                let end = chunk.firstIndex(of: 0x0a)! + 1
                #expect(String(decoding: chunk[..<end], as: UTF8.self) == "BDAT \(chunk.count - end)\r\n")
                content += chunk[end...]
            }
            #expect(content == plain)
            #expect(writer.chunkCount == chunks.count { !$0.isEmpty })
        }
    }
}
