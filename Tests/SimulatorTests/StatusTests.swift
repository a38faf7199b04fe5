import ClusterStatus
import Node
import Primitives
import SMTP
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

    @Test("a node that has just been cut off does not call its peers' overdue mail healthy")
    func justCutOff() throws {
        let simulation = cluster()
        simulation.upstreams[0].senderRefusal = Refusal(stage: .mail, reply: Reply(451, 4, 3, 0, "Not now"))
        simulation.upstreams[0].refusedSenders = [Array("app@small.example".utf8)]
        for number in 0..<5 { simulation.send(from: "app@small.example", to: ["r\(number)@example.org"], at: 1) }
        simulation.run(for: Simulation.maximumStatusLag)
        #expect(simulation.clusterStatus()?.outcome?.delivery == .stopped)
        simulation.cutOff([0])
        let status = try #require(simulation.clusterStatus())
        #expect(status.summary == "degraded: the state of most mail is unknown · no response from b and c")
    }

    @Test("a silent node's queue is not called healthy, unless other mail leaves", arguments: [true, false])
    func silentOwner(otherMailLeaves: Bool) throws {
        let simulation = cluster()
        simulation.upstreams[0].senderRefusal = Refusal(stage: .mail, reply: Reply(451, 4, 3, 0, "Not now"))
        simulation.upstreams[0].refusedSenders = [Array("app@small.example".utf8)]
        simulation.send(from: "app@small.example", to: ["r@example.org"], at: 1)
        simulation.run(for: Simulation.maximumStatusLag)
        if otherMailLeaves { simulation.send(to: ["other@example.org"], at: 0) }
        simulation.pause(1, for: .seconds(3))
        simulation.run(for: .seconds(1))
        let status = try #require(simulation.clusterStatus())
        let words =
            otherMailLeaves ? "healthy, 1 warning: accepting and delivering" : "degraded: accepting, delivery unknown"
        #expect(status.summary == "\(words) · no response from b")
        #expect(!status.problems.contains { $0.isDegraded })
    }

    @Test(
        "nodes that only pause cause no degraded problem, and one of them leaves the cluster healthy", arguments: 1...2)
    func briefPause(count: Int) throws {
        let simulation = cluster()
        for node in 1...count { simulation.pause(node, for: .seconds(1)) }
        simulation.run(for: .milliseconds(700))
        let status = try #require(simulation.clusterStatus())
        #expect(status.problems.contains { $0.kind == .noAnswer } && !status.problems.contains(where: \.isDegraded))
        #expect(status.verdict == (count == 1 ? .healthy : .degraded) && status.copies.mayFail == 0)
        simulation.run(for: .seconds(1))
        #expect(simulation.clusterStatus()?.summary.hasSuffix("1 node may fail") == true)
        simulation.checkHealthy("after a brief pause")
        #expect(simulation.violation == nil)
    }

    @Test("a backlog is late after its node's death, but not after a drain", arguments: [true, false])
    func inheritedBacklog(isDrained: Bool) throws {
        var configuration = Plan.configuration(upstreams: 1, seed: 1)
        (configuration.replicas, configuration.lease) = (3, .seconds(4))
        configuration.upstreams[0].maximumConnections = 3
        let simulation = Simulation(scenario: configuration, nodes: 3)
        simulation.delayFinalDotReplies(by: .seconds(2))
        for number in 0..<150 { simulation.send(to: ["r\(number)@example.org"], at: 1) }
        simulation.run(for: .seconds(40))
        #expect(simulation.clusterStatus()?.outcome?.delivery == .normal)
        if isDrained {
            simulation.write(record: "drain/b", [1], at: simulation.machines[1])
            for _ in 0..<10 {
                simulation.run(for: .seconds(1))
                let status = try #require(simulation.clusterStatus())
                #expect(status.outcome?.delivery == .normal, "\(status.flow)")
            }
        }
        simulation.kill(1)
        simulation.run(for: .seconds(15))
        let status = try #require(simulation.clusterStatus())
        #expect(status.queue.messages > 30 && status.outcome?.delivery == (isDrained ? .normal : .impaired))
    }

    @Test("rejections add up across the nodes, and a delivery at any node ends them")
    func streak() throws {
        let simulation = cluster()
        simulation.upstreams[0].senderRefusal = Refusal(stage: .mail, reply: Reply(554, 5, 3, 0, "Out of order"))
        simulation.upstreams[0].refusedSenders = [Array("app@small.example".utf8)]
        simulation.run(for: .minutes(1))
        for node in [0, 1, 1] {
            #expect(simulation.clusterStatus()?.outcome?.delivery == .normal)
            simulation.send(from: "app@small.example", to: ["r@example.org"], at: node)
            simulation.run(for: .minutes(2))
        }
        #expect(simulation.clusterStatus(at: 2)?.outcome?.delivery == .stopped)
        simulation.upstreams[0].senderRefusal = nil
        simulation.send(from: "app@small.example", to: ["r@example.org"], at: 2)
        simulation.run(for: .minutes(2))
        #expect(simulation.clusterStatus()?.outcome?.delivery == .normal)
        // That delivery is forgotten with its node.
        simulation.kill(2)
        simulation.run(for: .seconds(20))
        #expect(simulation.clusterStatus()?.outcome?.delivery == .normal)
    }

    @Test("overdue mail is not hidden by links that have just been cut", .fullOnly, arguments: [1641, 1785])
    func freshPartition(seed: UInt64) {
        #expect(StatusCheckRun.run(seed: seed, RefusalTests.refusals).violation == nil)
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
