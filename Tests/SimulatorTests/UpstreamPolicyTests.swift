import Node
import Primitives
import TestSupport
import Testing

@testable import Simulator

@Suite("concurrency limits and suppressions in a cluster", .timeLimited, .fullOnly)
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
