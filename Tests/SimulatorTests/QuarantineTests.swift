import Node
import Primitives
import Simulator
import TestSupport
import Testing

@Suite("quarantine of messages that crash nodes", .timeLimited, .fullOnly)
struct QuarantineTests {
    private func simulation(nodes: Int, seed: UInt64) -> Simulation {
        var configuration = Plan.configuration(upstreams: 1, seed: seed)
        configuration.replicas = min(nodes, 3)
        configuration.lease = .seconds(2)
        configuration.retry = [.seconds(5)]
        return Simulation(scenario: configuration, nodes: nodes)
    }

    private func traffic(_ simulation: Simulation, seconds: Int) -> [MessageID] {
        (0..<seconds).flatMap { _ in
            defer { simulation.run(for: .seconds(1)) }
            return (0..<simulation.nodeCount).compactMap { simulation.send(to: ["r@example.net"], at: $0) }
        }
    }

    private func isQuarantinedEverywhere(_ simulation: Simulation) -> Bool {
        (0..<simulation.nodeCount).allSatisfy {
            simulation.status(of: $0)?.problems.count { $0.kind == .quarantined } == 1
        }
    }

    @Test("a message crashes each node at most once, and is held until its release", arguments: [1, 3, 5], 1...8)
    func heldUntilReleased(nodes: Int, seed: Int) throws {
        let simulation = simulation(nodes: nodes, seed: UInt64(seed))
        let poison = try #require(simulation.send(to: ["p@example.net", "q@example.net"]))
        simulation.poison(poison)
        _ = traffic(simulation, seconds: 8)
        let later = traffic(simulation, seconds: 2)
        #expect(later.count == 2 * nodes && later.allSatisfy { simulation.deliveryCount(of: $0) == 1 })
        #expect(isQuarantinedEverywhere(simulation) && simulation.messageStatus(poison)?.state == .held)

        for node in 0..<nodes { simulation.crash(.powerLoss, at: node) }
        simulation.run(for: .minutes(3))
        for verb in [Command.Verb.release, .retry, .bounce] { simulation.issueCommand(verb, poison) }
        simulation.run(for: .seconds(5))
        #expect(isQuarantinedEverywhere(simulation) && simulation.messageStatus(poison)?.state == .held)
        #expect((0..<nodes).map(simulation.crashCount).max() == 1)

        simulation.clearPoisonAndQuarantine(at: nodes - 1)
        simulation.run(for: .seconds(1))
        simulation.issueCommand(.release, poison)
        simulation.healAndRunToCompletion()
        #expect(simulation.violation == nil && simulation.deliveryCount(of: poison) == 2)
    }

    @Test("a crash is not forgotten if the power fails before its record is stored", arguments: 1...8)
    func powerLossAfterRestart(seed: Int) throws {
        let simulation = simulation(nodes: 3, seed: UInt64(seed))
        let poison = try #require(simulation.send(to: ["p@example.net"]))
        simulation.poison(poison)
        for step in 0..<60 {
            simulation.run(for: .milliseconds(50))
            guard simulation.crashCount(of: step % 3) > 0 else { continue }
            simulation.start(step % 3)
            simulation.crash(.powerLoss, at: step % 3)
        }
        simulation.run(for: .seconds(30))
        #expect(isQuarantinedEverywhere(simulation) && (0..<3).map(simulation.crashCount).max() == 1)
        #expect(simulation.violation == nil)
    }

    @Test("a wrong clock does not end the quarantine of a message")
    func wrongClock() throws {
        let simulation = simulation(nodes: 3, seed: 1)
        let poison = try #require(simulation.send(to: ["p@example.net"]))
        simulation.poison(poison)
        simulation.run(for: .seconds(10))
        for node in 0..<3 { simulation.stepWallClock(by: .days(400), at: node) }
        simulation.run(for: .seconds(10))
        #expect(isQuarantinedEverywhere(simulation) && simulation.messageStatus(poison)?.state == .held)
    }
}
