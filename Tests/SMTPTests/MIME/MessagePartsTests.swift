import TestSupport
import Testing

@testable import SMTP

@Suite("The parts of a stored message", .timeLimited)
struct MessagePartsTests {
    private func multipart(_ boundary: String) -> String { "Content-Type: multipart/mixed; boundary=\(boundary)\n\n" }

    private func contents(_ message: String) -> [String] {
        MessageParts(Array(message.utf8)).parts.map { String(decoding: $0.content, as: UTF8.self) }
    }

    @Test("malformed delimiters lose no part")
    func malformed() {
        let (outer, inner) = (multipart("a"), multipart("ab"))
        // The inner multipart is not closed, and neither is the outer one.
        #expect(contents("\(outer)--a\n\(inner)--ab\n\none\n--a \n\ntwo\n") == ["one", "two\n"])
        #expect(contents("\(outer)--a\n\none\n--a--text\n--a\n\nepilogue") == ["one"])
        #expect(contents("\(outer)--a\n\(outer)--a\n\none\n--a--\n--a\n\nepilogue") == ["one"])
    }

    @Test("the number and the depth of parts are bounded")
    func limits() {
        func nested(_ depth: Int) -> String { (0..<depth).map { multipart("b\($0)") + "--b\($0)\n" }.joined() + "\nx" }
        #expect(contents(nested(MessageParts.maximumDepth)) == ["x"])
        #expect(contents(nested(MessageParts.maximumDepth + 1)) == [])
        let many = multipart("a") + String(repeating: "--a\n\nx\n", count: 100)
        #expect(contents(many).count == MessageParts.maximumParts)
        let empty = multipart("a") + (0..<1000).map { "--a\nContent-Type: multipart/x\($0)\n\n" }.joined()
        #expect(MessageParts(Array(empty.utf8)).multipartTypes.count <= 256)
    }
}
