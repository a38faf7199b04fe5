import Testing

@testable import Commands

@Suite("baton upgrade")
struct UpgradeTests {
    private func results(_ status: String, readable: ClosedRange<UInt32> = 1...1) throws -> [String] {
        var answer = UpgradeAnswer()
        answer.examine(try Answers.decode(status), readable: readable, version: "0.2.0")
        return answer.lines.map { "\($0.check) \($0.result.rawValue)" }
    }

    @Test("a healthy cluster can be upgraded, one that lacks a node or a copy can't yet")
    func copies() throws {
        #expect(try results(Answers.healthy) == ["version pass", "protocol pass", "copies pass"])
        #expect(try results(Answers.killed).last == "copies fail")
        #expect(try results(Answers.alone).last == "copies warn")
    }

    @Test("a program that skips a version of the protocol is refused, with the nodes' names")
    func protocols() throws {
        var answer = UpgradeAnswer()
        answer.examine(try Answers.decode(Answers.healthy), readable: 2...3, version: "0.3.0")
        #expect(answer.lines[1].result == .fail && answer.lines[1].text.contains("a (1-1)"))
        #expect(try results(Answers.healthy, readable: 1...2)[1] == "protocol pass")
    }
}
