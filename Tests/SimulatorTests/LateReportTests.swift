import Simulator
import TestSupport
import Testing

@Suite("Reports after the 250", .timeLimited, .fullOnly)
struct LateReportTests {
    @Test(
        "seeds that once failed",
        arguments: [
            ("the other upstream cannot carry the resent message", 4, 3),
            ("the only reachable upstream has blocked the recipient", 24, 3),
        ] as [(String, UInt64, Int)])
    func regressions(_: String, seed: UInt64, nodes: Int) {
        var plan = Plan(seed: seed, nodes: nodes)
        plan.enableUpstreamFeedback()
        let simulation = Simulation(plan)
        simulation.run()
        #expect(simulation.violation == nil && simulation.totals.resent > 0)
    }
}
