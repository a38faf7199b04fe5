import Primitives
import SMTP
import TestSupport
import Testing

@testable import Routing

@Suite("Health of an upstream", .timeLimited)
struct UpstreamHealthTests {
    private let now = Instant(nanoseconds: 1_000_000_000_000)

    private func down(_ health: UpstreamHealth) -> (since: Instant, nextProbe: Instant)? {
        if case .down(let since, let probe) = health.condition { (since, probe) } else { nil }
    }

    @Test("alone a node probes each 1.1 s in the first minute and each 1.75 s then, however long it lasts")
    func probes() {
        var health = UpstreamHealth(maximumConnections: 20)
        var at = now
        var waits: [Duration] = []
        for _ in 0..<120 {
            let wait = health.recordFailure("no", spread: 0.5, at: at)
            waits.append(wait)
            at = at + wait
            health.recordProbeStart(at: at)
            at = at + .milliseconds(1)
        }
        #expect(waits.prefix(50).allSatisfy { $0 >= .milliseconds(1099) && $0 <= .milliseconds(1100) })
        #expect(waits.suffix(50).allSatisfy { $0 >= .milliseconds(1749) && $0 <= .milliseconds(1750) })
    }

    @Test("failures before the next probe are of the same round")
    func sameRound() {
        var health = UpstreamHealth(maximumConnections: 20)
        let wait = health.recordFailure("first", spread: 0.5, at: now)
        for _ in 0..<19 { #expect(health.recordFailure("same", spread: 0.5, at: now) == wait) }
        #expect(health.recordFailure("next", spread: 0.5, at: now + wait) == .milliseconds(1100))
        #expect(health.lastFailureReason == "next")
    }

    @Test("a probe that hangs for longer than the wait does not make the next ones come in a heap")
    func slowProbe() {
        var health = UpstreamHealth(maximumConnections: 20)
        let wait = health.recordFailure("no", spread: 0.5, at: now)
        health.recordProbeStart(at: now + wait)
        let next = health.recordFailure("timed out", spread: 0.5, at: now + wait + .seconds(10))
        #expect(next == .zero, "its turn has long come")
        health.recordProbeStart(at: now + wait + .seconds(10))
        #expect(down(health)?.nextProbe == now + wait + .milliseconds(11_100))
    }

    @Test("a connection ends the outage, an answered transaction the row of failures")
    func connectionIsNoSuccess() {
        var health = UpstreamHealth(maximumConnections: 20)
        let first = health.recordFailure("no", spread: 0.5, at: now)
        let ended = health.recordConnection(at: now + first)
        #expect(ended && health.isUsable)
        let again = health.recordFailure("no", stage: .mail, spread: 0.5, at: now + first)
        #expect(again == .seconds(2), "it refuses MAIL each time: probes must not come every second")
        #expect(down(health)?.since == now, "one outage, seen from outside")
        var at = now + first + again
        for wait in [4, 8, 16, 30, 30] {
            health.recordProbeStart(at: at)
            _ = health.recordConnection(at: at)
            #expect(health.recordFailure("no", stage: .mail, spread: 0.5, at: at) == .seconds(wait))
            at = at + .seconds(wait)
        }
        _ = health.recordConnection(at: at)
        let ends = health.recordTransactionReply(at: at + .seconds(9))
        #expect(!ends)
        #expect(health.recordFailure("no", spread: 0.5, at: at + .seconds(10)) == .milliseconds(1100))
        #expect(down(health)?.since == at + .seconds(10))
    }

    @Test("an answer ends an outage too")
    func answer() {
        var health = UpstreamHealth(maximumConnections: 20)
        _ = health.recordFailure("no", spread: 0.5, at: now)
        let ends = health.recordTransactionReply(at: now)
        #expect(ends && health.isUsable)
        #expect(health.lastTransactionReplyAt == now)
    }

    @Test("after an outage two connections are allowed, and one more with each answer")
    func ramp() {
        var health = UpstreamHealth(maximumConnections: 5)
        #expect(health.allowedConnections == 5)
        _ = health.recordFailure("no", spread: 0.5, at: now)
        #expect(health.allowedConnections == 1)
        _ = health.recordConnection(at: now)
        var allowed: [Int] = []
        for _ in 0..<5 {
            allowed.append(health.allowedConnections)
            _ = health.recordTransactionReply(at: now)
        }
        #expect(allowed == [2, 3, 4, 5, 5])
        #expect(!health.isRamping)
    }

    @Test("one that wants no more connections is left alone for a while, and asked again")
    func recordRefusalOfMore() {
        var health = UpstreamHealth(maximumConnections: 20)
        health.recordRefusalOfMoreConnections(than: 3, at: now)
        #expect(health.isUsable)
        #expect(health.allowedConnections == 3)
        #expect(health.mayOpenConnection(at: now + .seconds(4)) == false)
        #expect(health.mayOpenConnection(at: now + .seconds(5)) == true)
        #expect(health.newConnectionsPausedUntil == nil, "it is no deadline any more")
        _ = health.recordTransactionReply(at: now + .seconds(6))
        #expect(health.allowedConnections == 4)
    }

    @Test("a person's probe comes at once and keeps the outage's beginning")
    func probeNow() {
        var health = UpstreamHealth(maximumConnections: 20)
        _ = health.recordFailure("no", spread: 0.5, at: now)
        health.probeNow(at: now + .milliseconds(1))
        #expect(down(health)?.nextProbe == now + .milliseconds(1))
        #expect(down(health)?.since == now)
    }

    // MARK: Logins

    @Test("a refused login is a problem of its own and is tried once a minute")
    func login() {
        var health = UpstreamHealth(maximumConnections: 20)
        #expect(health.recordLoginRefusal("535 5.7.8 no", stage: .ehlo, at: now) == .minutes(1))
        #expect(health.problem(at: now) == .loginFailed(reply: "535 5.7.8 no"))
        var at = now
        for _ in 0..<5 {
            at = at + .minutes(1)
            #expect(down(health)?.nextProbe == at)
            health.recordProbeStart(at: at)
            #expect(
                health.recordLoginRefusal("535 5.7.8 still", stage: .ehlo, at: at + .milliseconds(50)) > .seconds(59))
        }
        health.recordProbeStart(at: at + .minutes(1))
        let ended = health.recordConnection(at: at + .minutes(1))
        #expect(ended && health.problem(at: at) == nil, "the login succeeded")
    }

