import Configuration
import Fuzzing
import Primitives
import TestSupport
import Testing

@Suite("Editing a configuration's text", .timeLimited)
struct ConfigurationEditorTests {
    @Test("in any layout, edits have their effect, and keep comments and line ends", arguments: ["\n", "\r\n", "\r"])
    func layouts(lineEnd: String) throws {
        for seed in 0..<scaled(40, full: 1000) {
            var random = SeededRandom(seed: UInt64(seed))
            var comments: [String] = []
            func pick(_ choices: String...) -> String { choices[Int.random(in: choices.indices, using: &random)] }
            func gap() -> String {
                let comment = pick("", "", "", "// it's \(comments.count), }", "/*/ \"[,\(lineEnd) // */")
                if !comment.isEmpty { comments.append(comment) }
                return pick("", " ", lineEnd + "\t") + comment + (comment.hasPrefix("//") ? lineEnd : "")
            }
            func value(_ depth: Int) -> String {
                let kind = depth == 0 ? "{" : depth > 2 ? "" : pick("{", "[", "")
                if kind.isEmpty { return pick("0x1", "'//'", #""\"/*\\""#, "true") }
                let keys = ["a", "'b'", "\"c\""].shuffled(using: &random).dropFirst(.random(in: 0...3, using: &random))
                let entries = keys.map { key in
                    [gap(), kind == "{" ? "\(key)\(gap()):\(gap())" : "", value(depth + 1), gap()].joined()
                }
                let end = [keys.isEmpty ? "" : pick("", ","), gap(), kind == "{" ? "}" : "]"].joined()
                return kind + entries.joined(separator: ",") + end
            }
            let start = pick("", "\u{feff}") + lineEnd
            var file = try ConfigurationEditor(Array((start + gap() + value(0) + gap()).utf8))
            for _ in 0..<5 { #expect(throws: Never.self, "seed \(seed)") { try editAtRandom(&file, &random) } }
            #expect(file.comments.map { String(decoding: $0, as: UTF8.self) } == comments, "seed \(seed)")
            #expect(file.bytes.starts(with: start.utf8))
            #expect(Set(String(decoding: file.bytes, as: UTF8.self).filter(\.isNewline)) == Set(lineEnd))
        }
    }

    @Test(
        "a new setting follows the file's layout, and its removal restores the text",
        arguments: [
            ("{ a: 1 }", "{ a: 1, b: 2 }"), ("{\n\ta: 1, // one\n}", "{\n\ta: 1, // one\n\tb: 2,\n}"),
            ("{\r\n  \"a\": 1\r\n}", "{\r\n  \"a\": 1,\r\n  \"b\": 2\r\n}"),
        ])
    func layout(before: String, after: String) throws {
        var file = try ConfigurationEditor(Array(before.utf8))
        try file.set("b", to: 2)
        #expect(String(decoding: file.bytes, as: UTF8.self) == after)
        try file.remove("b")
        #expect(String(decoding: file.bytes, as: UTF8.self) == before)
    }
}
