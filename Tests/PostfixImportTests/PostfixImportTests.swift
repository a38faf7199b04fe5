import PostfixImport
import Primitives
import Routing
import TestSupport
import Testing

@Suite(.timeLimited)
struct PostfixImportTests {
    @Test("set operations agree with testing each address")
    func networks() throws {
        var random = SeededRandom(seed: 42)
        func ranges() -> [AddressRange] {
            (0..<Int.random(in: 0...4, using: &random)).compactMap { _ in
                AddressRange(
                    "10.0.0.\(Int.random(in: 0...255, using: &random))/\(Int.random(in: 23...32, using: &random))")
            }
        }
        for _ in 0..<200 {
            let (left, right) = (ranges(), ranges())
            let (first, second) = (NetworkSet(left), NetworkSet(right))
            let results = [first.union(second), first.intersection(second), first.subtracting(second)]
                .map { $0.networks.compactMap(AddressRange.init) }
            for host in UInt32(0)...256 {
                let address = IPAddress.v4(10 << 24 | host)
                let (inLeft, inRight) = (left.contains(address), right.contains(address))
                #expect(
                    results.map { $0.contains(address) } == [inLeft || inRight, inLeft && inRight, inLeft && !inRight])
            }
        }
    }

    @Test("a converted expression matches what a regular expression engine matches")
    func expressions() throws {
        var random = SeededRandom(seed: 42)
        let pieces = ["a", "b", "@", "\\.", ".*", "(a|b@)", "(a\\.)?", "(.*)", "b+", "[ab]", "|", "$|^", "a?"]
        var converted = 0
        for _ in 0..<500 {
            let body = (0..<Int.random(in: 1...4, using: &random)).compactMap { _ in
                pieces.randomElement(using: &random)
            }
            let expression =
                (Bool.random(using: &random) ? "^" : "") + body.joined() + (Bool.random(using: &random) ? "$" : "")
            guard let globs = RegexToWildcardConverter.alternatives(of: expression)?.map({ Glob($0.pattern) }) else {
                continue
            }
            converted += 1
            let regex = try Regex(expression)
            for _ in 0..<20 {
                let text = String(
                    (0..<Int.random(in: 1...5, using: &random)).compactMap { _ in "ab@.".randomElement(using: &random) }
                )
                #expect(globs.contains { $0.matches(text.utf8) } == text.contains(regex), "\(expression) on \(text)")
            }
        }
        #expect(converted > 100)
    }

    @Test("each line of a table is converted or reported")
    func table() {
        let text = "/^(.*)@old$/ ${1}@new\nif /x/\n/a/ b\nendif\n!/c/ d\n/^(e|f)@g$/\n  $1@h\n/(.*)@(.*)/ $2@$1\n"
        let table = LookupTable(regularExpressions: text, name: "t")
        #expect(table.entries.map { "\($0.key) \($0.value)" } == ["*@old @new", "e@g e@h", "f@g f@h"])
        #expect(table.problems.map(\.origin) == ["t, line 3", "t, line 5", "t, line 8"])
    }
}
