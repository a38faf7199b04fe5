import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@Suite("Permanent rejections that are retried", .timeLimited)
struct DoubtedRejectionTests: TwoTiers {
    private let block = upstreamResult(554, "5.7.1", "Client host [192.0.2.1] blocked using list.example", at: .rcpt)
    private let unknownUser = upstreamResult(550, "5.1.1", "User unknown", at: .rcpt)

    @Test("mail that meets a short block is delivered afterwards", arguments: ["gmail.com", "firm.example"])
    func shortBlock(domain: String) throws {
        let probe = NodeProbe("main").started()
        for number in 0..<10 { try send(probe, to: "r\(number)@\(domain)", main: block) }
        try answer(probe, for: .minutes(30), main: .delivered)
        #expect(probe.status.upstreams[0].sent == 10 && probe.notices.isEmpty)
    }

    @Test("a block bounces the mail after an hour, if the upstream accepts other mail", arguments: [false, true])
    func lastingBlock(acceptsOtherMail: Bool) throws {
        let probe = NodeProbe("main") { $0.bounces.send = false }.started()
        try send(probe, to: "ann@firm.example", main: block)
        probe.advance(.seconds(1))
        if acceptsOtherMail { try send(probe, to: "bob@other.example", main: .delivered) }
        #expect(try answer(probe, for: .minutes(59), main: block).count <= 4)
        #expect(probe.status.queue.messages == 1)
        try answer(probe, for: .minutes(70), main: block)
        #expect(probe.status.queue.messages == (acceptsOtherMail ? 0 : 1))
    }

    @Test("the retries of a backlog do not press an upstream that blocks all mail")
    func backlog() throws {
        let probe = NodeProbe("main").started()
        for number in 0..<60 { try send(probe, to: "ann@firm\(number).example", main: block) }
        let attempts = try answer(probe, for: .minutes(10), main: block).count
        #expect(attempts <= 11, "one a minute")
        #expect(probe.status.queue.messages == 60)
    }

    @Test(
        "an authoritative upstream's block is retried only there, also after a restart, unless the mail is redirected")
    func authoritativeBlock() throws {
        let before = tiers { $0.upstreams[0].isAuthoritative = true }
        #expect(try send(before, to: "ann@firm.example", main: block) == ["main"])
        let probe = try before.restarted()
        probe.enable("main", false)
        #expect(try answer(probe, for: .minutes(10), main: block) == [])
        probe.enable("main", true)
        #expect(try Set(answer(probe, for: .minutes(10), main: .deferred(451))) == ["main"])
        probe.redirect(try #require(probe.list(QueueFilter()).first), to: "spare")
        #expect(try answer(probe, for: .seconds(5), main: block) == ["spare"])
    }

    @Test(
        "a refused bounce is retried",
        arguments: [
            upstreamResult(554, "5.7.1", "Email address is not verified", at: .finalDot),
            upstreamResult(550, "5.7.1", "Rejected", at: .rcpt),
            upstreamResult(552, "5.2.2", "Mailbox full", at: .rcpt),
            upstreamResult(550, "5.7.1", "Virus found", at: .finalDot),
        ])
    func refusedBounce(refusal: UpstreamResult) throws {
        let probe = NodeProbe("main").started()
        try send(probe, to: "gone@firm.example", main: unknownUser)
        try answer(probe, for: .minutes(10), main: refusal)
        #expect(probe.status.queue.messages == 1 && !probe.problems.contains("upstream-failing"))
        try answer(probe, for: .minutes(15), main: .delivered)
        #expect(probe.status.upstreams[0].sent == 1 && probe.notices.count == 1)
    }

    @Test("a bounce to an unknown address is dropped at once")
    func unknownSender() throws {
        let probe = NodeProbe("main").started()
        try send(probe, to: "gone@firm.example", main: unknownUser)
        #expect(try answer(probe, for: .minutes(10), main: unknownUser) == ["main"])
        #expect(probe.status.queue.messages == 0)
    }
}
