import ClusterStatus
import Node
import Primitives
import TestSupport
import Testing

@testable import Simulator

@Suite("what status says about a cluster", .timeLimited)
struct StatusTests {
    private func cluster() -> Simulation {
        var configuration = Plan.configuration(upstreams: 1, seed: 1)
        (configuration.replicas, configuration.lease) = (3, .seconds(4))
        return Simulation(scenario: configuration, nodes: 3)
    }

    @Test("a node is told to start its peers only if they are known to have stopped", arguments: [true, false])
    func advice(isCutOff: Bool) throws {
        let simulation = cluster()
        if isCutOff { simulation.cutOff([0]) } else { for node in 1...2 { simulation.kill(node) } }
        simulation.run(for: .seconds(10))
        let problems = try #require(simulation.clusterStatus()).problems.filter(\.isDegraded)
        #expect(problems.map(\.name) == ["no-majority"])
        #expect(problems.first?.remedy.contains("systemctl start") == !isCutOff)
    }

    @Test("no node may fail if only one is in service", arguments: [["b"], ["b", "c"]])
    func drained(names: [String]) {
        let simulation = cluster()
        for name in names { simulation.write(record: "drain/\(name)", Array("me".utf8), at: simulation.machines[0]) }
        simulation.run(for: .seconds(15))
        #expect(simulation.clusterStatus()?.copies.mayFail == 2 - names.count)
    }

    @Test("a step of the wall clock does not hide that nothing has left", .fullOnly, arguments: [797, 1237])
    func clockStep(seed: UInt64) { #expect(StatusCheckRun.run(seed: seed, RefusalTests.refusals).violation == nil) }

    @Test("a bounce is resent although the delivery is also known as a late outcome", .fullOnly)
    func resentAfterLateOutcome() { #expect(StatusCheckRun.run(seed: 1135, RefusalTests.refusals).violation == nil) }

    @Test("one domain's hanging MX host is no illness after a failover either", .fullOnly)
    func failoverToHangingDomain() { #expect(StatusCheckRun.run(seed: 1307, RefusalTests.refusals).violation == nil) }

    @Test("nodes whose logins were refused recover within a minute of their peers", .fullOnly)
    func refusedLogins() { #expect(StatusCheckRun.run(seed: 847, RefusalTests.refusals).violation == nil) }

    @Test("a busy mailbox counts the same before and after a restart", .fullOnly)
    func busyMailbox() { #expect(StatusCheckRun.run(seed: 135, RefusalTests.refusals).violation == nil) }
}
