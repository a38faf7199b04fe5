import Primitives
import TestSupport
import Testing

@testable import Routing

@Suite("Limits for any 24 hours", .timeLimited)
struct LimitsRollingTests {
    private static func simulation(_ rate: String, nodes: Int, seed: UInt64 = 1) -> LimitsSimulation {
        var simulation = LimitsSimulation(
            nodes: nodes, upstreams: [LimitsClusterTests.upstream(rates: [rate])], seed: seed)
        simulation.startAll()
        return simulation
    }

    /// Advances the wall clocks to this many hours after the first midnight, and offers mail to each node. Returns the
    /// number sent.
    private func send(_ count: Int, atHour hour: Double, _ simulation: inout LimitsSimulation) -> Int {
        simulation.wallStart = LimitsSimulation.noon + (.seconds(Int((hour - 12) * 3600)) - simulation.time)
        simulation.run(.seconds(3))
        let before = simulation.sent.count
        for name in simulation.living { simulation.due[name] = [0: count] }
        simulation.run(.seconds(30))
        simulation.due = [:]
        simulation.run(.seconds(5))
        return simulation.sent.count - before
    }

    @Test("use is released 24 to 25 hours later, not at midnight", arguments: [1, 3])
    func window(nodes: Int) {
        var simulation = Self.simulation("600/24h", nodes: nodes)
        #expect(send(240 / nodes, atHour: 12.5, &simulation) == 240)
        let evening = send(1000, atHour: 20.5, &simulation)
        #expect((350...360).contains(evening))
        #expect(evening + send(1000, atHour: 24.1, &simulation) + send(1000, atHour: 36.9, &simulation) <= 360)
        #expect((230...240).contains(send(1000, atHour: 37.1, &simulation)))
        #expect((350...360).contains(send(1000, atHour: 45.1, &simulation)))
    }

    @Test(
        "the window survives crashes, and includes a node that never returns",
        arguments: scaled([1], full: [1, 2, 3]) as [UInt64])
    func restart(seed: UInt64) {
        var simulation = Self.simulation("600/24h", nodes: 3, seed: seed)
        #expect(send(100, atHour: 12.5, &simulation) == 300)
        for name in simulation.names { simulation.kill(name, isProved: true) }
        simulation.startAll()
        #expect(send(50, atHour: 20.5, &simulation) == 150)
        for name in simulation.names { simulation.kill(name, isProved: true) }
        simulation.wallStart = simulation.wallStart + .hours(5)
        for name in ["a", "b"] { simulation.start(name) }
        let night = send(1000, atHour: 26, &simulation)
        #expect((100...150).contains(night))
        #expect((250...300).contains(send(1000, atHour: 37.1, &simulation)))
    }

    @Test("without a coordinator, each node gets an equal part of what is released")
    func partition() {
        var simulation = Self.simulation("600/24h", nodes: 3)
        let first = send(1000, atHour: 12.5, &simulation)
        #expect(first + send(1000, atHour: 24.1, &simulation) <= 600)
        simulation.groups = [["a"], ["b"], ["c"]]
        #expect(send(1000, atHour: 30, &simulation) <= 600 - first)
        #expect((560...600).contains(send(1000, atHour: 37.1, &simulation)))
    }

    @Test("a reservation that was not used does not reduce the next day")
    func idle() {
        var simulation = Self.simulation("3/24h", nodes: 1)
        #expect(send(0, atHour: 13, &simulation) == 0)
        #expect(send(10, atHour: 25, &simulation) == 3)
    }

    @Test("a record without hours counts until midnight, for failover, the reserve and the status")
    func olderRecord() {
        let now = Now(instant: Instant(nanoseconds: 1_000_000_000), wall: LimitsSimulation.noon)
        func upstreams(_ rate: String) -> [Upstream] { [LimitsClusterTests.upstream(rates: [rate])] }
        var router = Router(upstreams: upstreams("100/d"), routes: [], bounceUpstreams: [], me: "a")
        func isExhausted(recipients: Int = 1, priority: Int8 = 0) -> Bool {
            router.isQuotaExhausted(upstream: 0, provider: .other, recipients: recipients, priority: priority)
        }
        let key = "count/ses recipients-d/\(UTCDay.number(of: now.wall) - 1)/b"
        router.limits.recordChanged(key: key, value: [95], at: now)
        #expect(!isExhausted(priority: -1))
        router.reconfigure(upstreams: upstreams("100/24h"), routes: [], bounceUpstreams: [], at: now.instant)
        #expect(isExhausted(priority: -1) && !isExhausted(recipients: 5) && isExhausted(recipients: 6))
        let use = router.limits.limitUses(upstream: 0, at: now.instant).last
        #expect(use == LimitUse(name: "recipients/24h", limit: 100, used: 95))
        router.limits.recordChanged(key: key, value: [100], at: now)
        #expect(isExhausted() && router.limits.isRollingQuotaSpent(upstream: 0, provider: .other))
        router.reconfigure(upstreams: upstreams("100/d"), routes: [], bounceUpstreams: [], at: now.instant)
        #expect(!isExhausted())
    }
}
