import Simulator
import TestSupport
import Testing

@Suite("events are collected before their frames are dropped", .timeLimited, .fullOnly)
struct EventCollectionTests {
    @Test("under faults", arguments: [1, 3], 1...10 as ClosedRange<UInt64>)
    func faults(nodes: Int, seed: UInt64) {
        #expect(Simulation.eventCollectionScenario(seed: seed, nodes: nodes).violation == nil)
    }
}
