import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@Suite("Failed logins, which can lock the account", .timeLimited)
struct FailedLoginTests {
    private static let wrong = Reply(535, 5, 7, 8, "Authentication credentials invalid")
    private static let later = Reply(454, 4, 7, 0, "Too many login attempts, please try again later")
    private let probe = NodeProbe("up") {
        $0.upstreams[0].login = UpstreamLogin(user: "app", secret: .password(file: "password"))
    }.started()

    /// Fails every new connection, and returns how many there were.
    private func refuse(_ reply: Reply, seconds: Int, beforeEach: () -> Void = {}) throws -> Int {
        var count = 0
        for _ in 0..<seconds {
            beforeEach()
            while !probe.wanted.isEmpty {
                try probe.refuse("up", .login, reply)
                count += 1
            }
            probe.advance(.seconds(1))
        }
        return count
    }

    @Test("a backlog causes few, and leaves within a minute of the repair", arguments: [wrong, later])
    func backlog(reply: Reply) throws {
        for _ in 0..<50 { probe.submit() }
        #expect(try refuse(reply, seconds: 40) <= 3)
        #expect(try (9...11).contains(refuse(reply, seconds: 600)))
        #expect(try probe.deliverAll(for: .seconds(62)) == ["up": 50])
    }

    @Test(
        "one waiting message causes about as many as its retries would, and new mail tries again",
        arguments: [wrong, later])
    func oneMessage(reply: Reply) throws {
        probe.submit()
        #expect(try (6...8).contains(refuse(reply, seconds: 3600)))
        probe.submit()
        #expect(try probe.deliverAll(for: .seconds(62)) == ["up": 2])
    }

    @Test("new mail does not make old mail cause as many as if it were new", arguments: [wrong, later])
    func oldAndNewMail(reply: Reply) throws {
        for _ in 0..<5 { probe.submit() }
        _ = try refuse(reply, seconds: 7200)
        probe.submit()
        #expect(try (3...4).contains(refuse(reply, seconds: 900)))
    }

    @Test("a new password is tried within a minute")
    func newPassword() throws {
        probe.submit()
        _ = try refuse(Self.wrong, seconds: 1200)
        probe.call { $0.resetUpstreamCheck("up") }
        #expect(try probe.deliverAll(for: .seconds(62)) == ["up": 1])
    }

    @Test("with new mail a single 454 costs 15 s, and a 421 no more than any outage", arguments: [(454, 17), (421, 3)])
    func blip(code: Int, seconds: Int) throws {
        probe.submit()
        try probe.refuse("up", .login, Reply(code, 4, 7, 0, "Temporary failure"))
        probe.submit()
        #expect(try probe.deliverAll(for: .seconds(seconds)) == ["up": 2])
    }

    @Test("beside a connection that is logged in, they are as rare, and its mail goes on", arguments: [wrong, later])
    func besideOpenConnection(reply: Reply) throws {
        probe.submit()
        try probe.connect("up")
        for _ in 0..<80 { probe.submit() }
        let failed = try refuse(reply, seconds: 50) {
            if let transaction = probe.runningTransactions.first { probe.end(transaction, .delivered) }
        }
        #expect(failed <= 3 && probe.outcomes.count == 50)
    }

    @Test("with a good password, all connections open without a pause")
    func ramp() throws {
        for _ in 0..<100 { probe.submit() }
        while !probe.wanted.isEmpty { try probe.connect("up") }
        #expect(probe.runningCount == probe.configuration.upstreams[0].maximumConnections)
    }
}
