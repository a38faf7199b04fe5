import TestSupport
import Testing

@testable import Simulator

@Suite("a new cluster finalizes itself", .timeLimited)
struct NewClusterTests {
    /// The first `olderNodes` nodes run the current build, and the others the next.
    private func simulation(nodes: Int, olderNodes: Int = 0) -> Simulation {
        var configuration = Plan.configuration(upstreams: 1, seed: 21)
        configuration.replicas = min(3, nodes)
        configuration.lease = .seconds(2)
        configuration.healAfter = .seconds(5)
        var plan = Plan(seed: 21, duration: .zero, messages: 0, configuration: configuration)
        plan.nodes = nodes
        let simulation = Simulation(plan)
        for machine in simulation.machines[olderNodes...] {
            machine.installedBuildVersions = Simulation.nextBuildVersions
        }
        simulation.start()
        return simulation
    }

    @Test("all nodes switch without an operator or a takeover", .fullOnly, arguments: [1, 3, 5])
    func automatic(nodes: Int) {
        let simulation = simulation(nodes: nodes)
        simulation.run(for: .seconds(5))
        #expect(simulation.activeVersions == Array(repeating: 5, count: nodes))
        #expect(simulation.totals.takeovers == 0 && simulation.violation == nil)
    }

    @Test("it waits for every configured node, also across a restart", .fullOnly)
    func waits() {
        let simulation = simulation(nodes: 5)
        // All nodes have started by now, but have not exchanged a heartbeat.
        simulation.run(for: .milliseconds(60))
        simulation.kill(4)
        simulation.run(for: .seconds(10))
        simulation.kill(0)
        simulation.start(0)
        simulation.run(for: .seconds(10))
        #expect(simulation.activeVersions == [4, 4, 4, 4, nil])
        simulation.start(4)
        simulation.run(for: .seconds(10))
        #expect(simulation.activeVersions == [5, 5, 5, 5, 5] && simulation.violation == nil)
    }

    @Test(
        "mixed builds choose the version that they share, and only an operator raises it", .fullOnly, arguments: [1, 3])
    func mixed(olderNodes: Int) {
        let simulation = simulation(nodes: 3, olderNodes: olderNodes)
        simulation.run(for: .seconds(20))
        #expect(simulation.activeVersions == [4, 4, 4])
        for node in 0..<olderNodes {
            simulation.install(Simulation.nextBuildVersions, on: node)
            simulation.replaceWithNewDisk(node)
            simulation.run(for: .seconds(20))
        }
        #expect(simulation.activeVersions == [4, 4, 4])
        #expect(simulation.finalize(at: 0, pause: .seconds(5)) == nil)
        #expect(simulation.activeVersions == [5, 5, 5] && simulation.violation == nil)
    }

    @Test("a cluster that has kept its first version is not finalized by an upgrade", arguments: [1, 3])
    func upgraded(nodes: Int) {
        let simulation = simulation(nodes: nodes, olderNodes: nodes)
        for node in 0..<nodes {
            simulation.run(for: .seconds(10))
            simulation.install(Simulation.nextBuildVersions, on: node)
        }
        simulation.run(for: .minutes(3))
        #expect(simulation.activeVersions == Array(repeating: 4, count: nodes) && simulation.violation == nil)
    }

    @Test("replacing and restarting every machine of an upgraded cluster does not finalize it", .fullOnly)
    func replaced() {
        let simulation = simulation(nodes: 3, olderNodes: 3)
        for node in 0..<3 {
            simulation.run(for: .seconds(20))
            simulation.install(Simulation.nextBuildVersions, on: node)
            simulation.replaceWithNewDisk(node)
        }
        simulation.run(for: .seconds(20))
        for node in 0..<3 { simulation.kill(node) }
        for node in 0..<3 { simulation.start(node) }
        simulation.run(for: .seconds(20))
        #expect(simulation.activeVersions == [4, 4, 4] && simulation.violation == nil)
    }
}
