import Node
import Primitives
import Simulator
import TestSupport
import Testing

@Suite("an upstream that refuses the logins of several nodes", .timeLimited)
struct RefusedLoginTests {
    @Test("nodes that were refused during an outage are back within a minute of a peer's recovery")
    func afterOutage() throws {
        let nodes = 0..<3
        let simulation = FailoverTests.simulation()
        func isRefused(_ node: Int) -> Bool {
            simulation.status(of: node)?.problems.contains { $0.name == "upstream-login-failed" } == true
        }
        for node in nodes {
            simulation.setBarrier(.refused, from: node, to: "up1")
            simulation.send(to: ["r\(node)@example.net"], at: node)
        }
        simulation.run(for: .seconds(5))
        // Both use up their turns within seconds, so their next ones are minutes away.
        for node in [1, 2] { simulation.setBarrier(.badCredentials, from: node, to: "up1") }
        simulation.run(for: .seconds(10))
        try #require(nodes.filter(isRefused) == [1, 2])

        for node in nodes { simulation.setBarrier(nil, from: node, to: "up1") }
        simulation.run(for: .minutes(1))
        #expect(nodes.filter(isRefused) == [])
        #expect(simulation.unfinishedMessageCount == 0 && simulation.violation == nil)
    }

    @Test("a refused login is only a warning while a peer can log in", arguments: [1, 3])
    func severity(refusedNodes: Int) throws {
        let simulation = FailoverTests.simulation()
        for node in 0..<refusedNodes { simulation.setBarrier(.badCredentials, from: node, to: "up1") }
        simulation.send(to: ["r@example.net"])
        simulation.run(for: .seconds(80))
        let problem = try #require(simulation.status()?.problems.first { $0.name == "upstream-login-failed" })
        #expect(problem.severity == (refusedNodes == 1 ? .warning : .degraded))
        #expect(simulation.unfinishedMessageCount == (refusedNodes == 1 ? 0 : 1))
    }
}
