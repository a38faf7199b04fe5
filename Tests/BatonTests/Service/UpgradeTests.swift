import TestSupport
import Testing

@testable import Commands

@Suite("baton upgrade", .timeLimited)
struct UpgradeTests {
    private func lines(_ status: String, protocols: String) throws -> [UpgradeAnswer.Line] {
        var answer = UpgradeAnswer()
        let status = status.replacing("\"1-1\"", with: "\"\(protocols)\"")
        answer.checkCluster(try Answers.decode(status), readable: 1...4, version: "0.5.0")
        return answer.lines
    }

    private func results(_ status: String, protocols: String = "3-3") throws -> [String] {
        try lines(status, protocols: protocols).map { "\($0.check) \($0.result.rawValue)" }
    }

    @Test("a healthy cluster can be upgraded, one that lacks a node or a copy can't yet")
    func copies() throws {
        #expect(try results(Answers.healthy) == ["version pass", "protocol pass", "copies pass"])
        #expect(try results(Answers.killed).last == "copies fail")
        #expect(try results(Answers.alone).last == "copies warn")
    }

    @Test("only a single node can skip 0.3.0", arguments: ["1-1", "1-2", "2-2"])
    func tooOld(protocols: String) throws {
        let line = try lines(Answers.healthy, protocols: protocols)[1]
        #expect(line.result == .fail && line.text.contains("a (\(protocols))"))
        #expect(line.text.hasSuffix("upgrade all nodes to 0.3.0 first"))
        #expect(try results(Answers.alone, protocols: protocols)[1] == "protocol pass")
    }

    @Test("0.3.0 passes, finalized or not; a later cluster version fails, and an unknown one is a warning")
    func protocols() throws {
        for protocols in ["1-3", "2-3", "3-3", "4-5"] {
            #expect(try results(Answers.healthy, protocols: protocols)[1] == "protocol pass")
        }
        for status in [Answers.healthy, Answers.alone] {
            #expect(try results(status, protocols: "5-5")[1] == "protocol fail")
        }
        #expect(try results(Answers.killed, protocols: "")[1] == "protocol warn")
    }
}
