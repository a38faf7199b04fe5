import Node
import Simulator
import TestSupport
import Testing

@Suite("reports at a node below cluster version 3", .timeLimited)
struct MissedFinalizationTests {
    /// The upstreams block a third of the mail, and report that to any replica.
    private func simulation(nodes: Int = 3) -> Simulation {
        var configuration = Plan.configuration(upstreams: 2, seed: 21)
        configuration.replicas = nodes
        configuration.lease = .seconds(2)
        configuration.retry = [.seconds(2)]
        var plan = Plan(seed: 21, duration: .zero, messages: 0, configuration: configuration)
        plan.nodes = nodes
        plan.enableUpstreamFeedback()
        plan.configuration.keep.duration = .seconds(20)
        return Simulation(scenario: plan.configuration, nodes: nodes)
    }

    private func sendMail(in simulation: Simulation) throws {
        for number in 0..<60 { try #require(simulation.send(to: ["r\(number)@example.net"]) != nil) }
        simulation.run(for: .milliseconds(500))
    }

    @Test("a cut-off replica or former owner leaves a block to the nodes that have finalized", arguments: [0, 2])
    func cutOff(node: Int) throws {
        let simulation = simulation()
        for upstream in ["up1", "up2"] { simulation.setFaults(upstream, [.refuseConnect: 1]) }
        try sendMail(in: simulation)
        simulation.cutOff([node])
        try #require(simulation.finalize(3, at: 1, pause: .seconds(8)) == nil)
        try #require(simulation.activeVersions == (0..<3).map { $0 == node ? 1 : 3 })
        for upstream in ["up1", "up2"] { simulation.setFaults(upstream, [:]) }
        simulation.run(for: .seconds(60))
        #expect(simulation.totals.resent > 0)
        #expect(simulation.violation == nil)
    }

    @Test(
        "a cluster that is not finalized takes every report, also while a node is down",
        arguments: [(1, nil), (3, nil), (3, 0), (3, 2)] as [(Int, Int?)])
    func notFinalized(nodes: Int, killed: Int?) throws {
        let simulation = simulation(nodes: nodes)
        try sendMail(in: simulation)
        try #require(!simulation.areReportsSettled)
        if let killed { simulation.kill(killed) }
        simulation.run(for: .seconds(40))
        #expect(simulation.areReportsSettled && simulation.totals.resent == 0)
        #expect(simulation.violation == nil)
    }
}
