import Node
import Primitives
import Simulator
import TestSupport
import Testing

@Suite("finished mail leaves the journals", .timeLimited)
struct CompactionTests {
    /// Mail for `up2.example` waits until the test lets it go.
    private func simulation(nodes: Int, _ change: (inout NodeConfiguration) -> Void = { _ in }) -> Simulation {
        var configuration = Plan.configuration(separateUpstreams: 2, seed: 3)
        configuration.replicas = min(nodes, 3)
        configuration.lease = .seconds(nodes == 1 ? 20 : 2)
        configuration.retry = [.minutes(1)]
        change(&configuration)
        let simulation = Simulation(scenario: configuration, nodes: nodes)
        simulation.run(for: .seconds(5))
        simulation.setFaults("up2", [.refuseConnect: 1])
        return simulation
    }

    private func settle(_ simulation: Simulation) {
        simulation.setFaults("up2", [:])
        simulation.healAndRunToCompletion()
        #expect(simulation.violation == nil)
    }

    @Test("an idle node drops a delivered message from its current journal within 16 minutes")
    func idle() throws {
        let simulation = simulation(nodes: 1)
        let waiting = try #require(simulation.send(to: ["r@up2.example"]))
        let delivered = try #require(simulation.send(to: ["r@up1.example"]))
        simulation.run(for: .minutes(14))
        #expect(simulation.nodesStoring(delivered) == [0])
        simulation.run(for: .minutes(2))
        #expect(simulation.nodesStoring(delivered).isEmpty && simulation.nodesStoring(waiting) == [0])
        settle(simulation)
    }

    @Test(
        "a message with an idempotency key is recognised after a compaction and a restart, and is gone after 31 minutes"
    )
    func repeated() throws {
        let simulation = simulation(nodes: 1)
        simulation.send(to: ["r@up1.example"])
        simulation.run(for: .minutes(14))
        let named = try #require(simulation.send(to: ["n@up1.example"], hasKey: true))
        simulation.run(for: .minutes(2))
        #expect(simulation.totals.compactions == 1 && simulation.nodesStoring(named) == [0])
        simulation.kill(0)
        simulation.start(0)
        simulation.run(for: .seconds(1))
        simulation.sendAgain(named, at: 0)
        simulation.run(for: .minutes(29))
        #expect(simulation.totals.recognisedResubmissions == 1 && simulation.nodesStoring(named).isEmpty)
        settle(simulation)
    }

    @Test("a journal is sealed before it has more waiting messages than a checkpoint can list", .fullOnly)
    func crowded() throws {
        let simulation = simulation(nodes: 1) { $0.compaction.maximumCheckpointMessages = 40 }
        let delivered = try #require(simulation.send(to: ["r@up1.example"]))
        for number in 0..<100 {
            simulation.send(to: ["r\(number)@up2.example"])
            simulation.run(for: .milliseconds(100))
        }
        simulation.run(for: .minutes(16))
        #expect(simulation.unfinishedMessageCount == 100 && simulation.nodesStoring(delivered).isEmpty)
        settle(simulation)
    }

    @Test("on request all nodes drop delivered mail within seconds, and one that was down when it returns")
    func promptly() throws {
        let simulation = simulation(nodes: 3)
        let waiting = try #require(simulation.send(to: ["r@up2.example"]))
        let delivered = try #require(simulation.send(to: ["r@up1.example"], hasKey: true))
        simulation.run(for: .seconds(2))
        simulation.kill(2)
        simulation.requestCompaction()
        simulation.run(for: .seconds(3))
        #expect(simulation.nodesStoring(delivered) == [2])
        simulation.start(2)
        simulation.run(for: .seconds(5))
        #expect(simulation.nodesStoring(delivered).isEmpty && simulation.nodesStoring(waiting) == [0, 1, 2])
        settle(simulation)
    }

    @Test("machines that are replaced one by one get compacted journals, and lose nothing", .fullOnly)
    func replaced() throws {
        let simulation = simulation(nodes: 3) { configuration in
            configuration.journalLimit = .kibibytes(8)
            configuration.compaction.minimumFinishedSize = 0
        }
        var ids: [MessageID] = []
        for number in 0..<60 {
            ids.append(try #require(simulation.send(to: ["r\(number)@up\(number % 10 == 0 ? 2 : 1).example"])))
            simulation.run(for: .milliseconds(100))
        }
        simulation.run(for: .seconds(10))
        #expect(simulation.nodesStoring(ids[1]).isEmpty)
        for node in 0..<3 {
            simulation.wipe(node)
            simulation.run(for: .seconds(20))
        }
        #expect(simulation.totals.compactionGapsReceived > 0 && simulation.nodesStoring(ids[0]) == [0, 1, 2])
        settle(simulation)
        #expect(ids.allSatisfy { simulation.deliveryCount(of: $0) == 1 })
    }

    @Test("a message is not delivered again by a replica that got a gap in place of its outcome", .fullOnly)
    func gapInPlaceOfOutcome() {
        let simulation = Simulation.compactedOutcomeScenario()
        #expect(
            simulation.violation == nil && simulation.totals.compactionGapsReceived > 0
                && simulation.totals.duplicates == 0)
    }

    @Test("no checkpoint separates a message from its content", .fullOnly)
    func duringStreams() {
        let simulation = Simulation.streamCompactionScenario()
        #expect(simulation.violation == nil && simulation.totals.compactions > 0)
    }

    @Test("the scenarios detect their mutants", .fullOnly, arguments: ["checkpoint-ignored", "checkpoint-in-stream"])
    func mutants(_ name: String) { #expect(Simulation.scenario(without: name)?.violation != nil) }

    @Test("hundreds of journals, whose timers are checked in sweeps, are taken over within a second", .fullOnly)
    func manyJournals() throws {
        let simulation = simulation(nodes: 3) { $0.journalLimit = 1 }
        var ids: [MessageID] = []
        for number in 0..<160 {
            ids.append(try #require(simulation.send(to: ["r\(number)@up2.example"])))
            simulation.run(for: .milliseconds(100))
        }
        #expect(try #require(simulation.status(of: 1)).journals.count > 128)
        simulation.kill(0)
        simulation.run(for: .seconds(1))
        #expect(ids.allSatisfy { [1, 2].contains(simulation.owner(of: $0)) })
        simulation.start(0)
        settle(simulation)
    }
}
