import ClusterStatus
import Node
import Primitives
import Simulator
import TestSupport
import Testing

@Suite("lost copies are made again", .timeLimited)
struct HealingTests {
    private func simulation(nodes: Int, _ change: (inout NodeConfiguration) -> Void = { _ in }) -> Simulation {
        var configuration = Plan.configuration(upstreams: 1, seed: 3)
        configuration.replicas = 3
        configuration.lease = .seconds(2)
        configuration.retry = [.seconds(10)]
        change(&configuration)
        return Simulation(scenario: configuration, nodes: nodes)
    }

    /// Whether every journal with mail in it has three live copies, as its owner sees it, at the latest after this time.
    private func heals(_ simulation: Simulation, within time: Duration) -> Bool {
        let end = simulation.clock + time
        while !isWhole(simulation) {
            guard simulation.clock < end else { return false }
            simulation.run(for: .milliseconds(250))
        }
        return true
    }

    private func isWhole(_ simulation: Simulation) -> Bool {
        let journals = (0..<simulation.nodeCount).compactMap { simulation.status(of: $0) }.flatMap(\.journals)
            .filter { $0.role == .owner && $0.unfinished > 0 }
        return !journals.isEmpty && journals.allSatisfy { $0.copies.count == 3 && $0.copies.allSatisfy(\.isAlive) }
    }

