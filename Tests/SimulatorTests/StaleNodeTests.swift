import Node
import TestSupport
import Testing

@testable import Simulator

@Suite("Nodes that return with an old state", .timeLimited, .fullOnly)
struct StaleNodeTests {
    @Test("a reverted node and a stale one do not outvote the intact copy")
    func staleMajority() { #expect(Simulation.revertWithStalePeerScenario().violation == nil) }

    @Test("a reverted copy does not count while the intact one is away", arguments: [false, true])
    func intactCopyAway(forgetsJournal: Bool) {
        #expect(Simulation.revertWithoutCopyScenario(forgetsJournal: forgetsJournal).violation == nil)
    }

    @Test("a reverted node does not revive a retired journal")
    func retiredJournal() { #expect(Simulation.revertPastRetirementScenario().violation == nil) }

    @Test("a node that missed a journal's retirement lists none of its mail while it buries its copy")
    func burial() throws {
        let simulation = Simulation.makeThreeNodeCluster()
        simulation.setFaults("up1", [.refuseConnect: 1])
        let id = try #require(simulation.send(to: ["r@example.net"], at: 0))
        simulation.run(for: .seconds(3))
        let journal = try #require(simulation.messageStatus(id)).journal
        simulation.kill(2)
        simulation.setFaults("up1", [:])
        simulation.kill(0)
        simulation.start(0)
        simulation.run(for: .seconds(15))
        try #require(simulation.deliveryCount(of: id) == 1)

        simulation.delaySyncs(2, by: .milliseconds(100))
        simulation.start(2)
        let isQueued = { simulation.status(of: 2)?.queue.messages != 0 }
        let hasCopy = { simulation.status(of: 2)?.journals.contains { $0.id == journal } != false }
        try #require(simulation.run(until: { !isQueued() }) && hasCopy())
        #expect(simulation.run(until: { isQueued() || !hasCopy() }) && !isQueued())
    }

    @Test("an emptied file and a stale node do not outvote the intact copy")
    func emptiedFile() { #expect(Simulation.emptiedFileScenario().violation == nil) }

    @Test(
        "seeds that once failed",
        arguments: [
            ("two reverted disks revive a retired journal", 104, 3),
            ("a reverted disk forgets a lease renewal", 108, 3),
            ("a revert brings back an empty copy that no claim can end", 284, 3),
            ("an acknowledgement from before a revert commits a frame", 559, 5),
            ("a slow witness reports a revert that a later repair has covered", 3199, 5),
            ("a revert revives a retired journal with two replicas", 3531, 5),
            ("a torn write after a repaired revert makes a live journal look retired", 288_711_596, 3),
        ] as [(String, UInt64, Int)])
    func regressions(_: String, seed: UInt64, nodes: Int) {
        var plan = Plan(seed: seed, nodes: nodes)
        plan.useStaleNodes()
        let simulation = Simulation(plan)
        simulation.run()
        #expect(simulation.violation == nil && simulation.totals.faults[.revertedDisk] != nil)
    }

    @Test(
        "the scenarios detect their mutants",
        arguments: [
            "no-witness-wait", "reverted-votes", "reverted-journal-unknown", "reverted-journal-revived",
            "short-file-whole",
        ])
    func mutants(_ name: String) { #expect(Simulation.scenario(without: name)?.violation != nil) }
}
