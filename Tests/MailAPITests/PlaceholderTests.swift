import Primitives
import TestSupport
import Testing

@testable import MailAPI

@Suite(.timeLimited) struct PlaceholderTests {
    @Test(
        "streamed substitution equals a plain search for the longest name, and predicts its size",
        arguments: 0..<scaled(10, full: 40))
    func literalNames(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        func word(_ lengths: ClosedRange<Int>) -> String {
            let (letters, count): ([Character], Int) = (["a", "b", "-"], Int.random(in: lengths, using: &random))
            return String((0..<count).map { _ in letters[Int.random(in: letters.indices, using: &random)] })
        }
        let values = Dictionary((0..<8).map { _ in (word(1...5), word(0...6).uppercased()) }) { $1 }
        // Every tenth text is longer than the pieces in which it is read.
        let text = Array(word(seed % 10 == 0 ? 50_000...60_000 : 0...300).utf8)
        let names = values.keys.sorted { $0.count > $1.count }
        var (rest, expected) = (text[...], [UInt8]())
        while let byte = rest.first {
            let name = names.first { rest.starts(with: $0.utf8) }
            expected += name.flatMap { values[$0] }.map { Array($0.utf8) } ?? [byte]
            rest = rest.dropFirst(name?.count ?? 1)
        }
        let filled = try SubstitutedText(
            MessagePart(text: BodyText(text), "text"), Variables(literal: values.map { ($0.key, $0.value) }, "values"))
        var (reader, actual) = (SubstitutedText.Reader(filled), [UInt8]())
        while let piece = reader.next() { actual += piece }
        #expect(actual == expected && filled.byteCount == expected.count)
    }

    @Test("a character that spans two pieces is valid, and a cut one is not")
    func utf8AcrossPieces() {
        let text = Array(("x" + String(repeating: "😀", count: 30_000)).utf8)
        #expect((try? MessagePart(text: BodyText(text), "text")) != nil)
        #expect(throws: RequestError.self) { try MessagePart(text: BodyText(Array(text.dropLast())), "text") }
    }
}
