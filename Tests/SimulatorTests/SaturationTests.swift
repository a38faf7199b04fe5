import Node
import Primitives
import Routing
import TestSupport
import Testing

@testable import Simulator

@Suite("the cause of a growing queue", .timeLimited, .fullOnly)
struct SaturationTests {
    /// Each message takes a second at an upstream.
    private func simulation(nodes: Int, _ change: (inout [Upstream]) -> Void) -> Simulation {
        var configuration = Plan.configuration(upstreams: 1, seed: 5)
        configuration.replicas = nodes
        configuration.lease = .seconds(2)
        change(&configuration.upstreams)
        let simulation = Simulation(scenario: configuration, nodes: nodes)
        simulation.delayFinalDotReplies(by: .seconds(1))
        return simulation
    }

    /// Sends ten messages a second for 40 seconds, and returns the first node's `upstream-saturated`.
    private func saturation(in simulation: Simulation, nodes: Int) -> Problem? {
        for number in 0..<400 {
            simulation.send(to: ["r\(number)@example.net"], at: number % nodes)
            simulation.run(for: .milliseconds(100))
        }
        return simulation.status()?.problems.first { $0.kind == .upstreamSaturated }
    }

    @Test("a rate limit is a warning, and connections are not blamed", arguments: [1, 3])
    func rate(nodes: Int) throws {
        let simulation = simulation(nodes: nodes) { $0[0].rates = [Rate(6, .messages, per: .seconds(1))] }
        let problem = try #require(saturation(in: simulation, nodes: nodes))
        #expect(problem.severity == .warning && problem.summary.contains("sending limits"))
    }

    @Test("the advice names a rate that more connections would reach", arguments: [1, 3], [6.0, 50])
    func connectionsAndRate(nodes: Int, rate: Double) throws {
        let simulation = simulation(nodes: nodes) {
            $0[0].maximumConnections = 3
            $0[0].rates = [Rate(rate, .messages, per: .seconds(1))]
        }
        let problem = try #require(saturation(in: simulation, nodes: nodes))
        #expect(problem.severity == .degraded && problem.remedy.hasPrefix("raise maximumConnections of up1"))
        #expect(problem.remedy.contains("messages/s") == (rate < 10))
    }

    @Test("the advice does not hurry a warm-up")
    func warmUp() throws {
        let simulation = simulation(nodes: 1) {
            $0[0].maximumConnections = 3
            $0[0].warmup = WarmUp(
                from: Rate(200, .messages, per: .days(1)), to: Rate(9000, .messages, per: .days(1)), over: .days(30))
        }
        let problem = try #require(saturation(in: simulation, nodes: 1))
        #expect(problem.remedy.hasPrefix("raise maximumConnections of up1") && !problem.remedy.contains("warm-up"))
    }

    @Test("the provider's own connection limit is named", arguments: [1, 3])
    func providerLimit(nodes: Int) throws {
        let simulation = simulation(nodes: nodes) { _ in }
        simulation.upstreams[0].concurrencyLimit = 6
        let problem = try #require(saturation(in: simulation, nodes: nodes))
        #expect(problem.severity == .degraded && problem.summary.contains("refuses more connections"))
    }

    @Test("a queue that does not grow is no problem", arguments: [1, 3])
    func enough(nodes: Int) {
        let simulation = simulation(nodes: nodes) { $0[0].rates = [Rate(15, .messages, per: .seconds(1))] }
        #expect(saturation(in: simulation, nodes: nodes) == nil)
    }
}
