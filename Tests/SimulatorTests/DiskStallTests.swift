import Node
import Primitives
import Simulator
import TestSupport
import Testing

@Suite("slow and stalled disks", .timeLimited, .fullOnly)
struct DiskStallTests {
    private func simulation(nodes: Int, _ change: (inout NodeConfiguration) -> Void = { _ in }) -> Simulation {
        var configuration = Plan.configuration(upstreams: 1, seed: 5)
        configuration.replicas = min(nodes, 3)
        configuration.lease = .seconds(2)
        configuration.retry = [.seconds(5)]
        change(&configuration)
        return Simulation(scenario: configuration, nodes: nodes)
    }

    private func problems(_ simulation: Simulation, _ node: Int) -> [String] {
        simulation.status(of: node)?.problems.map(\.name) ?? []
    }

    private func owned(_ simulation: Simulation, by node: Int) -> [NodeStatus.JournalStatus] {
        simulation.status(of: node)?.journals.filter { $0.role == .owner } ?? []
    }

    /// Offers each of these nodes two messages a second, and returns those that were admitted.
    @discardableResult
    private func traffic(_ simulation: Simulation, at nodes: [Int], seconds: Int) -> [MessageID] {
        (0..<2 * seconds).flatMap { _ in
            defer { simulation.run(for: .milliseconds(500)) }
            return nodes.compactMap { simulation.send(to: ["r@example.net"], at: $0) }
        }
    }

    private func settle(_ simulation: Simulation) {
        simulation.healAndRunToCompletion()
        #expect(simulation.violation == nil)
    }

    @Test("a node with a stalled disk gives up its journals, and rejoins by itself", arguments: [3, 5])
    func failover(nodes: Int) {
        let simulation = simulation(nodes: nodes)
        simulation.stallDisk(0, for: .seconds(40))
        let sent = traffic(simulation, at: [0, 1, 2], seconds: 12)
        #expect(simulation.status(of: 0)?.isReady == false && simulation.status(of: 0)?.state == .stalled)
        #expect(problems(simulation, 0) == ["disk-stalled"] && owned(simulation, by: 0).isEmpty)
        simulation.run(for: .seconds(3))
        #expect(sent.allSatisfy { simulation.deliveryCount(of: $0) == 1 })

        let backlog = simulation.diskBacklog(0)
        #expect(traffic(simulation, at: [1, 2], seconds: 20).count == 80)
        #expect(simulation.diskBacklog(0) <= backlog + 2, "replication queues nothing more for the disk")

        traffic(simulation, at: [1, 2], seconds: 10)
        #expect(simulation.status(of: 0)?.isReady == true && problems(simulation, 0).isEmpty)
        settle(simulation)
    }

    @Test("a node stays withdrawn when the journals that waited for its disk are retired")
    func retiredMeanwhile() {
        let simulation = simulation(nodes: 3) { $0.journalLimit = .kibibytes(4) }
        simulation.stallDisk(0, for: .seconds(45))
        traffic(simulation, at: [1, 2], seconds: 12)
        for _ in 0..<30 {
            traffic(simulation, at: [1, 2], seconds: 1)
            #expect(simulation.status(of: 0)?.state == .stalled)
        }
        #expect(simulation.totals.retiredCopies > 0)
        settle(simulation)
    }

    @Test("a journal with a transaction that never ends moves when its lease expires")
    func busyJournal() throws {
        let simulation = simulation(nodes: 3)
        simulation.stallDisk(0, for: .seconds(40))
        simulation.delayFinalDotReplies(by: .seconds(30))
        let id = try #require(simulation.send(to: ["r@example.net"], at: 0))
        simulation.run(for: .seconds(15))
        #expect([1, 2].contains(simulation.owner(of: id)))
        simulation.delayFinalDotReplies(by: .zero)
        settle(simulation)
    }

