import Node
import Primitives
import Simulator
import TestSupport
import Testing

@Suite("idempotency keys in a cluster that looks them up", .timeLimited, .fullOnly)
struct KeyLookupTests {
    private static let nodes = 7

    private func cluster() -> Simulation {
        FailoverTests.simulation(nodes: Self.nodes) { $0.largestClusterWithoutKeyLookups = 3 }
    }

    /// Enough for every node to be the home of some.
    private func sendKeyedMail(in simulation: Simulation) throws -> [MessageID] {
        let ids = try (0..<30).map { try #require(simulation.send(to: ["r\($0)@example.net"], hasKey: true)) }
        simulation.run(for: .milliseconds(100))
        return ids
    }

    private func expectRecognition(of ids: [MessageID], at nodes: [Int], in simulation: Simulation) {
        for node in nodes {
            for id in ids { simulation.sendAgain(id, at: node) }
        }
        simulation.run(for: .seconds(10))
        #expect(simulation.totals.recognisedResubmissions == ids.count * nodes.count)
        #expect(simulation.totals.deliveries == ids.count && simulation.violation == nil)
    }

    @Test("every node recognises every key")
    func everyNode() throws {
        let simulation = cluster()
        expectRecognition(of: try sendKeyedMail(in: simulation), at: Array(0..<Self.nodes), in: simulation)
    }

    @Test("keys are recognised right after a home node has died")
    func death() throws {
        let simulation = cluster()
        let ids = try sendKeyedMail(in: simulation)
        simulation.kill(3)
        expectRecognition(of: ids, at: [1, 2, 4, 5, 6], in: simulation)
    }

    @Test("keys outlast a restart of every node in turn")
    func rollingRestart() throws {
        let simulation = cluster()
        let ids = try sendKeyedMail(in: simulation)
        simulation.run(for: .seconds(5))
        for node in 0..<Self.nodes {
            simulation.kill(node)
            simulation.run(for: .seconds(3))
            simulation.start(node)
            simulation.run(for: .seconds(3))
        }
        expectRecognition(of: ids, at: Array(0..<Self.nodes), in: simulation)
    }

    @Test("a home node that hangs delays new mail by half a second at most")
    func hangingHome() throws {
        let simulation = cluster()
        simulation.pause(3, for: .seconds(30))
        let ids = try sendKeyedMail(in: simulation)
        #expect(simulation.totals.accepted < ids.count, "some keys have node 3 as their home")
        simulation.run(for: .milliseconds(500))
        #expect(simulation.totals.accepted == ids.count && simulation.violation == nil)
    }

    @Test("lookups violate no invariant under faults", arguments: 1...6 as ClosedRange<UInt64>)
    func faults(seed: UInt64) {
        var plan = Plan(seed: seed, nodes: 5, mutant: nil)
        plan.useIdempotencyKeyLookups()
        let simulation = Simulation(plan)
        simulation.run()
        #expect(simulation.violation == nil && simulation.totals.accepted > 0)
    }
}
