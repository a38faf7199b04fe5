import Cluster
import Simulator
import TestSupport
import Testing

@Suite("builds of two ages share one queue", .timeLimited)
struct UpgradeTests {
    private func simulation() -> Simulation { FailoverTests.simulation() }

    @Test("a version can be finalized once the last node is upgraded; then all write it, and mail goes on")
    func rolling() throws {
        let simulation = simulation()
        for node in 0..<3 {
            #expect(simulation.finalize(at: 0) != nil)
            #expect(simulation.activeVersions == [4, 4, 4])
            simulation.install(Simulation.nextBuildVersions, on: node)
            simulation.run(for: .seconds(8))
        }
        let id = try #require(simulation.send(to: ["r@example.net"]))
        #expect(simulation.finalize(at: 1) == nil)
        simulation.run(for: .seconds(2))
        #expect(simulation.activeVersions == [5, 5, 5])
        let after = try #require(simulation.send(to: ["r@example.net"], at: 2))
        simulation.run(for: .seconds(5))
        #expect(simulation.deliveryCount(of: id) == 1 && simulation.deliveryCount(of: after) == 1)
        #expect(simulation.totals.duplicates == 0 && simulation.violation == nil)
    }

    @Test("until the next version is finalized, a node can be downgraded with its mail")
    func downgrade() throws {
        let simulation = simulation()
        simulation.install(Simulation.nextBuildVersions, on: 0)
        simulation.run(for: .seconds(10))
        #expect(simulation.finalize(at: 0)?.contains("b supports versions 4-4: upgrade it first") == true)
        simulation.setFaults("up1", [.refuseConnect: 1])
        let id = try #require(simulation.send(to: ["r@example.net"]))
        simulation.run(for: .seconds(1))
        simulation.setFaults("up1", [:])
        for (node, build) in [(0, Simulation.currentBuildVersions)]
            + (0..<3).map({ ($0, Simulation.nextBuildVersions) })
        {
            simulation.install(build, on: node)
            simulation.run(for: .seconds(8))
            #expect(simulation.activeVersions == [4, 4, 4])
        }
        #expect(simulation.finalize(at: 0, pause: .seconds(5)) == nil)
        #expect(simulation.activeVersions == [5, 5, 5])
        #expect(simulation.deliveryCount(of: id) == 1 && simulation.violation == nil)
    }

    @Test(
        "two nodes can be told to finalize in quick succession",
        arguments: Array(stride(from: 0, to: 1500, by: scaled(500, full: 300))))
    func twice(milliseconds: Int) {
        let simulation = simulation()
        for node in 0..<3 { simulation.install(Simulation.nextBuildVersions, on: node) }
        simulation.run(for: .seconds(10))
        let takeovers = simulation.totals.takeovers
        _ = simulation.finalize(at: 0, pause: .milliseconds(milliseconds))
        #expect(simulation.finalize(at: 1, pause: .seconds(5)) == nil)
        #expect(simulation.activeVersions == [5, 5, 5] && simulation.totals.takeovers == takeovers)
        #expect(simulation.violation == nil)
    }

    @Test("finalizing costs no node its journals")
    func quietly() throws {
        let simulation = simulation()
        for node in 0..<3 { simulation.install(Simulation.nextBuildVersions, on: node) }
        simulation.run(for: .seconds(10))
        let takeovers = simulation.totals.takeovers
        #expect(simulation.finalize(at: 0) == nil)
        simulation.run(for: .seconds(5))
        #expect(simulation.activeVersions == [5, 5, 5] && simulation.totals.takeovers == takeovers)
        #expect(simulation.violation == nil)
    }

    @Test("a node that is down and was never upgraded keeps a version from being finalized, until it is forgotten")
    func dead() {
        let simulation = simulation()
        simulation.kill(2)
        for node in 0..<2 { simulation.install(Simulation.nextBuildVersions, on: node) }
        simulation.run(for: .seconds(10))
        #expect(simulation.finalize(at: 0)?.contains("upgrade it first, or remove it: baton node forget c") == true)
        simulation.forget("c", at: 1)
        simulation.run(for: .seconds(3))
        #expect(simulation.finalize(at: 0) == nil)
        simulation.run(for: .seconds(3))
        #expect(simulation.activeVersions == [5, 5, nil] && simulation.violation == nil)
    }

    @Test("who was away when it was finalized learns it, before anything new is sent to him")
    func away() {
        let simulation = simulation()
        for node in 0..<3 { simulation.install(Simulation.nextBuildVersions, on: node) }
        simulation.run(for: .seconds(10))
        simulation.kill(2)
        simulation.run(for: .seconds(3))
        #expect(simulation.finalize(at: 0) == nil)
        simulation.run(for: .seconds(3))
        #expect(simulation.activeVersions == [5, 5, nil])
        simulation.start(2)
        simulation.run(for: .seconds(5))
        #expect(simulation.activeVersions == [5, 5, 5] && simulation.violation == nil)
    }

    @Test("an older build that comes back after it was finalized is spoken to by nobody, until it is upgraded")
    func older() throws {
        let simulation = simulation()
        for node in 0..<3 { simulation.install(Simulation.nextBuildVersions, on: node) }
        simulation.run(for: .seconds(10))
        simulation.kill(2)
        simulation.run(for: .seconds(3))
        #expect(simulation.finalize(at: 0) == nil)
        simulation.run(for: .seconds(3))
        simulation.install(Simulation.currentBuildVersions, on: 2)
        simulation.start(2)
        simulation.run(for: .seconds(5))
        #expect(simulation.activeVersions == [5, 5, 4])
        #expect(simulation.status(of: 2)?.peers.contains { $0.isAlive } == false)
        let id = try #require(simulation.send(to: ["r@example.net"]))
        simulation.install(Simulation.nextBuildVersions, on: 2)
        simulation.run(for: .seconds(10))
        #expect(simulation.activeVersions == [5, 5, 5] && simulation.deliveryCount(of: id) == 1)
        #expect(simulation.violation == nil)
    }

    @Test("whoever writes what others are not ready for is noticed")
    func mutant() {
        let violation = Simulation.scenario(without: "version-unready")?.violation
        #expect(violation?.contains("is spoken to in version 5") == true)
    }

    @Test("a few seeds with builds of two ages break no promise", .fullOnly)
    func seeds() {
        var upgrades = 0
        for seed in 1...6 as ClosedRange<UInt64> {
            var plan = Plan(seed: seed, nodes: 3)
            plan.hasMixedVersions = true
            let simulation = Simulation(plan)
            simulation.run()
            #expect(simulation.violation == nil, "seed \(seed)")
            upgrades += simulation.totals.buildSwitches
        }
        #expect(upgrades > 10)
    }
}
