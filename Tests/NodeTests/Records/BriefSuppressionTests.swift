import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite("'User unknown' for an address that has just worked", .timeLimited)
struct BriefSuppressionTests {
    private static let unknown = Reply(550, 5, 1, 1, "User unknown")
    private static let address = Address(parsed: Array("ops@firm.example".utf8))
    private let probe = NodeProbe("up") { $0.bounces.send = false }.started()

    private var timeLeft: Duration? {
        probe.suppression(of: Self.address)?.until.map { $0 - probe.now.wall }
    }

    private func send(_ count: Int = 1, isRejected: Bool) throws {
        for _ in 0..<count { probe.submit(to: Self.address.description) }
        while let upstream = probe.wanted.first { try probe.connect(upstream) }
        for transaction in probe.runningTransactions {
            probe.end(transaction, isRejected ? UpstreamResult(.failed(Self.unknown), at: .rcpt) : .delivered)
        }
    }

    /// The upstream accepts a message, and later reports that it has bounced.
    private func sendAndBounceLater() throws {
        probe.advance(.seconds(2))
        let submitted = probe.now.wall
        try send(isRejected: false)
        probe.advance(.minutes(10))
        probe.call {
            $0.confirmUnknownUser(Self.address, Self.unknown, .other, upstream: "up", user: "", submitted: submitted)
        }
    }

    @Test("it is suppressed for five minutes, however many messages were under way, and fully if that recurs")
    func recurs() throws {
        try send(isRejected: false)
        try send(3, isRejected: true)
        #expect(timeLeft == .minutes(5))
        probe.advance(.minutes(6))
        #expect(timeLeft == nil)
        try send(isRejected: true)
        #expect(timeLeft == .days(90))
    }

    @Test("after it has worked again, the next fault is brief too")
    func worksAgain() throws {
        for _ in 0..<2 {
            try send(isRejected: false)
            try send(isRejected: true)
            #expect(timeLeft == .minutes(5))
            probe.advance(.hours(1))
        }
    }

    @Test(
        "a new address, or one that last worked days ago, is suppressed fully at once", arguments: [false, true],
        [false, true])
    func notRecent(hasWorked: Bool, isReported: Bool) throws {
        if hasWorked { try send(isRejected: false) }
        probe.advance(.days(3))
        if isReported { try sendAndBounceLater() } else { try send(isRejected: true) }
        #expect(timeLeft == .days(90))
    }

    @Test("a reported bounce is brief once; the 250 of a later message proves nothing")
    func reported() throws {
        try send(isRejected: false)
        try sendAndBounceLater()
        #expect(timeLeft == .minutes(5))
        probe.advance(.minutes(6))
        try send(isRejected: false)
        try sendAndBounceLater()
        #expect(timeLeft == .days(90))
    }

    @Test("a complaint replaces a brief entry")
    func complaint() throws {
        try send(isRejected: false)
        try send(isRejected: true)
        probe.call {
            $0.suppress(Self.address, cause: .complaint, reason: "", upstream: "up", user: "")
        }
        let entry = try #require(probe.suppression(of: Self.address))
        #expect(entry.cause == .complaint && entry.expiresAt == nil)
    }

    @Test(
        "an alert ignores a bounce's entry, but not a complaint's",
        arguments: [SuppressionSettings.Check.auto, .routing], [Suppression.Cause.bounce, .complaint])
    func alert(check: SuppressionSettings.Check, cause: Suppression.Cause) throws {
        let probe = NodeProbe("up") {
            $0.bounces.send = false
            $0.suppressions.check = check
        }.started()
        probe.call { $0.suppress(Self.address, cause: cause, reason: "", upstream: "up", user: "") }
        let alert = probe.submit(to: Self.address.description) { $0.clientAddress = Node.systemActorName }.id
        probe.submit(to: Self.address.description)
        _ = try probe.deliverAll(for: .seconds(1))
        #expect(probe.transactions.map(\.transaction.message) == (cause == .bounce ? [alert] : []))
    }
}