    @Test("a refused login is repeated out of turn only if a peer has recovered", arguments: [true, false])
    func loginBesidePeers(wasPeerDown: Bool) throws {
        var (health, refused, working) = (
            UpstreamHealth(maximumConnections: 20, me: "c"), UpstreamHealth(maximumConnections: 20, me: "a"),
            UpstreamHealth(maximumConnections: 20, me: "b")
        )
        func hear(_ report: [UInt8]?, from node: String, at time: Instant) throws {
            health.applyGossip(from: node, value: try #require(report), at: time)
        }
        _ = health.recordLoginRefusal("535 no", stage: .login, at: now)
        _ = refused.recordLoginRefusal("535 no", stage: .login, at: now)
        try hear(refused.publish(at: now), from: "a", at: now)
        if wasPeerDown {
            _ = working.recordLoginRefusal("535 no", stage: .login, at: now)
            try hear(working.publish(at: now), from: "b", at: now)
        }
        working.isWatchedByPeer = true
        for time in [now + .seconds(5), now + .seconds(10)] {
            _ = working.recordConnection(at: time)
            try hear(working.publish(at: time), from: "b", at: time)
        }
        #expect(down(health)?.nextProbe == now + .minutes(wasPeerDown ? 1 : 2))
    }

    @Test("a refusing upstream stays usable over one connection, and gets more once it accepts a message")
    func refusing() {
        var health = UpstreamHealth(maximumConnections: 20)
        health.recordRefusing("451 no", at: now)
        _ = health.recordTransactionReply(at: now)
        #expect(health.isUsable && health.allowedConnections == 1)
        health.isRefusing = false
        _ = health.recordTransactionReply(at: now)
        #expect(health.allowedConnections == 2)
    }

    @Test("a person's reset ends the wait after a refused login for good")
    func resetLogin() {
        var health = UpstreamHealth(maximumConnections: 20)
        _ = health.recordLoginRefusal("535 5.7.8 no", stage: .login, at: now)
        let at = now + .seconds(5)
        health.probeNow(at: at)
        _ = health.publish(at: at)
        #expect(down(health)?.nextProbe == at, "no pulse puts it off again")
    }

    @Test("one that can't be reached any more is probed as such, whatever it refused before")
    func deadAfterLogin() {
        var health = UpstreamHealth(maximumConnections: 20)
        _ = health.recordLoginRefusal("535 no", stage: .ehlo, at: now)
        health.recordProbeStart(at: now + .minutes(1))
        let at = now + .minutes(2)
        #expect(health.recordFailure("connection refused", stage: .connect, spread: 0, at: at) <= .seconds(2))
        #expect(health.problem(at: at) == .unreachable)
    }

    // MARK: Averages

    @Test("failed connections cost share, ordinary ones nothing")
    func averages() {
        var health = UpstreamHealth(maximumConnections: 20)
        for _ in 0..<50 {
            _ = health.recordConnection(connect: .milliseconds(20), greeting: .milliseconds(30), at: now)
            _ = health.recordTransactionReply(at: now)
        }
        #expect(
            health.averages.connectDuration == .milliseconds(20)
                && health.averages.greetingDuration == .milliseconds(30))
        #expect(health.healthFactor(at: now) == 1)
        _ = health.recordFailure("no", stage: .connect, spread: 0, at: now)
        #expect(health.healthFactor(at: now) == 0)
        _ = health.recordConnection(at: now)
        _ = health.recordTransactionReply(at: now)
        #expect(health.healthFactor(at: now) == 1, "one outage is no habit")
        for _ in 0..<10 { health.recordRefusalOfMoreConnections(than: 1, at: now) }
        let rate = health.averages.failureRate(at: now)
        #expect(rate > 0.7 && abs(health.healthFactor(at: now) - (1 - rate)) < 1e-9)
        #expect(health.healthFactor(at: now + .minutes(5)) == 1, "and is forgotten")
    }

    @Test("a certificate is near its expiry within its notice period")
    func certificate() {
        var health = UpstreamHealth(maximumConnections: 20)
        let wall = WallTime(milliseconds: 1_790_000_000_000)
        #expect(!health.isCertificateNearExpiry(at: wall))
        (health.certificateExpiry, health.certificateWarningPeriod) = (wall + .days(15), .days(14))
        #expect(!health.isCertificateNearExpiry(at: wall))
        #expect(health.isCertificateNearExpiry(at: wall + .days(2)))
        #expect(health.isCertificateNearExpiry(at: wall + .days(100)))
    }
}
