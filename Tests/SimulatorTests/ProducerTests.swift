import Simulator
import TestSupport
import Testing

@Suite("a producer's messages are enqueued exactly once", .timeLimited, .fullOnly)
struct ProducerTests {
    @Test("under faults", arguments: [1, 3, 5])
    func faults(nodes: Int) {
        let runs = (1...8).map { Simulation.producerScenario(seed: $0, nodes: nodes) }
        #expect(runs.compactMap(\.violation) == [])
        #expect(runs.reduce(0) { $0 + $1.producedMessageCount } >= 48)
    }

    @Test("a producer continues when the held mail that fills its queue is released")
    func heldMailFillsQueue() {
        var plan = Plan(seed: 17, nodes: 1)
        (plan.hasProducers, plan.collectsEvents) = (true, true)
        let simulation = Simulation(plan)
        simulation.run()
        #expect(simulation.violation == nil && simulation.producedMessageCount >= 12)
    }
}
