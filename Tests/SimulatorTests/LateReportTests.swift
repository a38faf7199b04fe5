import Simulator
import Testing

@Suite("Reports after the 250")
struct LateReportTests {
    // In seeds 1, 4 and 6, a message was once retried until it expired, because the other upstream could not carry it.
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
