import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@Suite("Concurrency limits of upstreams", .timeLimited)
struct ConcurrencyLimitTests {
    private static let limit = Reply(432, 4, 3, 2, "Concurrent connections limit exceeded.")
    private static let rejections = [
        UpstreamResult(.deferred(limit), at: .finalDot), UpstreamResult(.deferred(limit), at: .rcpt),
        UpstreamResult(.deferred(limit), at: .mail),
        UpstreamResult(
            .deferred(Reply(432, 4, 3, 2, "STOREDRV.ClientSubmit; sender thread limit exceeded")), at: .data),
        UpstreamResult(.notSent(.closing, Reply(421, 4, 7, 0, "Too many connections from your address")), at: .mail),
    ]

    @Test(
        "a rejection costs one connection, and the message uses another", arguments: rejections, Upstream.Kind.allCases)
    func reduces(rejection: UpstreamResult, kind: Upstream.Kind) throws {
        let probe = NodeProbe("up") { $0.upstreams[0].kind = kind }.started()
        let ids = (0..<2).map { _ in probe.submit().id }
        while let upstream = probe.wanted.first { try probe.connect(upstream) }
        probe.end(try probe.transaction(of: ids[1]), rejection, usable: rejection.reply?.code != 421)
        #expect(probe.wanted.isEmpty && probe.runningCount == 1)
        for id in ids { try probe.deliver(id) }
        #expect(probe.results(ids[1]) == ["deferred", "sent"] && probe.connects.count == 2)
    }

    @Test("a rejection while connecting is no outage, and connections grow back", arguments: [Stage.greeting, .login])
    func growsBack(stage: Stage) throws {
        let probe = NodeProbe("up") { $0.upstreams[0].maximumConnections = 2 }.started()
        let ids = (0..<5).map { _ in probe.submit().id }
        try probe.refuse("up", stage, Self.limit)
        #expect(probe.problems.isEmpty)
        try probe.deliver(ids[0])
        #expect(probe.wanted.isEmpty)
        probe.advance(.seconds(6))
        try probe.deliver(ids[1])
        #expect(probe.wanted == ["up"])
    }

    @Test("the last connection backs off, holds up no other sender, and finally defers")
    func backsOff() throws {
        let probe = NodeProbe("up") { $0.retry = [.hours(1)] }.started()
        let id = probe.submit().id
        for round in 0...20 {
            for upstream in probe.wanted { try probe.connect(upstream) }
            probe.end(try probe.transaction(of: id), Self.rejections[0])
            #expect(probe.wanted.isEmpty && probe.runningCount == 0)
            if round == 10 { try probe.deliver(probe.submit(from: "other@a.example").id) }
            probe.advance(.seconds(5))
        }
        #expect(probe.wanted.isEmpty && probe.outcomes.last?.results.first?.status == .deferred)
    }

    @Test("a message that the last connection cannot deliver fails over")
    func failsOver() throws {
        let probe = NodeProbe("one", "two") { $0.upstreams[1].weight = 0 }.started()
        probe.submit()
        try probe.connect("one")
        probe.end(try probe.transaction(), Self.rejections[0])
        #expect(probe.wanted == ["two"])
    }
}
