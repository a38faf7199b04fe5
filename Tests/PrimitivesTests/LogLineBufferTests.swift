import Foundation
import Primitives
import TestSupport
import Testing

@Suite("Log lines", .timeLimited)
struct LogLineBufferTests {
    private let wall = WallTime(milliseconds: 1_795_521_871_123)

    /// Returns the buffered text, and clears the buffer.
    private func finished(_ text: inout LogLineBuffer) -> String {
        text.end()
        defer { text.clear() }
        return text.withBytes { String(decoding: $0, as: UTF8.self) }
    }

    private func text(_ value: [UInt8]) -> String {
        var line = LogLineBuffer(.text)
        line.begin("accepted", at: wall)
        line.add("k", value)
        return finished(&line)
    }

    @Test("a line of each format")
    func formats() {
        for format in [LogLineBuffer.Format.text, .json] {
            var line = LogLineBuffer(format)
            line.begin("accepted", at: wall)
            line.add("id", ULID(high: 0, low: 1))
            line.add("size", 4096)
            line.add("from", "a@example.com")
            line.add("reply", "250 2.0.0 Ok")
            line.add("empty", "")
            let expected =
                format == .text
                ? "2026-11-24T12:04:31.123Z accepted id=00000000000000000000000001 size=4096 from=a@example.com "
                    + "reply=\"250 2.0.0 Ok\" empty=\"\"\n"
                : #"{"time":"2026-11-24T12:04:31.123Z","event":"accepted","id":"00000000000000000000000001","#
                    + #""size":4096,"from":"a@example.com","reply":"250 2.0.0 Ok","empty":""}"# + "\n"
            #expect(finished(&line) == expected)
        }
    }

    @Test(
        "what a peer sent can neither forge a line or a field nor move the cursor",
        arguments: [
            ("a\r\n2026 accepted", #""a\r\n2026 accepted""#), ("a b", #""a b""#), ("a=b", #""a=b""#),
            (#"say "hi""#, #""say \"hi\"""#), (#"a\b"#, #""a\\b""#), ("\t", #""\t""#), ("\u{1b}[2J", #""\u001b[2J""#),
            ("\u{0}", #""\u0000""#), ("\u{7f}", #""\u007f""#), ("\u{9b}2J", #""\u009b2J""#),
            ("a\u{85}b", #""a\u0085b""#),
            ("a\u{2028}b", #""a\u2028b""#), ("\u{202e}moc", #""\u202emoc""#), ("пошта", "\"пошта\""),
            ("plain!", "plain!"),
        ])
    func escapes(value: String, expected: String) {
        #expect(text(Array(value.utf8)) == "2026-11-24T12:04:31.123Z accepted k=" + expected + "\n")
    }

    @Test("times of one second and of others, numbers, and lines longer than the memory")
    func lines() {
        var text = LogLineBuffer(.text)
        for (milliseconds, time) in [(0, "04:31.000"), (7, "04:31.007"), (999, "04:31.999"), (1000, "04:32.000")] {
            text.begin("e", at: WallTime(milliseconds: 1_795_521_871_000 + Int64(milliseconds)))
            text.add("n", thousandths: 12_045)
            text.add("d", thousandths: -3, 1_000_000)
            text.add("i", .min)
            #expect(finished(&text) == "2026-11-24T12:\(time)Z e n=12.045 d=0.000/0/1000.000 i=\(Int.min)\n")
        }
        text.begin("e", at: WallTime(milliseconds: -1))
        let long = String(repeating: "x", count: 200_000)
        text.add("long", long)
        text.add("quoted", long + "\u{1}")
        #expect(finished(&text) == "1969-12-31T23:59:59.999Z e long=\(long) quoted=\"\(long)\\u0001\"\n")
    }

    @Test("bytes that are not UTF-8 are repaired")
    func invalidUTF8() {
        #expect(text([0x9b, 0x32, 0x4a]).hasSuffix("k=\"\u{fffd}2J\"\n"))
        #expect(text([0x61, 0xc3]).hasSuffix("k=\"a\u{fffd}\"\n"))
        for byte in UInt8(0x80)...0xff {
            for length in 0..<20 {
                let word = String(repeating: "a", count: length)
                #expect(text(Array(word.utf8) + [byte]).hasSuffix("k=\"\(word)\u{fffd}\"\n"), "\(byte) after \(length)")
            }
        }
    }

    @Test("any bytes make one line, and in JSON one object that holds them")
    func anyBytes() throws {
        var random = SeededRandom(seed: 3)
        for _ in 0..<1000 {
            let value = (0..<Int.random(in: 0..<30, using: &random)).map { _ in
                random.chance(0.5) ? UInt8(truncatingIfNeeded: random.next()) : UInt8.random(in: 0..<48, using: &random)
            }
            var line = LogLineBuffer(.json)
            line.begin("e", at: wall)
            line.add("k", value)
            line.add("n", -5)
            let bytes = Array(finished(&line).utf8)
            let object = try #require(try JSONSerialization.jsonObject(with: Data(bytes)) as? [String: Any])
            #expect(object["k"] as? String == String(decoding: value, as: UTF8.self) && object["n"] as? Int == -5)
            for line in [bytes, Array(text(value).utf8)] {
                #expect(line.firstIndex { $0 < 0x20 || $0 == 0x7f } == line.count - 1)
            }
        }
    }
}
