import TestSupport
import Testing

@testable import Configuration

private func read(_ text: String) throws(JSON5Error) -> JSON5 { try JSON5Reader.read(Array(text.utf8)) }

/// The value as plain JSON, for comparison.
private func plain(_ value: JSON5) -> String {
    switch value.kind {
    case .array(let items): "[" + items.map(plain).joined(separator: ",") + "]"
    case .object(let members): "{" + members.map { "\($0.key):\(plain($0.value))" }.joined(separator: ",") + "}"
    default: value.diagnosticDescription
    }
}

@Suite("JSON5", .timeLimited)
struct ConfigurationJSON5Tests {
    @Test(
        "everything that JSON5 adds to JSON is read (spec.json5.org)",
        arguments: [
            ("{a:1,'b':2,\"c\":3,}", "{a:1,b:2,c:3}"), ("[1,2,]", "[1,2]"), ("// x\n[/* y\n */]", "an empty list"),
            ("[.5,5.,0x1F,+1,-2,1e3]", "[0.5,5.0,31,1,-2,1000]"), ("'it\\'s'", "\"it's\""), ("\"a\\\nb\"", "\"ab\""),
            ("\"\\u00e4\\x41\\n\"", "\"äA\n\""), ("\"\\ud83d\\ude00\"", "\"😀\""), ("{$_ü: null}", "{$_ü:null}"),
            ("\u{feff}true", "true"), ("// a comment\r{a: 1, // another\r b: 2}", "{a:1,b:2}"),
        ])
    func extensions(_ text: String, _ expected: String) throws {
        let value = try read(text)
        #expect(
            (expected == "an empty list" ? value.diagnosticDescription : plain(value)).replacing(".0", with: "")
                == expected.replacing(".0", with: ""))
    }

    @Test("every value knows its line and column")
    func places() throws {
        guard case .object(let members) = try read("// one\n{ a: 1,\n  'b': [\n2] }").kind else {
            throw JSON5Error(position: .init(line: 0, column: 0), text: "")
        }
        #expect(members[0].position == .init(line: 2, column: 3))
        #expect(members[0].value.position == .init(line: 2, column: 6))
        guard case .array(let items) = members[1].value.kind else {
            Issue.record("b is no array")
            return
        }
        #expect(items[0].position == .init(line: 4, column: 1))
    }

    @Test(
        "what is not JSON5 is told with its line",
        arguments: [
            ("", 1, "expected a value, got the end of the file"),
            ("{", 1, "expected } for the { in line 1, got the end of the file"),
            ("{a:1\n b:2}", 2, "expected a comma or } (opened in line 1), got b"),
            ("{a:1,\na:2}", 2, "duplicate key a: first used in line 1"),
            ("{a: 5MiB}", 1, "expected a number, got 5MiB; a value with a unit needs quotes: \"5MiB\""),
            ("{a: off}", 1, "expected a value, got off; a string needs quotes: \"off\""),
            ("{a: 'x\n}", 1, "unterminated string: the line has no closing quote"),
            ("{a: /* x", 1, "unterminated comment, opened in line 1"),
            ("{} {}", 1, "expected the end of the file after the closing }, got {"),
            ("{a 1}", 1, "expected : after a, got 1"), ("[1,,2]", 1, "expected a value, got ,"),
            ("{\r a: “x y”}", 2, "“ is a typographic quote: write \""),
            ("{„a“: 1}", 1, "„ is a typographic quote: write \""),
            ("{\0a\0:\01\0}\0", 1, "the file is in UTF-16: save it as UTF-8"),
        ])
    func errors(_ text: String, _ line: Int, _ message: String) {
        let error = #expect(throws: JSON5Error.self) { try read(text) }
        #expect(error?.position.line == line)
        #expect(error?.text == message)
    }

    @Test("nesting has an end, and no truncation or flipped byte of the example crashes the reader")
    func hostile() {
        #expect(throws: JSON5Error.self) { try read(String(repeating: "[", count: 100_000)) }
        let example = Array(Configuration.example.utf8)
        for end in stride(from: 0, to: example.count, by: scaled(97, full: 7)) {
            _ = Configuration.read(Array(example[..<end]))
            var flipped = example
            flipped[end] ^= 0x15
            _ = Configuration.read(flipped)
        }
    }
}
