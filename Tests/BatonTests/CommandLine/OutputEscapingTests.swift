import ListFiles
import Primitives
import TestSupport
import Testing

@testable import Commands
@testable import SenderDomains
@testable import LoadGenerator

@Suite(.timeLimited) struct OutputEscapingTests {
    private let samples: [String] = {
        let alphabet = Array("a\"'\\,;=+-@\n\u{301}\u{200d}\u{600}".unicodeScalars)
        var random = SeededRandom(seed: 2)
        return (0..<1000).map { index in
            String(String.UnicodeScalarView((0...index % 8).compactMap { _ in alphabet.randomElement(using: &random) }))
        }
    }()

    @Test func csvFieldsAreReadBackAndStartNoFormula() throws {
        for text in samples {
            let table = try FileTable(Array("x,\(CSV.encodeField(text)),\(singleLineCSVField(text)),y\n".utf8)) {
                _ in false
            }
            try #require(table.batchRows.map(\.fields.count) == [4])
            #expect(table.batchRows[0].fields[1] == text)
            #expect(!singleLineCSVField(text).utf8.contains(0x0a))
            for sign in ["=", "+", "-", "@", "\t=", "\r\n="] {
                #expect(CSV.encodeField(sign + text).utf8.first { $0 != 0x22 } == UInt8(ascii: "'"))
            }
        }
    }

    @Test func zoneStringsAreEscapedAndAtMost255Bytes() {
        let line = #/n\. IN TXT(?: "(?:[ !#-\[\]-~]|\\[0-9]{3}){1,255}")+/#
        for text in samples.prefix(100) {
            #expect(
                ZoneRecord(name: "n", value: String(repeating: text, count: 40)).zoneLine.wholeMatch(of: line) != nil)
        }
    }

    @Test func onlyOwnColoursReachTheTerminal() {
        let text = Output.coloured("\u{301}\u{1b}[31m\u{600}", .good, colour: true)
        #expect(Output.renderedForTerminal(text, colour: true) == "\u{1b}[32m\u{301}\\u001b[31m\u{600}\u{1b}[0m")
    }
}
