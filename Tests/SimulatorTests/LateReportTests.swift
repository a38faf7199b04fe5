import Simulator
import Testing

@Suite("Reports after the 250")
struct LateReportTests {
    @Test("blocked recipients are resent under faults", arguments: [1, 3, 5])
    func resending(nodes: Int) {
        var resent = 0
        for seed in UInt64(1)...6 {
            var plan = Plan(seed: seed, nodes: nodes)
            plan.useLateReports()
            let simulation = Simulation(plan)
            simulation.run()
            #expect(simulation.violation == nil, "seed \(seed)")
            resent += simulation.totals.resent
        }
        #expect(resent > 0)
    }
}
