import Journal
import Node
import Testing

@Suite(.timeLimited)
struct QueueCountTests {
    @Test("the queue is not empty between a rejection and its bounce")
    func bounce() throws {
        let probe = NodeProbe("up").started()
        probe.submit()
        try probe.connect("up")
        probe.diskAnswers = .onDemand
        probe.end(try probe.transaction(), .failed(550, .rcpt, "5.1.1 no such user"))
        #expect(probe.notices.count == 1)
        #expect(probe.status.queue.messages == 1)
        probe.answerDisk()
        #expect(probe.status.queue.messages == 1)
    }

    @Test("the queue is not empty while a message moves out of a damaged journal")
    func salvage() throws {
        let first = NodeProbe("up").started()
        let journal = try #require(first.files.keys.first)
        let damagedAt = try #require(first.files[journal]?.count) + FrameHeader.size
        first.submit()
        first.submit()
        let second = try first.restarted(answers: .onDemand, damage: { $0[journal]?[damagedAt] ^= 1 })
        #expect(second.setAside.isEmpty)
        second.answerDisk(stepByStep: { #expect(second.status.queue.messages == 1) })
        #expect(second.setAside == [journal])
        #expect(second.status.queue.messages == 1)
    }

    @Test("a submission does not count before its commit")
    func submission() {
        let probe = NodeProbe("up").started()
        probe.diskAnswers = .onDemand
        probe.submit()
        #expect(probe.status.queue.messages == 0)
    }
}
