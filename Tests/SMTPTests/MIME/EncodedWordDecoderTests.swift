import SMTP
import TestSupport
import Testing

@Suite("Decoded header text", .timeLimited)
struct EncodedWordDecoderTests {
    @Test("a long subject is cut between two characters")
    func longSubject() {
        let message = "Subject: \(String(repeating: "é", count: 300))\r\n\r\n"
        #expect(EncodedWordDecoder.subject(of: Array(message.utf8)) == String(repeating: "é", count: 127))
    }
}