    @Test("no node withdraws when all disks stall", arguments: [1, 3])
    func allStalled(nodes: Int) {
        let simulation = simulation(nodes: nodes)
        let all = Array(0..<nodes)
        for node in all { simulation.stallDisk(node, for: .seconds(20)) }
        let sent = traffic(simulation, at: all, seconds: 15)
        for node in all {
            #expect(problems(simulation, node) == ["disk-stalled"] && simulation.status(of: node)?.isReady == false)
            #expect(owned(simulation, by: node).count == 1)
        }
        simulation.run(for: .seconds(8))
        #expect(all.allSatisfy { simulation.status(of: $0)?.isReady == true })
        // Messages that were still arriving when the stall was noticed got a 451.
        #expect(
            simulation.unfinishedMessageCount == 0
                && sent.count { simulation.deliveryCount(of: $0) == 1 } > sent.count / 2)
        settle(simulation)
    }

    @Test("slow disks are reported, and mail flows and new journals open", arguments: [1, 3])
    func allSlow(nodes: Int) {
        let simulation = simulation(nodes: nodes) { $0.journalLimit = .kibibytes(8) }
        let all = Array(0..<nodes)
        let first = simulation.totals.retiredCopies
        for node in all { simulation.delaySyncs(node, by: .seconds(2)) }
        #expect(traffic(simulation, at: all, seconds: 60).count == 120 * nodes)
        #expect(all.allSatisfy { problems(simulation, $0) == ["disk-slow"] })
        simulation.run(for: .seconds(60))
        #expect(simulation.unfinishedMessageCount == 0 && simulation.totals.retiredCopies > first)
        simulation.run(for: .seconds(40))
        #expect(all.allSatisfy { problems(simulation, $0).isEmpty })
        settle(simulation)
    }

    @Test("a dead node's journals are taken over although all disks are slow")
    func slowTakeover() {
        let simulation = simulation(nodes: 3)
        for node in 0..<3 { simulation.delaySyncs(node, by: .seconds(2)) }
        traffic(simulation, at: [0], seconds: 20)
        simulation.kill(0)
        #expect(simulation.unfinishedMessageCount > 0)
        simulation.run(for: .seconds(60))
        #expect(simulation.unfinishedMessageCount == 0)
        settle(simulation)
    }

    @Test("a disk that stalls on every write does not rejoin")
    func crawling() {
        let simulation = simulation(nodes: 3)
        simulation.delaySyncs(0, by: .seconds(15))
        traffic(simulation, at: [1], seconds: 12)
        for _ in 0..<60 {
            traffic(simulation, at: [1], seconds: 1)
            #expect(simulation.status(of: 0)?.state == .stalled)
        }
        settle(simulation)
    }

    @Test("a process that is paused during a write does not blame its disk")
    func paused() {
        let simulation = simulation(nodes: 3)
        simulation.stallDisk(0, for: .seconds(21))
        traffic(simulation, at: [0], seconds: 1)
        simulation.pause(0, for: .seconds(19))
        simulation.run(for: .milliseconds(19_500))
        #expect(problems(simulation, 0).isEmpty)
        settle(simulation)
    }

    @Test("copies on a disk that stays stalled are rebuilt on other nodes")
    func healing() {
        let simulation = simulation(nodes: 5) { $0.healAfter = .seconds(10) }
        func holdsCopies() -> Bool {
            (1..<5).flatMap { owned(simulation, by: $0) }.flatMap(\.copies)
                .contains { $0.replica.node == simulation.name(of: 0) }
        }
        #expect(holdsCopies())
        simulation.stallDisk(0, for: .seconds(50))
        traffic(simulation, at: Array(0..<5), seconds: 35)
        #expect(!holdsCopies())
        settle(simulation)
    }

    @Test("due mail that makes no progress for a minute is a problem")
    func noProgress() {
        let simulation = simulation(nodes: 1)
        simulation.delayFinalDotReplies(by: .seconds(90))
        simulation.send(to: ["r@example.net"])
        simulation.run(for: .seconds(50))
        #expect(problems(simulation, 0) == ["upstream-failing"])
        simulation.run(for: .seconds(20))
        #expect(simulation.clusterStatus()?.problems.first?.includes?.map(\.name) == ["delivery-late"])
        simulation.run(for: .seconds(30))
        #expect(problems(simulation, 0).isEmpty)
    }
}
