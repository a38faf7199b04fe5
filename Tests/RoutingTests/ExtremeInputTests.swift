import SMTP
import TestSupport
import Testing

@testable import Routing

@Suite("Extreme input for routing", .timeLimited)
struct ExtremeInputTests {
    private func address(_ text: String) -> Address { Address(parsed: Array(text.utf8)) }

    @Test("the work of expanding aliases is bounded, although the results would be merged", .fullOnly)
    func expansions() {
        var policy = RecipientPolicy()
        policy.aliases[address("@a.b")] = (0..<1000).map { address("\($0)@c.d") }
        let envelope = Envelope(reversePath: nil, recipients: (0..<50_000).map { address("\($0)@a.b") })
        let refusal = #expect(throws: RecipientPolicy.Refusal.self) { try policy.readdressed(envelope) }
        #expect(refusal?.reply.description.contains("more than 1000000") == true)
    }

    @Test("a list of reply phrases cannot double without end")
    func doublingList() {
        let rules = "@x\tword\n" + String(repeating: "@x\t@x\n", count: 60)
        let error = #expect(throws: ReplyRuleError.self) { try ReplyClassifier(extending: rules, named: "own") }
        #expect(error?.text.contains("phrases in total") == true)
    }

    @Test("repeated gaps in a reply rule mean the same as one")
    func repeatedGaps() throws {
        let rule = "content\t-\tfoo " + String(repeating: "... ", count: 200_000) + "bar\n"
        let classifier = try ReplyClassifier(extending: rule, named: "own")
        let found = classifier.classify(Reply(550, text: Array("foo x bar".utf8)), at: .rcpt, provider: nil)
        #expect(found.matchExplanation.hasPrefix("own:1"))
    }

    @Test("a reply rule with many gaps or ambiguous words does not backtrack", arguments: ["foo ... ", "foo|fo* "])
    func backtracking(element: String) throws {
        let rule = "content\t-\t" + String(repeating: element, count: 40) + "bar\n"
        let classifier = try ReplyClassifier(files: [(rule, "own")])
        func matches(_ text: String) -> Bool {
            classifier.classify(Reply(550, text: Array(text.utf8)), at: .rcpt, provider: nil).replyClass == .content
        }
        let words = String(repeating: "foo ", count: 150)
        #expect(!matches("bar " + words))
        #expect(matches(words + "bar"))
    }

    @Test("equal routes are recognised among very many, also after a reload", .fullOnly)
    func manyRoutes() {
        let routes = (0..<100_000).map { number in
            var route = Route(upstreams: ["a"])
            route.recipientDomains = ["\(number).example"]
            return route
        }
        var table = RouteTable()
        table.replace(by: routes, upstreams: [Upstream(name: "a", addresses: [])])
        table.replace(by: [routes[99_999], routes[7]], upstreams: [Upstream(name: "a", addresses: [])])
        #expect(table.configurationIndex(of: 99_999) == 0)
        #expect(table.configurationIndex(of: 7) == 1)
        #expect(table[100_000] == nil)
    }
}
