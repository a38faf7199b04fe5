import Node
import Primitives
import Simulator
import TestSupport
import Testing

@Suite("repeated messages at a node that was away", .timeLimited)
struct ReturningNodeTests {
    /// Stops the node until the others have finished and retired its journal.
    private func restart(_ node: Int, withEmptyDisk: Bool = false, in simulation: Simulation) {
        let retired = simulation.totals.retiredCopies
        simulation.kill(node)
        simulation.run(for: .seconds(10))
        #expect(simulation.totals.retiredCopies > retired)
        if withEmptyDisk { simulation.wipe(node) }
        simulation.start(node)
        simulation.run(for: .seconds(5))
    }

    private func expect(deliveries: Int, recognised: Int, in simulation: Simulation) {
        simulation.run(for: .seconds(10))
        #expect(simulation.totals.deliveries == deliveries)
        #expect(simulation.totals.recognisedResubmissions == recognised)
        #expect(simulation.violation == nil)
    }

    @Test("a node recognises what it accepted just before it died", arguments: [false, true], [false, true])
    func ownMail(hasKey: Bool, withEmptyDisk: Bool) throws {
        let simulation = FailoverTests.simulation()
        let id = try #require(simulation.send(to: ["r@example.net"], hasKey: hasKey))
        simulation.run(for: .milliseconds(500))
        restart(0, withEmptyDisk: withEmptyDisk, in: simulation)
        simulation.sendAgain(id, at: 0)
        expect(deliveries: 1, recognised: 1, in: simulation)
    }

    @Test("identical mail is a repeat only if the node died within 10 s of the first", arguments: [8, 15])
    func idleNode(seconds: Int64) throws {
        let simulation = FailoverTests.simulation()
        let id = try #require(simulation.send(to: ["r@example.net"]))
        simulation.run(for: .seconds(seconds))
        restart(0, in: simulation)
        for node in 0..<3 { simulation.sendAgain(id, at: node) }
        let repeats = seconds < 10 ? 3 : 0
        expect(deliveries: 4 - repeats, recognised: repeats, in: simulation)
    }

    @Test("a key outlasts a restart of every node in turn", .fullOnly, arguments: [3, 5])
    func rollingRestart(nodes: Int) throws {
        let simulation = FailoverTests.simulation(nodes: nodes)
        let id = try #require(simulation.send(to: ["r@example.net"], hasKey: true))
        simulation.run(for: .seconds(1))
        for node in 0..<nodes { restart(node, in: simulation) }
        for node in 0..<nodes { simulation.sendAgain(id, at: node) }
        expect(deliveries: 1, recognised: nodes, in: simulation)
    }

    @Test("a new disk does not take mail for a repeat if the first client got its 250")
    func answeredMail() throws {
        let simulation = FailoverTests.simulation()
        let id = try #require(simulation.send(to: ["r@example.net"], at: 1))
        simulation.run(for: .seconds(1))
        restart(0, withEmptyDisk: true, in: simulation)
        simulation.sendAgain(id, at: 0)
        expect(deliveries: 2, recognised: 0, in: simulation)
    }

    @Test("a node is not told of a message that slow disks may yet make fail")
    func cancelledMail() throws {
        let simulation = FailoverTests.simulation(nodes: 5) { $0.lease = .seconds(120) }
        simulation.run(for: .seconds(60))
        simulation.setFaults("up1", [.refuseConnect: 1])
        let earlier = try #require(simulation.send(to: ["q@example.net"]))
        simulation.run(for: .seconds(1))
        let replicas = simulation.nodesStoring(earlier)
        let outsider = try #require((0..<5).first { !replicas.contains($0) })
        for node in replicas { simulation.stallDisk(node, for: .seconds(35)) }
        let id = try #require(simulation.send(to: ["r@example.net"], hasKey: true, mayStream: false))
        simulation.run(for: .seconds(1))
        simulation.kill(outsider)
        simulation.start(outsider)
        simulation.run(for: .seconds(60))
        #expect(simulation.totals.refused == 1)
        simulation.setFaults("up1", [:])
        simulation.sendAgain(id, at: outsider)
        simulation.run(for: .seconds(120))
        expect(deliveries: 2, recognised: 0, in: simulation)
    }
}
