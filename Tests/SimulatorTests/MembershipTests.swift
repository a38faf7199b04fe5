import Cluster
import ClusterStatus
import Node
import Primitives
import TestSupport
import Testing

@testable import Simulator

@Suite("members and possible duplicates", .timeLimited)
struct MembershipTests {
    private func cluster(nodes: Int, holds: Bool = false) -> Simulation {
        Simulation.makeThreeNodeCluster { plan in
            plan.nodes = nodes
            if holds { plan.configuration.uncertain = .hold }
        }
    }

    private func isMarked(_ id: MessageID, in simulation: Simulation) -> Bool {
        simulation.oracle.messages[id]?.recipients.contains(where: \.isMarkedUncertain) == true
    }

    @Test("a retry after a lost reply is listed at any node", arguments: 0..<scaled(2, full: 5))
    func lostReply(node: Int) {
        let simulation = Simulation.lostReplyScenario(retryAt: node)
        #expect(simulation.violation == nil && simulation.duplicatedResubmissionCount == 1)
    }

    @Test("waiting mail is neither listed nor held after takeovers")
    func ordinaryTakeover() throws {
        let simulation = cluster(nodes: 3, holds: true)
        simulation.setFaults("up1", [.refuseConnect: 1])
        let id = try #require(simulation.send(to: ["r@example.net"]))
        for _ in 0..<2 {
            simulation.run(for: .seconds(3))
            let owner = try #require(simulation.owner(of: id))
            simulation.kill(owner)
            simulation.run(for: .seconds(1))
            simulation.start(owner)
        }
        #expect(simulation.messageStatus(id)?.isUncertain == false && !isMarked(id, in: simulation))
        #expect(simulation.clusterStatus(at: simulation.owner(of: id) ?? 0)?.queue.held == 0)
    }

    @Test("a refused message that is sent again elsewhere is listed, or held", arguments: [false, true])
    func refusedAndRetried(holds: Bool) throws {
        let simulation = cluster(nodes: 5, holds: holds)
        let journal = try #require(simulation.status(of: 0)?.journals.first { $0.role == .owner })
        let holders = journal.copies.map(\.replica)
        let frozen = simulation.machines.dropFirst().filter { holders.contains($0.replica) }
        let other = try #require(simulation.machines.first { !holders.contains($0.replica) })
        for machine in frozen { simulation.pause(machine.index, for: .seconds(6)) }
        let id = try #require(simulation.send(to: ["r@example.net"], mayStream: false))
        simulation.run(for: .seconds(4))
        simulation.sendAgain(id, at: other.index)
        simulation.run(for: .seconds(8))
        #expect(isMarked(id, in: simulation) && simulation.violation == nil)
        #expect(simulation.totals.deliveries == (holds ? 1 : 2))
    }

    @Test("a node that reaches the majority only through one peer keeps accepting")
    func partialPartition() throws {
        let simulation = cluster(nodes: 5)
        let journal = try #require(simulation.status(of: 0)?.journals.first { $0.role == .owner })
        for other in 1..<5 where simulation.machines[other].replica != journal.copies.last?.replica {
            (simulation.network.isCut[0][other], simulation.network.isCut[other][0]) = (true, true)
        }
        simulation.run(for: .seconds(5))
        let id = try #require(simulation.send(to: ["r@example.net"]))
        simulation.run(for: .seconds(1))
        #expect(simulation.deliveryCount(of: id) == 1)
    }

    @Test("a node that joins a minority accepts nothing, whatever it hears of the absent nodes")
    func joiningMinority() {
        var configuration = Plan.configuration(upstreams: 1, seed: 1)
        (configuration.replicas, configuration.lease) = (3, .seconds(2))
        var plan = Plan(seed: 1, duration: .zero, messages: 0, configuration: configuration)
        plan.nodes = 6
        let simulation = Simulation(plan)
        for node in 0..<5 { simulation.start(node) }
        simulation.run(for: .seconds(2))
        for node in 2..<5 { simulation.kill(node) }
        simulation.start(5)
        for _ in 0..<40 {
            simulation.run(for: .milliseconds(100))
            #expect(simulation.send(to: ["r@example.net"], at: 5) == nil)
        }
        simulation.start(2)
        simulation.run(for: .seconds(3))
        #expect(simulation.send(to: ["r@example.net"], at: 5) != nil)
    }

    @Test("status names the remedy for mail whose copies are all on drained nodes")
    func drainedHolders() throws {
        let simulation = cluster(nodes: 5)
        simulation.setFaults("up1", [.refuseConnect: 1])
        let id = try #require(simulation.send(to: ["r@example.net"]))
        let journal = try #require(simulation.status(of: 0)?.journals.first { $0.role == .owner })
        for (copy, mayFail) in zip(journal.copies, [1, 0, 0]) {
            simulation.write(record: "drain/\(copy.replica.node)", [1], at: simulation.machines[0])
            simulation.run(for: .seconds(6))
            #expect(simulation.clusterStatus()?.copies.mayFail == mayFail)
        }
        let advice = try #require(
            simulation.clusterStatus()?.allProblems.first { $0.kind == .journalOwnerless }?.remedy)
        simulation.write(record: "drain/\(advice.suffix(1))", nil, at: simulation.machines[0])
        simulation.run(for: .seconds(2))
        #expect(advice.contains("baton resume") && simulation.owner(of: id) != nil)
    }

    @Test("mail whose client got no reply from a dying node is listed", .fullOnly)
    func deathBeforeReply() {
        for delay in Simulation.delaysWithinAccept {
            #expect(Simulation.deathBeforeReplyScenario(after: delay).violation == nil)
        }
    }

    @Test(
        "each safeguard is missed", .fullOnly,
        arguments: [
            "minority-accepts", "minority-forgets", "forgotten-awaited", "zones-unbalanced", "unanswered-unlisted",
            "twin-unlisted",
        ])
    func mutants(_ name: String) { #expect(Simulation.scenario(without: name)?.violation != nil) }
}
