import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@Suite("An upstream that says 'too much mail'", .timeLimited)
struct ThrottleTests {
    private static let tooFast = UpstreamResult(
        .deferred(Reply(450, 4, 7, 1, "Error: too much mail from 192.0.2.7")), at: .mail)
    private let probe = NodeProbe("up") { $0.retry = [.hours(1)] }.started()

    /// The upstream throttles the shop's first message.
    init() throws {
        probe.submit(from: "shop@a.example")
        try probe.connect("up")
        probe.end(try probe.transaction(), Self.tooFast)
    }

    private func delivered(within duration: Duration) throws -> Int { try probe.deliverAll(for: duration)["up"] ?? 0 }

    /// Leaves a debt of over four minutes at the throttled rate.
    private func sendLargeMessageOfShop() throws {
        let recipients = (0..<50).map { Address(parsed: Array("r\($0)@b.example".utf8)) }
        probe.submit(from: "shop@a.example") { $0.envelope.recipients = recipients }
        #expect(try delivered(within: .seconds(1)) == 1)

    }

    @Test("another sender's mail is not slowed, and the throttled sender does not wait for it")
    func otherSender() throws {
        for _ in 0..<150 { probe.submit(from: "news@b.example") }
        #expect(try delivered(within: .seconds(1)) == 150)
        for _ in 0..<3 { probe.submit(from: "shop@a.example") }
        #expect(try delivered(within: .seconds(15)) == 3)
    }

    @Test("a stray reply does not slow the batch that follows it")
    func stray() throws {
        for _ in 0..<100 { probe.submit(from: "shop@a.example") }
        #expect(try delivered(within: .seconds(10)) == 100)
    }

    @Test("a throttle ends after two minutes, although it lets no mail pass")
    func expires() throws {
        try sendLargeMessageOfShop()
        probe.submit(from: "shop@a.example")
        #expect(try delivered(within: .seconds(30)) == 0)
        // Postponed mail returns within a further minute.
        #expect(try delivered(within: .seconds(155)) == 1)
    }

    @Test("a throttle stays while the upstream keeps saying so")
    func renewed() throws {
        for _ in 0..<300 { probe.submit(from: "shop@a.example") }
        for _ in 0..<600 {
            while let upstream = probe.wanted.first { try probe.connect(upstream) }
            while let transaction = probe.runningTransactions.first { probe.end(transaction, Self.tooFast) }
            probe.advance(.seconds(1))
        }
        // At most one in five seconds, but never none for long.
        #expect((30...120).contains(probe.transactions.count))
    }

    @Test("a reset ends it at once, unless it is for one provider", arguments: [nil, "google"])
    func reset(provider: String?) throws {
        try sendLargeMessageOfShop()
        let id = probe.submit(from: "shop@a.example").id
        probe.feed(.resetTrust(upstream: "up", provider: provider))
        _ = try delivered(within: .seconds(2))
        #expect((probe.message(id) == nil) == (provider == nil))
    }
}
