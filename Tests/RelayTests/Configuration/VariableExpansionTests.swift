import Primitives
import TestSupport
import Testing

@testable import Configuration

@Suite("Variables in a configuration", .timeLimited)
struct VariableExpansionTests {
    /// Nil if there is an error.
    private func expanded(_ text: String, a: String = "x") -> String? {
        var expansion = VariableExpansion(report: ConfigurationReport(), lookUp: { $0 == "A" ? a : nil })
        var value = JSON5(kind: .string(text), position: JSON5.TextPosition(line: 1, column: 1))
        expansion.expand(&value)
        guard expansion.report.errors.isEmpty, case .string(let result) = value.kind else { return nil }
        return result
    }

    @Test("references, defaults and errors")
    func syntax() {
        #expect(expanded("${A}${A:-y}.${B:-y:-z}${B:-} $A $$") == "xx.y:-z $A $$")
        for text in ["${B}", "${", "${}", "${A", "${A-y}", "${:-y}", "${B:-${A}}"] {
            #expect(expanded(text) == nil, "\(text)")
        }
        #expect(expanded(String(repeating: "${A}", count: 11), a: String(repeating: "x", count: 100_000)) == nil)
    }

    @Test("any text survives as a value, and when it is escaped")
    func roundTrips() {
        var random = SeededRandom(seed: 1)
        let pieces = ["$", "{", "}", "${", "${A}", ":-", "A", "\"", "\\", "\u{301}", "\n"]
        for _ in 0..<2000 {
            let text = (0..<8).compactMap { _ in pieces.randomElement(using: &random) }.joined()
            #expect(expanded("${A}${A}", a: text) == text + text)
            #expect(expanded(text.replacing(bytes: "${", with: "$${")) == text)
        }
    }
}