    @Test("three machines renewed one after the other, each with an empty disk, lose nothing", .fullOnly)
    func renewed() {
        let simulation = simulation(nodes: 3)
        simulation.setFaults("up1", [.refuseConnect: 1])
        for number in 0..<60 { simulation.send(to: ["r\(number)@example.net"], at: number % 3) }
        simulation.run(for: .seconds(2))
        for node in 0..<3 {
            simulation.wipe(node)
            simulation.run(for: .seconds(5))
            #expect(heals(simulation, within: .seconds(20)), "after node \(node)")
        }
        #expect(simulation.unfinishedMessageCount == 60)
        simulation.setFaults("up1", [:])
        simulation.healAndRunToCompletion()
        #expect(simulation.violation == nil)
        #expect(
            simulation.unfinishedMessageCount == 0 && simulation.totals.bounces == 0
                && simulation.totals.deliveries == 60)
    }

    @Test(
        "many small journals are copied together, also when their owner dies meanwhile", .fullOnly,
        arguments: [false, true])
    func manyJournals(ownerDies: Bool) throws {
        let simulation = simulation(nodes: 3) { $0.journalLimit = ByteCount(bytes: 400) }
        simulation.setFaults("up1", [.refuseConnect: 1])
        for number in 0..<200 {
            simulation.send(to: ["r\(number)@example.net"], at: 0)
            simulation.run(for: .milliseconds(50))
        }
        #expect(try #require(simulation.status(of: 0)).journals.count > 150)
        simulation.wipe(2)
        simulation.run(for: .seconds(5))
        if ownerDies {
            simulation.kill(0)
            simulation.start(0)
            simulation.run(for: .seconds(5))
        }
        // One at a time takes over a minute.
        #expect(heals(simulation, within: .seconds(20)))
        simulation.setFaults("up1", [:])
        simulation.healAndRunToCompletion()
        #expect(simulation.violation == nil)
        #expect(
            simulation.unfinishedMessageCount == 0 && simulation.totals.bounces == 0
                && simulation.totals.deliveries == 200)
    }

    @Test(
        "with two of three disks lost for good, the third goes on once a person says so, and is healed by new ones",
        .fullOnly)
    func lostMajority() throws {
        let simulation = simulation(nodes: 3)
        simulation.setFaults("up1", [.refuseConnect: 1])
        for number in 0..<60 { simulation.send(to: ["r\(number)@example.net"], at: number % 3) }
        simulation.run(for: .seconds(2))
        simulation.wipe(1)
        simulation.wipe(2)
        simulation.run(for: .seconds(30))
        let stuck = try #require(simulation.status(of: 0)).journals.filter { $0.unfinished > 0 }
        #expect(stuck.reduce(0) { $0 + $1.unfinished } == 60 && stuck.allSatisfy { $0.role != .owner })
        let lost = Set(stuck.flatMap(\.copies).filter { !$0.isAlive }.map(\.replica))
        #expect(lost.count == 2)
        simulation.declareDisksLost(lost.sorted(), at: 0)
        #expect(heals(simulation, within: .seconds(30)))
        simulation.setFaults("up1", [:])
        simulation.healAndRunToCompletion()
        #expect(simulation.violation == nil)
        #expect(
            simulation.unfinishedMessageCount == 0 && simulation.totals.bounces == 0
                && simulation.totals.deliveries == 60)
    }

    @Test("with two copies, a node that comes back with an empty disk loses nothing")
    func lostHalf() {
        let simulation = simulation(nodes: 2) { $0.replicas = 2 }
        simulation.setFaults("up1", [.refuseConnect: 1])
        for number in 0..<20 { simulation.send(to: ["r\(number)@example.net"], at: number % 2) }
        simulation.run(for: .seconds(2))
        for node in 0..<2 {
            simulation.wipe(node)
            simulation.run(for: .seconds(30))
        }
        #expect(simulation.unfinishedMessageCount == 20)
        simulation.setFaults("up1", [:])
        simulation.healAndRunToCompletion()
        #expect(simulation.violation == nil)
        #expect(
            simulation.unfinishedMessageCount == 0 && simulation.totals.bounces == 0
                && simulation.totals.deliveries == 20)
    }

    @Test("a replaced disk and a removed member cannot win a journal that half of its set took over", .fullOnly)
    func halfLostDuringRemoval() throws {
        let simulation = try #require(Simulation.diskLossDuringRemovalScenario())
        #expect(isWhole(simulation) && simulation.unfinishedMessageCount == 1)
        simulation.setFaults("up1", [:])
        simulation.healAndRunToCompletion()
        #expect(simulation.violation == nil && simulation.totals.deliveries == 1)
        #expect(Simulation.scenario(without: "half-without-removed")?.violation != nil)
    }

    @Test("a replaced node becomes a member only once it has its copy", .fullOnly)
    func interruptedCopy() throws {
        let simulation = try #require(Simulation.interruptedCopyScenario())
        #expect(simulation.violation == nil && isWhole(simulation))
        #expect(Simulation.scenario(without: "joining-votes")?.violation?.contains("without a copy") == true)
    }

    @Test("a spare takes the place of a node that stays silent, and not before its time", .fullOnly)
    func spare() {
        let simulation = simulation(nodes: 4) { $0.healAfter = .seconds(30) }
        simulation.setFaults("up1", [.refuseConnect: 1])
        for number in 0..<20 { simulation.send(to: ["r\(number)@example.net"], at: 0) }
        simulation.run(for: .seconds(1))
        let lost = (1..<4).first { simulation.status(of: $0)?.journals.contains { $0.unfinished > 0 } == true }
        simulation.kill(lost ?? 1)
        simulation.run(for: .seconds(20))
        #expect(!isWhole(simulation))
        #expect(heals(simulation, within: .seconds(30)))
        simulation.start(lost ?? 1)
        simulation.run(for: .seconds(10))
        // What it had was replaced: it gives the room back, and buries nothing.
        let journals = simulation.status(of: lost ?? 1)?.journals ?? []
        let copies = journals.filter { $0.bytes.bytes > 0 && $0.role != .owner }
        #expect(copies.allSatisfy { $0.copies.contains { $0.replica.node == simulation.name(of: lost ?? 1) } })
        #expect(isWhole(simulation) && simulation.unfinishedMessageCount == 20)
        simulation.setFaults("up1", [:])
        simulation.healAndRunToCompletion()
        #expect(simulation.violation == nil && simulation.unfinishedMessageCount == 0)
    }

    @Test("an owner that returns after it was replaced stops counting its former mail")
    func replacedOwner() {
        let simulation = simulation(nodes: 4) { ($0.lease, $0.healAfter) = (.seconds(10), .seconds(10)) }
        simulation.setFaults("up1", [.refuseConnect: 1])
        for number in 0..<3 { simulation.send(to: ["r\(number)@example.net"], at: 0) }
        simulation.run(for: .seconds(1))
        simulation.kill(0)
        simulation.run(for: .seconds(15))
        #expect(heals(simulation, within: .seconds(30)))
        simulation.start(0)
        simulation.run(for: .seconds(5))
        #expect(simulation.status(of: 0)?.queue.messages == 0)
        #expect(simulation.clusterStatus()?.queue.messages == 3 && simulation.violation == nil)
    }

    @Test("the replica set changes only after the takeover is committed", .fullOnly)
    func takeoverFirst() throws {
        let simulation = try #require(Simulation.overlappingReplicaSetChanges())
        #expect(simulation.violation == nil && simulation.unfinishedMessageCount == 1)
        #expect(Simulation.scenario(without: "change-in-takeover")?.violation != nil, "change-in-takeover is noticed")
    }
}
