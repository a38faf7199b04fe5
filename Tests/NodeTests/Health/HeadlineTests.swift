import Cluster
import ClusterStatus
import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

extension NodeProbe {
    var merged: StatusAnswer {
        StatusMerge(StatusAnswer(status, of: configuration.replica, cluster: "test", replicas: 1, upFor: .zero))
            .mergedStatus
    }

    var headline: String { String(merged.summary.prefix { $0 != "·" }.dropLast()) }
}

@Suite("the headline comes from what happened to mail", .timeLimited)
struct HeadlineTests: TwoTiers {
    private let outage = upstreamResult(451, "4.3.0", "Temporary service failure", at: .finalDot)

    private func single(_ change: (inout NodeConfiguration) -> Void = { _ in }) -> NodeProbe {
        NodeProbe("main") {
            $0.retry = [.minutes(20)]
            $0.bounces.send = false
            change(&$0)
        }.started()
    }

    private func answerAll(_ probe: NodeProbe, _ result: UpstreamResult = .delivered) throws {
        while let wanted = probe.wanted.first { try probe.connect(wanted) }
        while let transaction = probe.runningTransactions.first { probe.end(transaction, result) }
    }

    @Test("mail that no detector notices is reported with its reply, until it leaves")
    func unexplained() throws {
        let probe = single()
        try send(probe, to: "ann@b.example", main: outage)
        probe.advance(.seconds(29))
        #expect(probe.headline == "healthy: accepting and delivering")
        probe.advance(.seconds(2))
        #expect(
            probe.problems == [] && probe.headline == "degraded: accepting, mail is late or fails" && probe.merged.ready
        )
        let problem = try #require(probe.merged.problems.first)
        #expect(problem.name == "delivery-late" && problem.says == "451 4.3.0 Temporary service failure")
        #expect(problem.automaticAction.hasPrefix("knows of no cause"))
        probe.command(.retry, probe.accepts[0].id)
        try answerAll(probe)
        #expect(probe.merged.verdict == .healthy && probe.merged.outcome?.inTimeShare == 0)
    }

    @Test("an outage is one problem, for one domain or several", arguments: [1, 5])
    func oneProblem(domains: Int) throws {
        let probe = single()
        for number in 0..<300 {
            try send(probe, to: "r\(number)@shop\(number % domains).example", main: outage)
            while let probing = probe.runningTransactions.first { probe.end(probing, outage) }
            probe.advance(.milliseconds(200))
        }
        #expect(probe.merged.problems.count == 1, "\(probe.merged.problems.map(\.summary))")
        let problem = try #require(probe.merged.problems.first)
        #expect(([problem.name] + (problem.includes ?? []).map(\.name)).contains("delivery-stalled"))
    }

    @Test("a small sender is named, although nearly all mail leaves")
    func oneSender() throws {
        let probe = single()
        for number in 0..<3 {
            try send(probe, from: "root@nas.example", to: "admin@b\(number).example", main: outage)
            for other in 0..<30 { try send(probe, to: "r\(number).\(other)@c.example", main: .delivered) }
        }
        probe.advance(.seconds(35))
        #expect(probe.headline == "degraded: accepting, mail is late or fails")
        #expect(
            probe.merged.problems.map(\.summary) == ["none of the last 3 messages from nas.example was delivered"])
        #expect(probe.merged.outcome?.inTimeShare == 90.0 / 93)
    }

    @Test("rejections between deliveries are illness if they are many", arguments: [4, 20])
    func partialLoss(oneIn: Int) throws {
        let probe = single()
        let rejection = upstreamResult(554, "5.0.0", "Transaction failed", at: .finalDot)
        for number in 0..<80 {
            try send(probe, to: "r@b\(number).example", main: number % oneIn == 0 ? rejection : .delivered)
        }
        #expect(probe.merged.outcome?.delivery == (oneIn == 4 ? .impaired : .normal))
    }

    @Test("overdue mail and rejections add up, however far apart they are")
    func overdueAndRejected() throws {
        let probe = single()
        for number in 0..<2 { try send(probe, to: "r@b\(number).example", main: outage) }
        probe.advance(.seconds(1))
        try send(probe, to: "ann@c.example", main: .delivered)
        probe.advance(.minutes(2))
        #expect(probe.merged.outcome?.delivery == .normal)
        try send(probe, to: "bob@d.example", main: upstreamResult(554, "5.0.0", "Transaction failed", at: .finalDot))
        probe.advance(.minutes(2))
        #expect(probe.merged.outcome?.delivery == .impaired)
    }

    @Test(
        "the recipients' own trouble is no illness, also after a restart",
        arguments: [
            upstreamResult(550, "5.1.1", "No such user", at: .rcpt),
            upstreamResult(452, "4.2.2", "Mailbox full", at: .rcpt),
            upstreamResult(450, "4.1.2", "Domain not found", at: .rcpt),
            upstreamResult(451, "4.7.1", "Greylisted, come back", at: .rcpt),
            upstreamResult(450, "", "Domain not found", at: .rcpt),
        ])
    func recipients(result: UpstreamResult) throws {
        let probe = single()
        try send(probe, to: "ann@c.example", main: .delivered)
        for number in 0..<30 { try send(probe, to: "r\(number % 15)@b.example", main: result) }
        for _ in 0..<4 {
            #expect(probe.merged.verdict == .healthy, "\(probe.merged.problems.map(\.summary))")
            for _ in 0..<7 {
                probe.advance(.seconds(5))
                try answerAll(probe, result)
            }
        }
        let next = try probe.restarted()
        try answerAll(next, result)
        #expect(next.merged.verdict == .healthy)
    }

    @Test(
        "at one message a minute, a relay host that takes none is failing, whatever it says",
        arguments: [
            upstreamResult(450, "4.1.2", "Domain not found", at: .rcpt),
            upstreamResult(550, "5.1.1", "No such user", at: .rcpt),
            upstreamResult(554, "5.0.0", "Transaction failed", at: .finalDot),
        ])
    func everyDomain(result: UpstreamResult) throws {
        let probe = single()
        for number in 0..<20 {
            try send(probe, to: "r@b\(number).example", main: result)
            probe.advance(.seconds(59))
        }
        #expect(probe.headline == "degraded: accepting, not delivering")
    }

    @Test("mail that always leaves late is illness, although none is overdue for long")
    func slow() throws {
        let probe = single { $0.routing.targetDelay = .seconds(5) }
        for _ in 0..<3 {
            probe.submit()
            while let wanted = probe.wanted.first { try probe.connect(wanted) }
            probe.advance(.seconds(13))
            try answerAll(probe)
        }
        probe.submit()
        #expect(probe.merged.outcome?.delivery == .impaired)
        try answerAll(probe)
        #expect(probe.merged.outcome?.delivery == .normal)
    }

    @Test("a backlog that drains at an hourly rate is no illness")
    func hourlyRate() throws {
        let probe = single { $0.upstreams[0].rates = [Rate(30, .recipients, per: .hours(1))] }
        for _ in 0..<40 { probe.submit() }
        for _ in 0..<200 {
            try #require(probe.merged.verdict == .healthy, "\(probe.status.flow)")
            try answerAll(probe)
            probe.advance(.seconds(3))
        }
        #expect((30..<39).contains(probe.status.queue.messages))
    }

    @Test(
        "with direct delivery, silent domains are dead ones, unless they are many and nothing leaves",
        arguments: [3, 20], [true, false])
    func direct(domains: Int, othersLeave: Bool) throws {
        let probe = single { ($0.upstreams[0].kind, $0.upstreams[0].addresses) = (.mx, []) }
        probe.advance(.seconds(1))
        for number in 0..<domains {
            probe.submit(to: "r@typo\(number).example")
            try probe.fail(
                "typo\(number).example", DomainFailure(Reply(451, 4, 4, 1, "no answer"), gotNoResponse: true))
        }
        probe.advance(.seconds(1))
        if othersLeave {
            probe.submit(to: "r@fine.example")
            try answerAll(probe)
        }
        probe.advance(.minutes(5))
        #expect(probe.merged.outcome?.delivery == (othersLeave || domains == 3 ? .normal : .stopped))
    }

    @Test("the dead domains of a mailing are no outage, although they fail after its last delivery")
    func deadDomainsFailLast() throws {
        let probe = single { ($0.upstreams[0].kind, $0.upstreams[0].addresses) = (.mx, []) }
        probe.advance(.seconds(1))
        probe.submit(to: "r@fine.example")
        for number in 0..<25 { probe.submit(to: "r@typo\(number).example") }
        probe.advance(.seconds(1))
        try probe.connect(for: "fine.example")
        probe.end(try probe.transaction(), .delivered)
        probe.advance(.seconds(1))
        while let domain = probe.wantedDomains.first(where: { $0.hasPrefix("typo") }) {
            try probe.fail(domain, DomainFailure(Reply(451, 4, 4, 1, "no answer"), gotNoResponse: true))
        }
        // So many failures make the node test its network.
        try probe.connect(for: "fine.example")
        probe.advance(.minutes(5))
        #expect(probe.status.queue.retrying == 25 && probe.merged.outcome?.delivery == .normal)
    }

    @Test("scheduled and held mail waits only from when it is due")
    func notDue() throws {
        let probe = single()
        try send(probe, to: "ann@b.example", main: outage)
        probe.command(.hold, probe.accepts[0].id)
        probe.submit { $0.envelope.options.hold = .interval(600) }
        probe.advance(.seconds(599))
        #expect(probe.status.flow.all.waiting == 0)
        probe.command(.release, probe.accepts[0].id)
        probe.advance(.seconds(5))
        #expect(probe.status.flow.all.waiting == 0)
        probe.advance(.seconds(30))
        #expect(probe.status.flow.all.waiting == 2)
    }

    @Test("a backlog that grows behind a limit is illness, unless it is declared as bulk", arguments: [0, -4])
    func growingBacklog(priority: Int8) throws {
        let probe = single { $0.upstreams[0].rates = [Rate(1, .messages, per: .seconds(1))] }
        func run(seconds: Int, arriving: Int) throws {
            for _ in 0..<seconds {
                for _ in 0..<arriving { probe.submit { $0.envelope.options.priority = priority } }
                try answerAll(probe)
                probe.advance(.seconds(1))
            }
        }
        try run(seconds: 70, arriving: 4)
        #expect(probe.merged.verdict == (priority < 0 ? .healthy : .degraded))
        #expect(probe.merged.problems.map(\.name) == ["upstream-saturated"])
        try run(seconds: 20, arriving: 0)
        #expect(probe.merged.verdict == .healthy && probe.status.queue.messages > 100)
    }

    @Test("a few failures in a large backlog are no illness")
    func failuresInBulk() throws {
        let probe = single { $0.upstreams[0].rates = [Rate(1, .messages, per: .seconds(1))] }
        for _ in 0..<200 { probe.submit() }
        for second in 0..<120 {
            try answerAll(
                probe, second > 40 && second % 3 == 0 && probe.status.queue.retrying < 3 ? outage : .delivered)
            probe.advance(.seconds(1))
        }
        #expect(probe.status.flow.all.waiting >= 3 && probe.merged.verdict == .healthy, "\(probe.status.queue)")
    }

    @Test("old mail is no harmless backlog as soon as a hanging upstream replies", arguments: [true, false])
    func backlogAfterHang(hangs: Bool) throws {
        let probe = single { $0.upstreams[0].maximumConnections = 1 }
        for _ in 0..<60 { probe.submit() }
        while let wanted = probe.wanted.first { try probe.connect(wanted) }
        func deliver(for seconds: Int) throws {
            for _ in 0..<seconds / 2 {
                probe.advance(.seconds(2))
                probe.end(try probe.transaction(), .delivered)
            }
        }
        if hangs { probe.advance(.seconds(60)) } else { try deliver(for: 60) }
        try deliver(for: 4)
        #expect(probe.merged.verdict == (hangs ? .degraded : .healthy), "\(probe.status.flow)")
        try deliver(for: 40)
        #expect(probe.merged.verdict == .healthy && probe.status.queue.messages > 0, "\(probe.status.flow)")
    }

    @Test(
        "an outage in the middle of a backlog stops delivery, unlike retries of old failures", arguments: [true, false])
    func outageDuringBacklog(failsLast: Bool) throws {
        let probe = single {
            $0.upstreams[0].maximumConnections = 1
            $0.retry = [.seconds(20)]
        }
        for number in 0..<8 { probe.submit(to: "r@shop\(number).example") }
        for result in failsLast ? [.delivered, outage] : [outage, .delivered] {
            for _ in 0..<4 {
                while let wanted = probe.wanted.first { try probe.connect(wanted) }
                probe.advance(.milliseconds(100))
                probe.end(try probe.transaction(), result)
            }
        }
        for _ in 0..<70 {
            probe.advance(.seconds(1))
            try answerAll(probe, outage)
        }
        #expect(probe.status.queue.messages == 4)
        #expect(probe.merged.outcome?.delivery == (failsLast ? .stopped : .impaired), "\(probe.status.flow)")
    }

    @Test("after a restart, delivery counts as stopped only once the first message has had its time")
    func firstDeliveryAfterRestart() throws {
        let before = single { $0.upstreams[0].maximumConnections = 1 }
        for _ in 0..<10 { before.submit() }
        before.recordAnswers()
        let probe = try before.restarted(after: .minutes(1))
        try probe.connect("main")
        probe.advance(.seconds(13))
        #expect(probe.merged.outcome?.delivery == .impaired, "\(probe.status.flow)")
        probe.advance(.seconds(20))
        #expect(probe.merged.outcome?.delivery == .stopped, "\(probe.status.flow)")
    }

    enum Backlog: CaseIterable { case ordinary, bulk, limited, acceptedAfterRestart }

    @Test("a backlog that a restart leaves unexplained counts as late for three minutes", arguments: Backlog.allCases)
    func backlogAfterRestart(backlog: Backlog) throws {
        let before = single {
            $0.upstreams[0].maximumConnections = 1
            if backlog == .limited { $0.upstreams[0].rates = [Rate(1, .messages, per: .seconds(4))] }
        }
        func submit(to probe: NodeProbe) {
            for _ in 0..<200 { probe.submit { $0.envelope.options.priority = backlog == .bulk ? -4 : 0 } }
            probe.recordAnswers()
        }
        if backlog != .acceptedAfterRestart { submit(to: before) }
        let probe = try before.restarted(after: .minutes(10))
        if backlog == .acceptedAfterRestart { submit(to: probe) }
        func deliver(for seconds: Int) throws {
            for _ in 0..<seconds / 2 {
                while let wanted = probe.wanted.first { try probe.connect(wanted) }
                probe.advance(.seconds(2))
                if let transaction = probe.runningTransactions.first { probe.end(transaction, .delivered) }
            }
        }
        for seconds in [10, 160] {
            try deliver(for: seconds)
            #expect(
                probe.merged.outcome?.delivery == (backlog == .ordinary ? .impaired : .normal), "\(probe.status.flow)")
        }
        try deliver(for: 20)
        #expect(probe.merged.verdict == .healthy && probe.status.queue.messages > 10, "\(probe.status.flow)")
    }

    @Test("a small step of the clock does not hide whether mail has left since one failed", arguments: [true, false])
    func orderAfterSmallStep(failsLast: Bool) throws {
        let probe = single()
        for fails in [!failsLast, failsLast] {
            try send(probe, to: "ann@b.example", main: fails ? outage : .delivered)
            probe.advance(.seconds(3))
        }
        probe.stepWallClock(.seconds(10))
        probe.advance(.seconds(60))
        #expect(probe.merged.verdict == (failsLast ? .degraded : .healthy), "\(probe.status.flow)")
    }

    @Test("mail is overdue by its true age after the clock was set back", arguments: [20, 49, 90, 86_400])
    func clockSetback(seconds: Int) throws {
        let probe = single()
        try send(probe, to: "ann@b.example", main: outage)
        probe.advance(.seconds(10))
        probe.stepWallClock(.seconds(-seconds))
        try send(probe, to: "bob@b.example", main: outage)
        for overdue in [0, 1, 2] {
            probe.advance(.seconds(11))
            #expect(probe.status.flow.all.waiting == overdue)
        }
    }

    @Test("a large sender's overdue mail is estimated, and a small one's is still counted")
    func sampling() throws {
        let probe = single()
        probe.enable("main", false)
        for number in 0..<1250 { probe.submit(from: number < 1247 ? "news@a.example" : "root@nas.example") }
        probe.advance(.seconds(31))
        #expect(probe.status.flow.senders.mapValues(\.waiting) == ["a.example": 1240, "nas.example": 3])
    }

    @Test("mail waits for a delivery window without being overdue")
    func window() throws {
        let probe = single {
            $0.routes[0].window = DeliveryWindow(opens: 1200, closes: 1260, days: Set(0...6), offsets: [])
        }
        let id = probe.submit().id
        probe.advance(try #require(probe.message(id)?.due) - probe.now.wall + .seconds(5))
        #expect(probe.now.wall - NodeProbe.start.wall > .hours(1) && probe.merged.verdict == .healthy)
        try answerAll(probe)
        #expect(probe.status.flow.all.inTime == 1)
    }

    @Test("deferred submissions count for a minute")
    func submissions() {
        let probe = single()
        for _ in 0..<3 {
            #expect(probe.merged.verdict == .healthy)
            probe.node.recordDeferredSubmission(user: "shop", sender: nil, client: "", reply: "421 busy", at: probe.now)
        }
        #expect(probe.headline == "degraded: deferring some clients, delivering")
        #expect(probe.merged.problems.map(\.says) == ["421 busy"] && probe.merged.outcome?.deferredSenders == ["shop"])
        probe.advance(.seconds(60))
        #expect(probe.merged.problems == [])
    }

    @Test("a dropped bounce is a problem, unless its address does not exist", arguments: ["5.7.1", "5.1.1"])
    func droppedBounce(code: String) throws {
        let probe = single { $0.bounces.send = true }
        try send(probe, to: "ann@b.example", main: upstreamResult(550, "5.1.1", "No such user", at: .rcpt))
        let text = code == "5.1.1" ? "No such user" : "Message rejected as spam"
        let refusal = upstreamResult(550, code, text, at: code == "5.1.1" ? .rcpt : .finalDot)
        probe.end(try probe.transaction(), refusal)
        probe.advance(.seconds(1))
        try send(probe, to: "bob@b.example", main: .delivered)
        for _ in 0..<10 where probe.status.queue.messages > 0 { try answer(probe, for: .minutes(30), main: refusal) }
        #expect(probe.status.counters.bouncesDropped == 1)
        #expect(probe.problems == (code == "5.1.1" ? [] : ["bounces-dropped"]))
    }
}
