import Node
import Primitives
import Routing
import TestSupport
import Testing

@testable import Simulator

@Suite("concurrency limits, suppressions and holds on senders in a cluster", .timeLimited, .fullOnly)
struct UpstreamPolicyTests {
    @Test("nodes share an upstream's three slots, through a crash", arguments: [1, 3, 5])
    func concurrencyLimit(nodes: Int) {
        var configuration = Plan.configuration(upstreams: 1, seed: 5)
        configuration.replicas = min(3, nodes)
        configuration.lease = .seconds(2)
        let simulation = Simulation(scenario: configuration, nodes: nodes)
        simulation.upstreams[0].concurrencyLimit = 3
        simulation.delayFinalDotReplies(by: .milliseconds(200))
        var transactions = 0
        simulation.onTransaction = { _ in transactions += 1 }
        let ids = (0..<100).compactMap { simulation.send(to: ["r\($0)@example.net"], at: $0 % nodes) }
        simulation.run(for: .seconds(3))
        if nodes > 1 { simulation.kill(1) }
        simulation.run(for: .seconds(20))
        #expect(ids.count { simulation.deliveryCount(of: $0) > 0 } == 100)
        #expect((101...220).contains(transactions))
        #expect(simulation.violation == nil)
    }

    @Test(
        "a hard bounce stops further mail to its address at every node, also at one that was down",
        arguments: [SuppressionSettings.Check.auto, .routing])
    func suppressed(check: SuppressionSettings.Check) throws {
        let simulation = FailoverTests.simulation {
            $0.suppressions.check = check
            $0.bounces.send = false
        }
        var transactions = 0
        simulation.onTransaction = { _ in transactions += 1 }
        simulation.kill(2)
        simulation.run(for: .seconds(5))
        simulation.send(to: ["dead@example.net"])
        simulation.run(for: .seconds(2))
        simulation.kill(0)
        for node in [0, 2] { simulation.start(node) }
        simulation.run(for: .seconds(10))
        let ids = try (0..<3).map { try #require(simulation.send(to: ["dead@example.net"], at: $0)) }
        simulation.run(for: .seconds(2))
        #expect(transactions == 1 && ids.allSatisfy(simulation.isFinished))
        #expect(simulation.violation == nil)
    }

    @Test("a sender whose list bounces is held at every node")
    func senderHold() throws {
        let simulation = FailoverTests.simulation { $0.bounces.send = false }
        for number in 0..<30 {
            let list = (0..<20).map { "\($0 % 3 == 0 ? "dead" : "r")\(number).\($0)@d\($0).example" }
            simulation.send(to: list, at: number % 3)
            simulation.run(for: .milliseconds(200))
        }
        let ids = try (0..<3).map { try #require(simulation.send(to: ["r@example.net"], at: $0)) }
        simulation.run(for: .seconds(5))
        #expect(
            !simulation.senderHolds.isEmpty && ids.allSatisfy { simulation.messageStatus($0)?.hasHeldRecipient == true }
        )
        #expect(simulation.violation == nil)
    }

    @Test("bouncing suppressed recipients loses no mail under faults", arguments: UInt64(1)...12)
    func suppressions(seed: UInt64) {
        var plan = Plan(seed: seed, nodes: seed % 2 == 0 ? 3 : 1)
        plan.deadRecipientFraction = 0.5
        plan.reusesAddresses = true
        let simulation = Simulation(plan)
        simulation.run()
        #expect(simulation.violation == nil)
    }
}
