import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@Suite("A relay host with two addresses", .timeLimited)
struct NextAddressTests {
    private static let broken = UpstreamResult(.deferred(Reply(451, 4, 3, 0, "Queue file write error")), at: .rcpt)
    private let probe = NodeProbe("up") { $0.upstreams[0].maximumConnections = 1 }.started()

    /// Connects in the order that the node gives. Returns the address of each transaction.
    private func run(_ result: (_ address: String) -> UpstreamResult) throws -> [String] {
        var used: [String] = []
        while !probe.wanted.isEmpty || probe.runningCount > 0 {
            if let id = probe.firstWanted {
                let failing = probe.node.failingAddresses(of: "up", for: id, at: probe.now.instant)
                var facts = ConnectionFacts()
                facts.hasOtherAddress = true
                let address = failing.ordered(["first", "second"], named: \.self, at: probe.now.instant)[0]
                addresses.byConnection[try probe.connect("up", NodeProbe.everything, facts, remote: address)] = address
            }
            let transaction = try probe.transaction()
            used.append(try #require(addresses.byConnection[probe.connection(of: transaction)]))
            probe.end(transaction, result(used[used.count - 1]))
        }
        return used
    }

    private final class Addresses { var byConnection: [ConnectionID: String] = [:] }
    private let addresses = Addresses()

    @Test("what the first defers leaves by the second at once, and for five minutes so does other mail")
    func firstDefers() throws {
        let ids = (0..<3).map { _ in probe.submit().id }
        #expect(try run { $0 == "first" ? Self.broken : .delivered } == ["first", "second", "second", "second"])
        #expect(ids.allSatisfy { probe.message($0) == nil })
        for (minutes, address) in [(4, "second"), (2, "first")] {
            probe.advance(.minutes(Int64(minutes)))
            probe.submit()
            #expect(try run { _ in .delivered } == [address])
        }
    }

    @Test(
        "of one message, only the deferred recipient goes there", arguments: [UpstreamResult.delivered, .failed(550)])
    func oneRecipient(other: UpstreamResult) throws {
        var facts = ConnectionFacts()
        facts.hasOtherAddress = true
        let id = probe.submit(from: nil, to: "a@b.example", "b@b.example").id
        try probe.connect("up", NodeProbe.everything, facts, remote: "first")
        probe.end(try probe.transaction(), other, Self.broken)
        #expect(try run { _ in .delivered } == ["second"])
        #expect(probe.message(id) == nil && probe.transactions.last?.transaction.request.recipients.count == 1)
    }

    @Test("mail that both defer waits for its retry, and moves no other mail")
    func bothDefer() throws {
        let id = probe.submit().id
        #expect(try run { _ in Self.broken } == ["first", "second"])
        #expect(probe.message(id)?.state == .retrying)
        probe.submit()
        #expect(try run { _ in .delivered } == ["first"])
    }

    @Test(
        "a verdict, a full mailbox, greylisting and throttling get no second session",
        arguments: [
            Reply(550, 5, 7, 1, "Rejected by policy"), Reply(452, 4, 2, 2, "Mailbox full"),
            Reply(450, 4, 2, 0, "Greylisted, please come back later"), Reply(450, 4, 7, 1, "Rate limit exceeded"),
        ])
    func noSecondSession(reply: Reply) throws {
        probe.submit(from: nil)
        let result = UpstreamResult(reply.isPermanent ? .failed(reply) : .deferred(reply), at: .rcpt)
        #expect(try run { _ in result } == ["first"])
    }

    @Test(
        "the second bounces mail only for its content",
        arguments: [
            (Reply(550, 5, 1, 1, "User unknown"), false),
            (Reply(550, 5, 7, 1, "Client does not have permissions to send as this sender"), false),
            (Reply(554, 5, 7, 1, "Virus found: Eicar"), true),
        ])
    func secondRejects(reply: Reply, isFinal: Bool) throws {
        let id = probe.submit(from: nil).id
        #expect(try run { $0 == "first" ? Self.broken : UpstreamResult(.failed(reply), at: .finalDot) }.count == 2)
        #expect(probe.message(id)?.state == (isFinal ? nil : .retrying))
    }

    @Test("a second that never greets gets one message, and delays no other")
    func secondHangs() throws {
        let probe = NodeProbe("up").started()
        var facts = ConnectionFacts()
        facts.hasOtherAddress = true
        probe.submit()
        try probe.connect("up", NodeProbe.everything, facts, remote: "first")
        probe.end(try probe.transaction(), Self.broken)
        probe.advance(.seconds(4))
        let id = probe.submit().id
        try #require(probe.wanted.count == 2)
        probe.feed(
            .connected(try #require(probe.connects.last).id, NodeProbe.everything, remote: "first", tls: "", facts))
        probe.end(try probe.transaction(of: id), Self.broken)
        #expect(probe.message(id)?.state == .retrying && probe.connects.count == 3)
    }

    @Test("after no reply to the final dot, only the retry takes the second")
    func unanswered() throws {
        probe.submit()
        #expect(try run { _ in UpstreamResult(.unanswered("closed"), at: .finalDot) } == ["first"])
        probe.advance(.seconds(70))
        #expect(try run { _ in .delivered } == ["second"])
    }
}
