import ClusterStatus
import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@Suite("the last messages count, however slowly they came", .timeLimited)
struct LosingStreakTests: TwoTiers {
    private let rejection = upstreamResult(554, "5.0.0", "Transaction failed", at: .finalDot)
    private let unknownUser = upstreamResult(550, "5.1.1", "No such user", at: .rcpt)

    private func single(bounces: Bool = false) -> NodeProbe {
        NodeProbe("main") {
            $0.retry = [.hours(4)]
            $0.bounces.send = bounces
        }.started()
    }

    /// Delivers a message, and lets the upstream report its failure.
    private func bounceLater(_ probe: NodeProbe, to address: String, after delay: Duration, isResent: Bool = false)
        throws
    {
        let id = probe.submit(to: address).id
        try probe.deliver(id)
        probe.advance(delay)
        var event = FeedbackEvent(
            .bounced, of: id, upstream: "main", recipient: Address(parsed: Array(address.utf8)), code: 550,
            text: Array("Ref 8f3a91".utf8))
        event.isSuperseded = isResent
        probe.feed(.feedback(event))
    }

    @Test(
        "rejections are an outage until a delivery, although their bounces leave",
        arguments: [Duration.seconds(25), .hours(8)])
    func rejections(interval: Duration) throws {
        let probe = single(bounces: true)
        for number in 0..<3 {
            #expect(probe.merged.outcome?.delivery == .normal)
            try send(probe, to: "ann@b\(number).example", main: rejection)
            probe.end(try probe.transaction(), .delivered)
            probe.advance(number < 2 ? interval : .hours(1))
        }
        #expect(probe.headline == "degraded: accepting, not delivering")
        #expect(probe.merged.problems.map(\.name) == ["delivery-stalled"])
        #expect(probe.merged.problems.first?.effect.hasSuffix("the latest from 1h 00m ago") == true)
        try send(probe, to: "bob@b.example", main: .delivered)
        #expect(probe.merged.problems == [])
    }

    @Test("delivered bounces do not prevent a bounce storm")
    func storm() throws {
        let probe = single(bounces: true)
        for number in 0..<6 {
            try send(probe, to: "ann@b\(number).example", main: rejection)
            if number < 4 { probe.end(try probe.transaction(), .delivered) }
        }
        #expect(probe.status.queue.retrying == 2)
    }

    @Test("after a bounce storm, delivery counts as stopped only if the latest message has failed")
    func stormIsOver() throws {
        let probe = single()
        for number in 0..<100 { try send(probe, to: "ann@b\(number).example", main: rejection) }
        probe.advance(.seconds(1))
        try send(probe, to: "bob@b.example", main: .delivered)
        probe.advance(.minutes(1))
        try #require(probe.merged.upstreams[0].bounceStorm != nil)
        #expect(probe.merged.outcome?.delivery != .stopped)
        try send(probe, to: "cy@b.example", main: rejection)
        #expect(probe.merged.outcome?.delivery == .stopped)
    }

