import Node
import Primitives
import Routing
import TestSupport
import Testing

@testable import Simulator

@Suite("a low limit in a cluster", .timeLimited)
struct SlowRateTests {
    @Test("nodes take turns at a single connection, whatever the lease", arguments: [2, 20, 60])
    func turns(leaseSeconds: Int) {
        var configuration = Plan.configuration(upstreams: 1, seed: 1)
        (configuration.replicas, configuration.lease) = (3, .seconds(leaseSeconds))
        configuration.upstreams[0].maximumConnections = 1
        let simulation = Simulation(scenario: configuration, nodes: 3)
        simulation.delayFinalDotReplies(by: .seconds(1))
        simulation.run(for: configuration.lease)
        let sent = (0..<3).map { node in
            (0..<100).compactMap { simulation.send(to: ["r\($0)@example.org"], at: node) }
        }
        simulation.run(for: .seconds(30 + 4 * leaseSeconds))
        let finished = sent.map { $0.count(where: simulation.isFinished) }
        #expect(finished.allSatisfy { $0 >= 3 } && simulation.violation == nil, "\(finished)")
    }

    @Test("the node that has the mail gets the whole rate", arguments: [Duration.seconds(5), .minutes(1)])
    func wholeRate(gap: Duration) throws {
        var configuration = Plan.configuration(upstreams: 1, seed: 1)
        (configuration.replicas, configuration.lease) = (3, .seconds(5))
        configuration.upstreams[0].rates = [Rate(12, .recipients, per: gap * 12)]
        let simulation = Simulation(scenario: configuration, nodes: 3)
        simulation.run(for: configuration.lease)
        for node in [0, 1] {
            let start = simulation.clock
            let sent = try (0..<6).map { try #require(simulation.send(to: ["r\($0)@example.org"], at: node)) }
            while simulation.violation == nil, !sent.allSatisfy(simulation.isFinished) {
                try #require(simulation.clock - start < gap * 7.5, "node \(node)")
                simulation.run(for: gap / 10)
            }
            #expect(simulation.violation == nil && simulation.clock - start >= gap * 4)
        }
    }
}
