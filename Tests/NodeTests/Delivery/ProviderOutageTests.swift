import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite("Provider outages", .timeLimited)
struct ProviderOutageTests {
    private static let unknown = Reply(550, 5, 1, 1, "The email account that you tried to reach does not exist")

    private func address(_ number: Int) -> Address { Address(parsed: Array("user\(number)@gmail.com".utf8)) }

    private func started() -> NodeProbe {
        NodeProbe("up") {
            $0.bounces.send = false
            $0.retry = [.hours(1)]
            $0.suppressions.outageDeferral = .minutes(90)
        }.started()
    }

    /// Ends every due transaction.
    private func answer(_ probe: NodeProbe, rejecting isRejected: (Address) -> Bool) throws {
        while probe.runningCount > 0 || !probe.wanted.isEmpty {
            guard let transaction = probe.runningTransactions.first else {
                try probe.connect("up")
                continue
            }
            let rejection = UpstreamResult(.failed(Self.unknown), at: .rcpt)
            probe.end(transaction, isRejected(transaction.request.recipients[0]) ? rejection : .delivered)
        }
    }

    @discardableResult
    private func send(_ numbers: Range<Int>, _ probe: NodeProbe, rejecting isRejected: (Int) -> Bool) throws
        -> [MessageID]
    {
        try numbers.map { number in
            let id = probe.submit(to: address(number).description).id
            try answer(probe) { _ in isRejected(number) }
            return id
        }
    }

    private func suppressed(_ numbers: Range<Int>, _ probe: NodeProbe) -> Int {
        numbers.count { probe.suppression(of: address($0)) != nil }
    }

    @Test(
        "known addresses are deferred, early suppressions are withdrawn, and the mail arrives later",
        arguments: [false, true])
    func outage(restarts: Bool) throws {
        var probe = started()
        try send(0..<50, probe) { _ in false }
        if restarts { probe = try probe.restarted() }
        try send(0..<9, probe) { _ in true }
        #expect(suppressed(0..<50, probe) == 9 && probe.problems.isEmpty)
        let ids = try send(9..<50, probe) { _ in true }
        #expect(suppressed(0..<50, probe) == 0 && probe.problems == ["provider-outage"])
        probe.advance(.minutes(70))
        try answer(probe) { _ in false }
        #expect(ids.allSatisfy { probe.results($0) == ["deferred", "sent"] })
        #expect(probe.problems.isEmpty)
    }

    @Test("mailboxes that are really gone bounce and are suppressed after the deferral")
    func bounded() throws {
        let probe = started()
        try send(0..<50, probe) { _ in false }
        let ids = try send(0..<50, probe) { _ in true }
        for _ in 0..<2 {
            probe.advance(.minutes(70))
            try answer(probe) { _ in true }
        }
        #expect(ids.dropFirst(9).allSatisfy { probe.results($0) == ["deferred", "deferred", "bounced"] })
        #expect(suppressed(9..<50, probe) == 41 && probe.problems.isEmpty)
    }

    @Test("addresses that never worked are suppressed, but only for a day during an outage")
    func neverWorked() throws {
        let probe = started()
        try send(100..<150, probe) { _ in true }
        #expect(probe.problems.isEmpty)
        try send(0..<10, probe) { _ in false }
        try send(0..<10, probe) { _ in true }
        try send(150..<160, probe) { _ in true }
        #expect(suppressed(100..<160, probe) == 60)
        probe.stepWallClock(.hours(25))
        #expect(suppressed(100..<160, probe) == 50)
    }

    @Test("ordinary attrition is no outage")
    func attrition() throws {
        let probe = started()
        try send(0..<200, probe) { _ in false }
        try send(0..<200, probe) { $0.isMultiple(of: 10) }
        #expect(suppressed(0..<200, probe) == 20 && probe.problems.isEmpty)
    }

    @Test(
        "reported bounces are an outage only if they are many, and earlier mail arrived",
        arguments: [(earlier: true, bounced: 60, suppressed: 0), (false, 60, 60), (true, 12, 12)])
    func reported(_ test: (earlier: Bool, bounced: Int, suppressed: Int)) throws {
        let probe = started()
        if test.earlier { try send(0..<100, probe) { _ in false } }
        probe.advance(.hours(3))
        for (number, id) in try send(0..<100, probe, rejecting: { _ in false }).prefix(test.bounced).enumerated() {
            let event = FeedbackEvent(
                .bounced, of: id, upstream: "up", recipient: address(number), code: 550,
                enhanced: Self.unknown.enhanced, text: Self.unknown.text)
            probe.feed(.feedback(event))
        }
        #expect(suppressed(0..<100, probe) == test.suppressed)
    }

    @Test("known addresses expire, and a full table keeps the newest", .fullOnly)
    func knownBounds() {
        var known = KnownRecipients()
        let start = NodeProbe.start.wall
        for number in 0..<KnownRecipients.capacity {
            known.restoreDelivery(withUnsafeBytes(of: number) { Array($0) }, at: start)
        }
        for number in 0..<200 { known.recordDelivery(address(number), at: start + .days(1)) }
        #expect(
            (0..<100).allSatisfy { known.recordRejection(address($0), submitted: nil, at: start + .days(36)) != nil })
        #expect(
            (100..<200).allSatisfy { known.recordRejection(address($0), submitted: nil, at: start + .days(37)) == nil })
    }

    @Test("providers and rejections beyond the bounds are ignored until others expire")
    func surgeBounds() {
        var surges = RejectionSurges()
        let now = NodeProbe.start
        for number in 0...UInt64(RejectionSurges.maximumProviders) {
            surges.recordRejection(at: .domain(number), named: "d\(number)", Self.unknown, now.wall)
        }
        #expect(surges.providers.count == RejectionSurges.maximumProviders)
        for _ in 0...RejectionSurges.maximumRejected {
            _ = surges.countTowardsSurge(address(0), at: .domain(0), isReported: false, now)
        }
        #expect(surges.providers[.domain(0)]?.rejected.count == RejectionSurges.maximumRejected)
        surges.expire(.max, at: .domain(0), now.wall + .hours(1))
        #expect(surges.providers[.domain(0)] == nil)
        _ = surges.countTowardsSurge(address(0), at: .domain(1), isReported: false, now)
        #expect(surges.providers[.domain(1)]?.rejected.count == 1)
    }
}
