import TestSupport
import Testing

@testable import Commands

@Suite("baton upgrade", .timeLimited)
struct UpgradeTests {
    private func lines(_ status: String, release: String = "0.5.0", protocols: String = "4-4") throws -> [UpgradeAnswer
        .Line]
    {
        var answer = UpgradeAnswer()
        let status = status.replacing("\"4-4\"", with: "\"\(protocols)\"").replacing("0.5.0", with: release)
        try answer.checkCluster(Answers.decode(status), readable: 4...4, version: "0.6.0") {
            // The status of a release that is too old lacks keys.
            try Answers.decode(release == "0.4.0" ? "{}" : status)
        }
        return answer.lines
    }

    private func results(_ status: String, release: String = "0.5.0", protocols: String = "4-4") throws -> [String] {
        try lines(status, release: release, protocols: protocols).map { "\($0.check) \($0.result.rawValue)" }
    }

    @Test("a healthy cluster can be upgraded, one that lacks a node or a copy can't yet")
    func copies() throws {
        #expect(try results(Answers.healthy) == ["version pass", "protocol pass", "copies pass"])
        #expect(try results(Answers.killed).last == "copies fail")
        #expect(try results(Answers.alone) == ["version pass", "protocol pass", "copies warn"])
    }

    @Test(
        "a cluster that is too old or not finalized fails, and is told both ways on",
        arguments: [("0.4.0", "4-4"), ("0.4.0", "3-4"), ("0.5.0", "1-4"), ("0.5.0", "3-4")])
    func offlineOnly(release: String, protocols: String) throws {
        let line = try lines(Answers.healthy, release: release, protocols: protocols)[1]
        #expect(line.result == .fail && line.text.contains("either") && line.text.contains("0.5.0"))
        #expect(line.text.hasSuffix("run baton cluster finalize 4 on each host"))
    }

    @Test("a single node can skip releases, and is warned of a migration")
    func standalone() throws {
        #expect(try results(Answers.alone, release: "0.4.0") == ["version pass", "protocol pass", "copies warn"])
        #expect(try results(Answers.alone, protocols: "3-4")[1...2] == ["protocol pass", "finalize warn"])
    }

    @Test("a later cluster version fails, and an unknown one is a warning")
    func protocols() throws {
        #expect(try results(Answers.healthy, protocols: "4-5")[1] == "protocol pass")
        for status in [Answers.healthy, Answers.alone] {
            #expect(try results(status, protocols: "5-5")[1] == "protocol fail")
        }
        #expect(try results(Answers.killed, protocols: "")[1] == "protocol warn")
    }
}
