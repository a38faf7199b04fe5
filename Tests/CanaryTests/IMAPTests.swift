import IMAP
import Primitives
import TestSupport
import Testing

@Suite("IMAP", .timeLimited)
struct IMAPTests {
    private func read(_ bytes: some Sequence<UInt8>, inPiecesOf size: Int = 1 << 16) throws -> [IMAPResponse] {
        var (reader, responses, rest) = (IMAPResponseReader(), [IMAPResponse](), Array(bytes)[...])
        while !rest.isEmpty {
            try reader.append(Array(rest.prefix(size)))
            rest = rest.dropFirst(size)
            while let response = try reader.next() { responses.append(response) }
        }
        return responses
    }

    @Test("a message's content is never taken for a response, however it is split")
    func literals() throws {
        let words = ["\r\n", "b1 OK done", "{7}", ")", "(", "\"", "* 2 FETCH (UID 9", "\\", "é", " "]
        for seed in 0..<scaled(100, full: 5000) {
            var random = SeededRandom(seed: UInt64(seed))
            let content = (0..<seed % 20).compactMap { _ in words.randomElement(using: &random) }.joined()
            let items = ["UID 8", "BODY[]<0> {\(content.utf8.count)}\r\n\(content)", "FLAGS (\\Seen)"].shuffled(
                using: &random)
            let text = "* 1 FETCH (UID 7 FLAGS ())\r\n* 2 FETCH (\(items.joined(separator: " ")))\r\nb1 OK {3}\r\n"
            let responses = try read(text.utf8, inPiecesOf: .random(in: 1...30, using: &random))
            #expect(responses.messages.map(\.content) == [Array(content.utf8)], "seed \(seed)")
            #expect(responses.dropFirst(2) == [.status(tag: "b1", .ok, text: "{3}")], "seed \(seed)")
        }
    }

    @Test func foldersAndTimes() throws {
        let lines = [
            #"* LIST (\HasNoChildren \junk) "/" "[Gmail]/Ind&AOk-sirables""#, #"* list () NIL R&-D"#,
            #"* 1 FETCH (UID 1 INTERNALDATE " 7-Jul-2026 02:44:25 -0330" BODY[HEADER] "")"#, "",
        ]
        let responses = try read(lines.joined(separator: "\r\n").utf8)
        #expect(responses.folders.map(\.name) == ["[Gmail]/Indésirables", "R&D"])
        #expect(responses.folders.map(\.isMarkedAsSpam) == [true, false])
        #expect(responses.messages.first?.arrivedAt?.rfc3339 == "2026-07-07T06:14:25.000Z")
    }

    @Test func limits() {
        let endless = String(repeating: "* 1 X {60000}\r\n\(String(repeating: "x", count: 60000))\r\n", count: 70)
        for text in ["* 1 FETCH (BODY[] {9223372036854775807}", "* ((((((((((()))))))))))", "220 ESMTP", endless] {
            #expect(throws: IMAPError.self) { try read("\(text)\r\n".utf8) }
        }
    }

    @Test("no password can end its command")
    func quoting() {
        let lines = IMAPCommand.logIn(user: #"a"\"#, password: "é\r\nb2 DELETE x").lines
        #expect(lines.map { String(decoding: $0, as: UTF8.self) } == [#"LOGIN "a\"\\" {15}"#, "é\r\nb2 DELETE x"])
    }
}
