import Node
import Primitives
import Simulator
import TestSupport
import Testing

@Suite("identical HTTP requests without a key", .timeLimited)
struct IdenticalRequestTests {
    enum Outage: CaseIterable {
        case onlyNode, replica, allNodes, ownerAndDisk, ownerCutOff

        var nodes: Int { self == .onlyNode ? 1 : 3 }

        func happen(in simulation: Simulation) {
            switch self {
            case .onlyNode, .allNodes:
                for node in 0..<nodes { simulation.kill(node) }
                for node in 0..<nodes { simulation.start(node) }
            case .replica:
                simulation.kill(1)
                simulation.start(1)
            case .ownerAndDisk:
                simulation.kill(0)
                simulation.run(for: .seconds(5))
                simulation.wipe(0)
                simulation.start(0)
            case .ownerCutOff:
                simulation.cutOff([0])
                simulation.run(for: .seconds(5))
                simulation.cutOff([])
            }
            simulation.run(for: .seconds(10))
        }
    }

    /// The upstream is down, so that the journal outlasts the outage.
    private func simulation(nodes: Int) -> Simulation {
        var configuration = Plan.configuration(upstreams: 1, seed: 21)
        configuration.replicas = nodes
        configuration.lease = .seconds(2)
        configuration.retry = [.seconds(2)]
        var plan = Plan(seed: 21, duration: .zero, messages: 0, configuration: configuration)
        plan.nodes = nodes
        let simulation = Simulation(plan)
        simulation.start()
        simulation.run(for: .seconds(5))
        simulation.setFaults("up1", [.refuseConnect: 1])
        return simulation
    }

    private func expectRepeats(_ count: Int, of id: MessageID, at nodes: Int, in simulation: Simulation) {
        for node in 0..<nodes { simulation.sendAgain(id, at: node) }
        simulation.run(for: .seconds(5))
        #expect(simulation.totals.refused == 0)
        #expect(simulation.totals.recognisedResubmissions == count)
        #expect(simulation.violation == nil)
    }

    @Test("a request that was answered long before an outage may be sent again", arguments: Outage.allCases)
    func answered(outage: Outage) throws {
        let simulation = simulation(nodes: outage.nodes)
        let id = try #require(simulation.send(to: ["r@example.net"], isRequest: true))
        simulation.run(for: .seconds(25))
        outage.happen(in: simulation)
        expectRepeats(0, of: id, at: outage.nodes, in: simulation)
    }

    @Test(
        "a request that was answered just before an outage is recognised",
        arguments: [Outage.onlyNode, .allNodes, .ownerAndDisk, .ownerCutOff])
    func justAnswered(outage: Outage) throws {
        let simulation = simulation(nodes: outage.nodes)
        let id = try #require(simulation.send(to: ["r@example.net"], isRequest: true))
        simulation.run(for: .seconds(4))
        outage.happen(in: simulation)
        expectRepeats(outage.nodes, of: id, at: outage.nodes, in: simulation)
    }

    private func restartCleanly(_ node: Int, in simulation: Simulation) {
        simulation.drain(node)
        simulation.run(for: .seconds(8))
    }

    @Test(
        "a message that was answered just before a clean restart may be sent again", arguments: [1, 3], [true, false])
    func cleanRestart(nodes: Int, isRequest: Bool) throws {
        let simulation = simulation(nodes: nodes)
        let id = try #require(simulation.send(to: ["r@example.net"], isRequest: isRequest))
        simulation.run(for: .milliseconds(500))
        for node in 0..<nodes { restartCleanly(node, in: simulation) }
        expectRepeats(0, of: id, at: nodes, in: simulation)
    }

    @Test("the restart of a replica casts no doubt on what a running node has just answered", arguments: [true, false])
    func replicaRestart(isClean: Bool) throws {
        let simulation = simulation(nodes: 3)
        let id = try #require(simulation.send(to: ["r@example.net"], isRequest: true))
        simulation.run(for: .milliseconds(500))
        if isClean { restartCleanly(1, in: simulation) } else { Outage.replica.happen(in: simulation) }
        expectRepeats(0, of: id, at: 3, in: simulation)
    }

    @Test("a request whose client left before the response is recognised after a clean restart", arguments: [1, 3])
    func clientLeft(nodes: Int) throws {
        let simulation = simulation(nodes: nodes)
        let id = try #require(simulation.send(to: ["r@example.net"], mayStream: false, isRequest: true))
        simulation.disconnectClient(id, at: 0)
        simulation.send(to: ["other@example.net"], isRequest: true)
        simulation.run(for: .milliseconds(500))
        restartCleanly(0, in: simulation)
        expectRepeats(nodes, of: id, at: nodes, in: simulation)
    }

    @Test("a request that was stored but not answered is recognised after a long outage", arguments: [0, 1, 2])
    func unanswered(storedBy holder: Int) throws {
        let simulation = simulation(nodes: 3)
        for node in 0..<3 where node != holder { simulation.stallDisk(node, for: .seconds(1)) }
        let id = try #require(simulation.send(to: ["r@example.net"], mayStream: false, isRequest: true))
        simulation.run(for: .milliseconds(300))
        #expect(simulation.totals.accepted == 0)
        for node in 0..<3 { simulation.kill(node) }
        simulation.run(for: .seconds(60))
        for node in 0..<3 { simulation.start(node) }
        simulation.run(for: .seconds(10))
        simulation.setFaults("up1", [:])
        try #require(simulation.owner(of: id) != nil)
        for node in 0..<3 { simulation.sendAgain(id, at: node) }
        simulation.run(for: .seconds(5))
        #expect(simulation.totals.recognisedResubmissions == 3)
        #expect(simulation.violation == nil)
    }

    @Test("SMTP mail with its own Message-ID is recognised whenever the node may have failed")
    func smtp() throws {
        let simulation = simulation(nodes: 1)
        let id = try #require(simulation.send(to: ["r@example.net"]))
        simulation.run(for: .seconds(25))
        Outage.onlyNode.happen(in: simulation)
        expectRepeats(1, of: id, at: 1, in: simulation)
    }
}
