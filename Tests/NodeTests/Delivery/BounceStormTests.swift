import ClusterStatus
import Journal
import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@Suite("The mail of a bounce storm", .timeLimited)
struct BounceStormTests: TwoTiers {
    private let rejection = upstreamResult(554, "5.0.0", "Transaction failed", at: .finalDot)

    /// Four messages bounce, and the storm defers six.
    private func storm() throws -> NodeProbe {
        let probe = NodeProbe("main") {
            $0.bounces.send = false
            $0.lifetime = .minutes(30)
        }.started()
        for number in 0..<10 { try send(probe, to: "ann@firm\(number).example", main: rejection) }
        #expect(probe.status.queue.retrying == 6 && probe.merged.problems.map(\.name) == ["bounce-storm"])
        return probe
    }

    private func mail(of upstream: String, _ probe: NodeProbe) -> [MessageID] {
        var filter = QueueFilter()
        filter.upstream = upstream
        return probe.list(filter)
    }

    @Test("it is still reported after a restart, and leaves after the repair")
    func repair() throws {
        let probe = try storm().restarted()
        #expect(probe.problems == ["bounce-storm"] && probe.status.problems[0].affectedMessageCount == 6)
        try answer(probe, for: .minutes(2), main: .delivered)
        #expect(probe.status.upstreams[0].sent == 6 && probe.problems.isEmpty)
    }

    @Test("it bounces only when its lifetime ends, although a restart has made the node forget the storm")
    func lifetime() throws {
        let probe = try storm().restarted()
        try answer(probe, for: .minutes(29), main: rejection)
        #expect(probe.status.queue.messages == 6)
        try answer(probe, for: .minutes(30), main: rejection)
        #expect(probe.status.queue.messages == 0 && !probe.problems.contains("bounce-storm"))
    }

    @Test("an unknown user bounces at once, also in a storm")
    func unknownUser() throws {
        let probe = try storm()
        try send(probe, to: "gone@firm.example", main: upstreamResult(550, "5.1.1", "User unknown", at: .rcpt))
        #expect(probe.status.upstreams[0].failed == 5)
    }

    @Test("a streak is degraded only if it is most of the mail", arguments: [0, 3])
    func amongGreylisting(greylistedPerRejection: Int) throws {
        let probe = NodeProbe("main") { $0.bounces.send = false }.started()
        let greylisting = upstreamResult(451, "4.7.1", "Greylisting in action, try again later", at: .rcpt)
        for number in 0..<5 {
            try send(probe, to: "ann@firm\(number).example", main: rejection)
            for other in 0..<greylistedPerRejection {
                try send(probe, to: "user\(number)-\(other)@grey.example", main: greylisting)
            }
        }
        let problem = try #require(probe.status.problems.first { $0.kind == .bounceStorm })
        #expect(problem.severity == (greylistedPerRejection == 0 ? .degraded : .warning))
        #expect(probe.status.upstreams[0].failed == 4)
    }

    @Test("a release retries it at once, and leaves other deferred mail alone")
    func release() throws {
        let probe = try storm()
        try send(probe, to: "full@firm.example", main: upstreamResult(452, "4.2.2", "Mailbox full", at: .rcpt))
        for id in mail(of: "main", probe) { probe.command(.release, id, scope: .named(by: QueueFilter())) }
        #expect(try answer(probe, for: .zero, main: .delivered).count == 6)
    }

    @Test("it is selected by the storm's upstream, although the fallback was the last to reject it")
    func selection() throws {
        let probe = tiers()
        for number in 0..<55 { try send(probe, to: "ann@firm\(number).example", main: rejection, spare: rejection) }
        #expect(mail(of: "main", probe).count == 5)
        for id in mail(of: "main", probe) { probe.command(.bounce, id) }
        #expect(probe.status.queue.messages == 0)
    }

    @Test("only mail whose rejection may fail over leaves by another upstream", arguments: [false, true])
    func onlyUpstream(isVirus: Bool) throws {
        let before = tiers()
        let reply = isVirus ? upstreamResult(550, "5.7.1", "Virus found", at: .finalDot) : rejection
        for number in 0..<55 {
            try send(before, from: "s\(number)@a.example", to: "ann@firm.example", main: reply, spare: reply)
        }
        let probe = try before.restarted()
        probe.enable("main", false)
        #expect(try answer(probe, for: .minutes(3), main: reply).count == (isVirus ? 0 : 5))
        #expect(probe.problems.contains("bounce-storm") == isVirus)
        probe.enable("main", true)
        #expect(
            try answer(probe, for: .seconds(10), main: .delivered) == Array(repeating: "main", count: isVirus ? 5 : 0))
    }

    @Test("rejected mail that is salvaged from a damaged journal stays with its upstream")
    func salvage() throws {
        let before = tiers()
        let journal = try #require(before.files.keys.first)
        let damagedAt = try #require(before.files[journal]?.count) + FrameHeader.size
        let reply = upstreamResult(550, "5.7.1", "Virus found", at: .finalDot)
        for number in 0..<55 {
            try send(before, from: "s\(number)@a.example", to: "ann@firm.example", main: reply, spare: reply)
        }
        let salvaged = try before.restarted(damage: { $0[journal]?[damagedAt] ^= 1 })
        #expect(salvaged.setAside == [journal])
        for probe in [try salvaged.restarted(), salvaged] {
            probe.enable("main", false)
            #expect(try answer(probe, for: .minutes(3), main: reply).isEmpty && probe.status.queue.messages == 5)
        }
    }
}
