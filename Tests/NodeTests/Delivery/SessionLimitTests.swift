import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@Suite("A relay host that limits the messages in one session", .timeLimited)
struct SessionLimitTests {
    private static let usedUp = Reply(452, 4, 5, 3, "Too many messages in this session")
    private let probe = NodeProbe("up") { $0.upstreams[0].maximumConnections = 1 }.started()

    private func run(_ result: (_ earlierInSession: Int) -> UpstreamResult) throws {
        var counts: [ConnectionID: Int] = [:]
        while !probe.wanted.isEmpty || probe.runningCount > 0 {
            if let upstream = probe.wanted.first { try probe.connect(upstream) }
            let transaction = try probe.transaction()
            let id = probe.connection(of: transaction)
            probe.end(transaction, result(counts[id, default: 0]))
            counts[id, default: 0] += 1
        }
    }

    @Test("the mail continues at once in new sessions", arguments: [Stage.mail, .rcpt, .finalDot])
    func continues(stage: Stage) throws {
        let ids = (0..<30).map { _ in probe.submit().id }
        try run { $0 < 10 ? .delivered : UpstreamResult(.deferred(Self.usedUp), at: stage) }
        #expect(ids.allSatisfy { probe.message($0) == nil } && probe.connects.count == 3)
    }

    @Test("a message that a new session refuses too waits for its retry")
    func refusedAgain() throws {
        probe.submit()
        let id = probe.submit().id
        try run { _ in probe.transactions.count == 1 ? .delivered : UpstreamResult(.deferred(Self.usedUp), at: .mail) }
        #expect(probe.message(id)?.state == .retrying && probe.transactions.count == 3)
    }

    @Test("at MAIL, the limit needs no words", arguments: ["Too many messages", "Not today"])
    func anyWords(text: String) throws {
        let ids = (0..<30).map { _ in probe.submit().id }
        try run { $0 < 10 ? .delivered : UpstreamResult(.deferred(Reply(452, 4, 0, 0, text)), at: .mail) }
        #expect(ids.allSatisfy { probe.message($0) == nil } && probe.connects.count == 3)
    }

    @Test("a sender that new sessions defer too gets no further ones")
    func deferredSender() throws {
        for number in 0..<20 { probe.submit(from: number.isMultiple(of: 2) ? "good@a.example" : "bad@b.example") }
        try run { _ in
            probe.runningTransactions[0].request.reversePath?.description == "bad@b.example"
                ? .deferred(451, .mail) : .delivered
        }
        #expect(probe.transactions.count == 21 && probe.connects.count == 2)
    }

    @Test("another deferral keeps the session")
    func otherDeferral() throws {
        for _ in 0..<3 { probe.submit() }
        try run { $0 == 1 ? .deferred(451, .rcpt) : .delivered }
        #expect(probe.transactions.count == 3 && probe.connects.count == 1)
    }
}