    @Test("one sender's streak outlasts other senders' deliveries, until a reset")
    func oneSender() throws {
        let probe = single()
        for number in 0..<3 {
            try send(probe, from: "root@nas.example", to: "admin@b.example", main: rejection)
            try send(probe, to: "r\(number)@c.example", main: .delivered)
            probe.advance(.hours(8))
        }
        #expect(probe.merged.outcome?.delayedSenders == ["nas.example"] && probe.merged.verdict == .degraded)
        let problem = try #require(probe.merged.problems.first)
        #expect(
            problem.effect.hasSuffix("the latest from 8h 00m ago")
                && problem.steps.last?.command == "baton upstreams reset main")
        probe.feed(.resetTrust(upstream: "other", provider: nil))
        probe.feed(.resetTrust(upstream: "main", provider: "google"))
        probe.advance(.seconds(1))
        #expect(probe.merged.verdict == .degraded, "only the reset that the problem advises ends it")
        probe.feed(.resetTrust(upstream: "main", provider: nil))
        probe.advance(.seconds(1))
        #expect(probe.merged.problems == [])
    }

    @Test("three spam messages are no outage")
    func spam() throws {
        let probe = single()
        for number in 0..<3 {
            try send(
                probe, to: "r@b\(number).example",
                main: upstreamResult(554, "5.7.1", "Message rejected as spam", at: .finalDot))
        }
        probe.advance(.seconds(5))
        #expect(probe.merged.verdict == .healthy && probe.merged.outcome?.delivery == .normal)
    }

    @Test("a copy that is delivered does not hide that the other recipients are rejected")
    func archiveCopy() throws {
        let probe = single()
        for number in 0..<6 {
            probe.submit(to: "r@b\(number).example", "archive@a.example")
            while let wanted = probe.wanted.first { try probe.connect(wanted) }
            probe.end(try probe.transaction(), upstreamResult(550, "5.0.0", "Not today", at: .rcpt), .delivered)
        }
        #expect(probe.merged.problems.map(\.summary).contains("6 of 12 recipients in the last 5 minutes were rejected"))
        probe.advance(.seconds(20))
        try send(probe, to: "ann@b.example", main: .delivered)
        #expect(probe.merged.outcome?.delivery == .normal)
    }

    @Test("a rejected recipient does not hide that another one is overdue", arguments: [false, true])
    func rejectedAndOverdue(isOtherDeferred: Bool) throws {
        let probe = single()
        probe.submit(to: "ann@b.example", "bob@b.example")
        try probe.connect("main")
        let rejected = upstreamResult(550, "5.0.0", "Not today", at: .rcpt)
        let deferred = upstreamResult(451, "4.3.0", "Temporary service failure", at: .rcpt)
        probe.advance(.seconds(1))
        probe.end(try probe.transaction(), rejected, isOtherDeferred ? deferred : rejected)
        probe.advance(.minutes(10))
        #expect(probe.merged.problems.map(\.name) == (isOtherDeferred ? ["delivery-late"] : []))
    }

    @Test("dead addresses are a warning from the fifth in a row", arguments: [4, 5])
    func deadAddresses(count: Int) throws {
        let probe = single()
        for number in 0..<count {
            try send(probe, to: "r\(number)@b.example", main: unknownUser)
            probe.advance(.hours(1))
        }
        #expect(probe.merged.verdict == .healthy)
        #expect(
            probe.merged.problems.map(\.summary) == (count < 5 ? [] : ["none of the last 5 messages was delivered"]))
    }

    @Test(
        "twenty deferred mailboxes of one domain are an outage, or a warning if it is greylisting",
        arguments: [false, true])
    func oneDomain(isGreylisting: Bool) throws {
        let probe = single()
        let result =
            isGreylisting
            ? upstreamResult(450, "4.2.0", "Greylisted, see http://postgrey.schweikert.ch/help/", at: .rcpt)
            : upstreamResult(450, "4.1.1", "Recipient address rejected: unverified address", at: .rcpt)
        for number in 0..<20 { try send(probe, to: "r\(number)@b.example", main: result) }
        probe.advance(.seconds(35))
        #expect(probe.merged.outcome?.delivery == (isGreylisting ? .impaired : .stopped))
        #expect(probe.merged.verdict == (isGreylisting ? .healthy : .degraded))
    }

    @Test("mail that is mostly suppressed is a warning", arguments: [1, 9])
    func suppressed(inTen: Int) throws {
        let probe = single()
        try send(probe, to: "gone@b.example", main: unknownUser)
        for number in 0..<50 {
            if number % 10 < inTen {
                probe.submit(to: "gone@b.example")
            } else {
                try send(probe, to: "r\(number)@b.example", main: .delivered)
            }
            probe.advance(.seconds(1))
        }
        #expect(probe.merged.verdict == .healthy)
        #expect(
            probe.merged.problems.map(\.summary)
                == (inTen == 1 ? [] : ["45 of 50 recipients in the last 5 minutes were suppressed"]))
    }

    @Test(
        "bounces after the 250 are an outage, unless the mail is resent",
        arguments: [Duration.milliseconds(100), .hours(1)], [false, true])
    func lateBounces(delay: Duration, isResent: Bool) throws {
        let probe = single()
        for number in 0..<6 {
            try bounceLater(probe, to: "r\(number)@b\(number).example", after: delay, isResent: isResent)
        }
        #expect(probe.merged.outcome?.delivery == (isResent ? .normal : .stopped))
        #expect((probe.merged.recent5m.bounced == 0) == isResent)
        try send(probe, to: "ann@b.example", main: .delivered)
        #expect(probe.merged.outcome?.delivery == (isResent ? .normal : .stopped), "that message may still bounce")
        probe.advance(.minutes(11))
        #expect(probe.merged.outcome?.delivery == .normal)
    }

    @Test("late bounces of Baton's own mail are no evidence", arguments: ["baton", "192.0.2.1"])
    func ownLateBounces(client: String) throws {
        let probe = single()
        let ids = try (0..<6).map { number in
            let id = probe.submit(to: "r\(number)@b.example").id
            try probe.deliver(id)
            return id
        }
        for id in ids {
            let recipient = Address(parsed: Array("admin@b.example".utf8))
            var event = FeedbackEvent(.bounced, of: id, upstream: "main", recipient: recipient, code: 550)
            event.client = client
            probe.feed(.feedback(event))
        }
        #expect(probe.merged.problems.isEmpty == (client == "baton"))
    }

    @Test("deferrals that only have the codes of greylisting are excused for half an hour")
    func possibleGreylisting() throws {
        let probe = single()
        for number in 0..<3 {
            try send(
                probe, to: "r\(number)@b.example", main: upstreamResult(451, "4.7.1", "Try again later", at: .rcpt))
        }
        probe.advance(.minutes(29))
        #expect(probe.merged.verdict == .healthy)
        probe.advance(.minutes(2))
        #expect(probe.merged.outcome?.delivery == .stopped)
    }

    @Test("long greylisting is an outage, unless the sender's other mail leaves", arguments: [false, true])
    func longGreylisting(othersLeave: Bool) throws {
        let probe = single()
        let greylisted = upstreamResult(450, "4.2.0", "Greylisted, see http://postgrey.schweikert.ch/help/", at: .rcpt)
        for number in 0..<3 { try send(probe, to: "r\(number)@b.example", main: greylisted) }
        probe.advance(.minutes(1))
        if othersLeave { try send(probe, to: "ann@c.example", main: .delivered) }
        probe.advance(.minutes(30))
        #expect(probe.merged.verdict == (othersLeave ? .healthy : .degraded))
    }

    @Test("a few bounces that follow a newsletter are no illness")
    func trickle() throws {
        let probe = single()
        let ids = try (0..<200).map { number in
            let id = probe.submit(to: "r\(number)@b.example").id
            try probe.deliver(id)
            return id
        }
        probe.advance(.minutes(2))
        for number in stride(from: 0, to: 200, by: 10) {
            let recipient = Address(parsed: Array("r\(number)@b.example".utf8))
            probe.feed(
                .feedback(FeedbackEvent(.bounced, of: ids[number], upstream: "main", recipient: recipient, code: 550)))
        }
        #expect(probe.merged.problems == [] && probe.merged.recent5m.bounced == 20)
    }

    @Test("an outage that comes slowly keeps its first name")
    func oneName() throws {
        let probe = single()
        var names: Set<String> = []
        for number in 0..<30 {
            try send(
                probe, to: "r@b\(number).example", main: upstreamResult(451, "4.3.0", "Out of order", at: .finalDot))
            for _ in 0..<2 where number >= 2 {
                names.formUnion(probe.merged.problems.map(\.name))
                probe.advance(.minutes(number < 5 ? 6 : 1))
            }
        }
        #expect(names == ["upstream-failing"])
    }

    @Test("a recipient that both upstreams refuse blames neither", arguments: ["Domain not found", "Ref 8f3a91"])
    func refusedEverywhere(text: String) throws {
        let probe = tiers()
        let result = upstreamResult(450, "", text, at: .rcpt)
        for number in 0..<25 {
            try send(probe, to: "r\(number)@fine.example", main: .delivered)
            try send(probe, to: "r@typo\(number).example", main: result, spare: result)
        }
        #expect(probe.problems == [])
    }
}
