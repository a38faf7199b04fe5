import ClusterStatus
import Node
import Primitives
import TestSupport
import Testing

@testable import Simulator

@Suite("a damaged copy beside a node that is gone", .timeLimited, .fullOnly)
struct ForgottenNodeTests {
    private let simulation = Simulation.makeThreeNodeCluster()

    private func queueMessage() throws -> MessageID {
        simulation.setFaults("up1", [.refuseConnect: 1])
        let id = try #require(simulation.send(to: ["r@example.net"]))
        simulation.run(for: .seconds(3))
        return id
    }

    private func restartWithEmptiedFiles(_ node: Int) {
        simulation.kill(node)
        let disk = simulation.machines[node].disk
        for journal in disk.files.keys.sorted() { disk.shorten(journal, to: 0) }
        simulation.start(node)
    }

    private func objectionToForgettingC() throws -> String? {
        NodeRemovalGuard(try #require(simulation.clusterStatus())).objection(toForgetting: "c", acceptsLoss: false)
    }

    private func loseAndForgetC() throws {
        simulation.kill(2)
        simulation.run(for: .seconds(5))
        try #require(try objectionToForgettingC() == nil)
        simulation.forget("c", at: 0)
        simulation.run(for: .seconds(3))
    }

    @Test("mail does not wait for a forgotten node")
    func forgotten() throws {
        let id = try queueMessage()
        try loseAndForgetC()
        simulation.kill(1)
        restartWithEmptiedFiles(0)
        simulation.start(1)
        simulation.setFaults("up1", [:])
        simulation.run(for: .seconds(15))
        #expect(simulation.deliveryCount(of: id) == 1 && simulation.violation == nil)
    }

    @Test("a node that may have the only copy of a message is awaited, and cannot be forgotten")
    func onlyCopy() throws {
        simulation.kill(1)
        let id = try queueMessage()
        simulation.kill(2)
        restartWithEmptiedFiles(0)
        simulation.start(1)
        simulation.setFaults("up1", [:])
        simulation.run(for: .seconds(15))
        #expect(try objectionToForgettingC()?.contains("no majority of whole copies without c") == true)
        simulation.start(2)
        simulation.run(for: .seconds(15))
        #expect(simulation.deliveryCount(of: id) == 1 && simulation.violation == nil)
    }

    @Test("a reverted node does not revive a retired journal with the one other node that is left")
    func revertedPastRetirement() throws {
        let id = try queueMessage()
        let snapshot = simulation.machines[0].disk.snapshot()
        simulation.deliverAndRetireJournals()
        try loseAndForgetC()
        simulation.revert(simulation.machines[0], to: snapshot)
        simulation.start(0)
        simulation.run(for: .seconds(20))
        #expect(simulation.deliveryCount(of: id) == 1 && simulation.violation == nil)
        #expect(simulation.clusterStatus()?.queue.messages == 0)
    }
}
