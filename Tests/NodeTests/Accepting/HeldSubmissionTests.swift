import Journal
import Node
import Primitives
import TestSupport
import Testing

@Suite("Messages that are held at acceptance", .timeLimited)
struct HeldSubmissionTests {
    @Test("it is never tried before its release, even after a crash right after the answer", arguments: [false, true])
    func held(isUncertain: Bool) throws {
        let first = NodeProbe("up").started()
        first.diskAnswers = .onDemand
        let (id, ticket) = first.submit(to: "a@b.example", "c@d.example") {
            let hold = Hold(.message, by: "restore", reason: "restored")
            $0.holds = Submission.Holds([[hold], [hold]], isUncertain: isUncertain)
            // A client's message would be a possible duplicate after such a crash in any case.
            $0.clientAddress = AcceptRecord.restoreClientAddress
        }
        #expect(first.answer(ticket) == nil)
        first.answerDisk()
        #expect(first.answer(ticket) == 250 && first.wanted.isEmpty)

        let probe = try first.restarted(losingUnsynced: true)
        probe.advance(.days(1))
        #expect(probe.message(id)?.recipients.map(\.state) == ["held", "held"])
        #expect(probe.message(id)?.isUncertain == isUncertain && probe.wanted.isEmpty)
        probe.command(.release, id)
        try probe.connect("up")
        #expect(probe.runningCount == 1)
    }
}
