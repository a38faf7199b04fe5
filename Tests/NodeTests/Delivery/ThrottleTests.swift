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

    /// The upstream throttles this many of the shop's messages in a row.
    private func throttleShop(_ count: Int) throws {
        for _ in 0..<count { probe.submit(from: "shop@a.example") }
        while let upstream = probe.wanted.first { try probe.connect(upstream) }
        for transaction in probe.runningTransactions { probe.end(transaction, Self.tooFast) }
    }

    private func delivered(within duration: Duration) throws -> Int { try probe.deliverAll(for: duration)["up"] ?? 0 }

    /// Leaves a debt of several minutes at the throttled rate.
    private func sendLargeMessageOfThrottledShop() throws {
        try throttleShop(5)
        for _ in 0..<20 {
            probe.advance(.seconds(2))
            try throttleShop(probe.status.upstreams[0].ready == 0 ? 1 : 0)
        }
        for id in probe.list(QueueFilter()) { probe.command(.cancel, id) }
        let recipients = (0..<50).map { Address(parsed: Array("r\($0)@b.example".utf8)) }
        probe.advance(.seconds(30))
        probe.submit(from: "shop@a.example") { $0.envelope.recipients = recipients }
        while let upstream = probe.wanted.first { try probe.connect(upstream) }
        probe.end(try probe.transaction(), Self.tooFast)
    }

    @Test("another sender's mail is not slowed, and the throttled sender does not wait for it")
    func otherSender() throws {
        try throttleShop(5)
        for _ in 0..<150 { probe.submit(from: "news@b.example") }
        #expect(try delivered(within: .seconds(1)) == 150)
        // Its delivery also retries the throttled messages.
        probe.submit(from: "shop@a.example")
        #expect(try delivered(within: .seconds(15)) == 6)
    }

    @Test("a stray reply does not slow the batch that follows it, and its own message leaves with that")
    func stray() throws {
        try throttleShop(1)
        for _ in 0..<100 { probe.submit(from: "shop@a.example") }
        #expect(try delivered(within: .seconds(5)) == 101)
    }

    @Test("a throttle ends after two minutes, although it lets no mail pass")
    func expires() throws {
        try sendLargeMessageOfThrottledShop()
        let id = probe.submit(from: "shop@a.example").id
        #expect(try delivered(within: .seconds(60)) == 0)
        // Postponed mail returns within a further minute.
        _ = try delivered(within: .seconds(125))
        #expect(probe.message(id) == nil)
    }

    @Test(
        "an account's limit after the final dot lets a batch leave at about its rate, and costs no reputation",
        arguments: [
            ("Maximum sending rate exceeded.", ["firm.example"]),
            ("Rate limit exceeded", ["gmail.com", "outlook.com", "yahoo.com", "firm.example"]),
        ])
    func account(text: String, domains: [String]) throws {
        let exceeded = UpstreamResult(
            .deferred(Reply(454, text: Array("Throttling failure: \(text)".utf8))), at: .finalDot
        )
        for number in 0..<600 { probe.submit(to: "r\(number)@\(domains[number % domains.count])") }
        var (tokens, accepted) = (14.0, 0)
        for _ in 0..<600 {
            while let upstream = probe.wanted.first { try probe.connect(upstream) }
            for transaction in probe.runningTransactions {
                probe.end(transaction, tokens >= 1 ? .delivered : exceeded)
                if tokens >= 1 { (tokens, accepted) = (tokens - 1, accepted + 1) }
            }
            probe.advance(.milliseconds(100))
            tokens = min(14, tokens + 1.4)
        }
        // The limit itself takes 43 of these 60 s.
        #expect(accepted >= 595 && probe.transactions.count < 900)
        #expect(probe.status.upstreams[0].trust == 100)
    }

    @Test("a throttle stays while the upstream keeps saying so")
    func renewed() throws {
        for _ in 0..<300 { probe.submit(from: "shop@a.example") }
        for _ in 0..<600 {
            while let upstream = probe.wanted.first { try probe.connect(upstream) }
            while let transaction = probe.runningTransactions.first { probe.end(transaction, Self.tooFast) }
            probe.advance(.seconds(1))
        }
        // After the first round of connections, about one in 30 s.
        #expect((30...70).contains(probe.transactions.count))
    }

    @Test("a reset ends it at once, unless it is for one provider", arguments: [nil, "google"])
    func reset(provider: String?) throws {
        try sendLargeMessageOfThrottledShop()
        let id = probe.submit(from: "shop@a.example").id
        probe.feed(.resetTrust(upstream: "up", provider: provider))
        _ = try delivered(within: .seconds(2))
        #expect((probe.message(id) == nil) == (provider == nil))
    }
}
