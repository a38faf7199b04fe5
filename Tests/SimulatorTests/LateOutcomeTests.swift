import Node
import Primitives
import TestSupport
import Testing

@testable import Simulator

@Suite("what an upstream answers after its owner lost the journal", .timeLimited, .fullOnly)
struct LateOutcomeTests {
    @Test("a node that missed an epoch, but heard its release, waits for that owner's outcome")
    func missedEpoch() {
        let simulation = Simulation(Plan(seed: 1866, nodes: 3))
        simulation.run()
        #expect(simulation.violation == nil)
    }

    /// Node a hands its journal over while the upstream has yet to answer a final dot. The operator holds and releases the message.
    private func releaseDuringWait() throws -> (Simulation, MessageID) {
        let simulation = Simulation.makeThreeNodeCluster()
        simulation.delayFinalDotReplies(by: .seconds(20))
        let id = try #require(simulation.send(to: ["r@example.net"]))
        simulation.run(for: .milliseconds(500))
        for event in [NodeEvent.drain, .drainTimedOut] { simulation.enqueueEvent(simulation.machines[0], event) }
        simulation.processInbox(simulation.machines[0])
        simulation.run(for: .seconds(2))
        simulation.issueCommand(.hold, id)
        simulation.run(for: .seconds(1))
        try #require(simulation.owner(of: id) != 0 && simulation.messageStatus(id)?.state == .held)
        simulation.issueCommand(.release, id)
        simulation.run(for: .seconds(1))
        return (simulation, id)
    }

    @Test("a hold and its release do not end the wait for the outcome")
    func releaseKeepsWait() throws {
        let (simulation, id) = try releaseDuringWait()
        simulation.run(for: .seconds(25))
        #expect(simulation.isFinished(id) && simulation.deliveryCount(of: id) == 1 && simulation.violation == nil)
    }

    @Test("released mail is retried as soon as the former owner dies")
    func releaseThenDeath() throws {
        let (simulation, id) = try releaseDuringWait()
        simulation.kill(0)
        simulation.run(for: .seconds(25))
        #expect(simulation.isFinished(id) && simulation.violation == nil)
    }

    /// Found by seed 115620 of three nodes: it stayed held, and a person who released it sent it again.
    @Test("an owner that lost its lease and won it back uses what it learns of its own dot of before")
    func ownOutcome() throws {
        var configuration = Plan.configuration(upstreams: 1, seed: 11)
        configuration.replicas = 3
        configuration.lease = .seconds(2)
        configuration.uncertain = .hold
        let simulation = Simulation(scenario: configuration, nodes: 3)
        simulation.delayFinalDotReplies(by: .seconds(20))
        let id = try #require(simulation.send(to: ["r@example.net"], at: 0))
        simulation.run(for: .seconds(1))
        #expect(simulation.owner(of: id) == 0)
        // Nobody renews its lease; both come back before the upstream answers.
        simulation.kill(1)
        simulation.kill(2)
        simulation.run(for: .seconds(4))
        #expect(simulation.owner(of: id) == nil)
        simulation.start(1)
        simulation.start(2)
        simulation.run(for: .seconds(8))
        try #require(simulation.owner(of: id) == 0)
        #expect(simulation.messageStatus(id)?.state == .held)
        simulation.run(for: .seconds(20))
        #expect(simulation.isFinished(id) && simulation.deliveryCount(of: id) == 1)
        simulation.healAndRunToCompletion()
        #expect(simulation.violation == nil)
    }
}
