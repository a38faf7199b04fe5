import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@Suite("Limits at a node", .timeLimited)
struct LimitTests {
    @Test("a starting node leaves the limits to peers that it has not met yet")
    func start() {
        let probe = NodeProbe("up") {
            $0.listedNodes = 3
            $0.lease = .seconds(2)
        }.started()
        for _ in 0..<30 { probe.submit() }
        #expect(probe.wanted.isEmpty)
        probe.advance(.seconds(3))
        #expect(probe.wanted.count == 6)
        probe.advance(.seconds(3))
        #expect(probe.wanted.count == 20, "peers that never appear do not hold a share")
    }

    @Test("a surplus connection gets no pipelined transaction, and closes")
    func surplus() throws {
        let probe = NodeProbe("up").started()
        for _ in 0..<30 { probe.submit() }
        let connection = try probe.connect("up")
        var configuration = probe.configuration
        configuration.listedNodes = 3
        probe.feed(.reconfigured(configuration))
        probe.advance(.seconds(1))
        let transaction = try probe.transaction()
        probe.dotSent(transaction)
        probe.end(transaction, .delivered)
        #expect(probe.runningCount == 0 && probe.closed.contains(connection))
    }

    private func budgeted(day: Double? = nil, month: Double? = nil) -> NodeProbe {
        NodeProbe("paid", "spare") {
            $0.upstreams[0].price = Price(each: 0.1)
            ($0.upstreams[0].budgetPerDay, $0.upstreams[0].budgetPerMonth) = (day, month)
            $0.routes[0].upstreams = ["paid"]
            $0.routes[0].fallback = [["spare"]]
        }.started()
    }

    @Test("a budget stops mail that is already queued, which then takes the fallback")
    func budget() throws {
        let probe = budgeted(day: 0.5)
        probe.advance(.seconds(2))
        for _ in 0..<30 { probe.submit() }
        #expect(try probe.deliverAll(for: .minutes(3)) == ["paid": 5, "spare": 25])
        #expect(probe.problems == ["upstream-budget-spent"])
    }

    @Test("deferred attempts do not use up a budget")
    func refund() throws {
        let probe = budgeted(day: 0.1)
        probe.advance(.seconds(2))
        probe.submit()
        try probe.connect("paid")
        probe.end(try probe.transaction(), UpstreamResult(.deferred(Reply(452, 4, 2, 2, "Mailbox full")), at: .rcpt))
        #expect(try probe.deliverAll(for: .minutes(2)) == ["paid": 1])
    }

    @Test("a monthly budget allows only what earlier days have left")
    func month() throws {
        let probe = budgeted(month: 0.8)
        probe.advance(.seconds(2))
        for _ in 0..<5 { probe.submit() }
        #expect(try probe.deliverAll(for: .seconds(20)) == ["paid": 5])
        let next = try probe.restarted(after: .days(1))
        next.advance(.seconds(2))
        for _ in 0..<30 { next.submit() }
        #expect(try next.deliverAll(for: .minutes(3)) == ["paid": 3, "spare": 27])
    }
}

extension NodeProbe {
    /// Accepts every connection and message for this long. Returns the number of messages per upstream.
    func deliverAll(for duration: Duration) throws -> [String: Int] {
        var counts: [String: Int] = [:]
        let deadline = now.instant + duration
        while now.instant < deadline {
            while let upstream = wanted.first { try connect(upstream) }
            while let transaction = runningTransactions.first {
                counts[upstream(of: transaction), default: 0] += 1
                end(transaction, .delivered)
            }
            advance(.seconds(1))
        }
        return counts
    }
}
