import Simulator
import TestSupport
import Testing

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
