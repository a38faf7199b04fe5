import Simulator
import TestSupport
import Testing

@Suite("events are collected before their frames are dropped", .timeLimited, .fullOnly)
struct EventCollectionTests {
    @Test("under faults", arguments: [1, 3], 1...10 as ClosedRange<UInt64>)
    func faults(nodes: Int, seed: UInt64) {
        #expect(Simulation.eventCollectionScenario(seed: seed, nodes: nodes).violation == nil)
    }

    @Test("and so are notes, on five nodes too")
    func notes() {
        let runs = (11...12).map { Simulation.eventCollectionScenario(seed: $0, nodes: 5) }
        #expect(runs.compactMap(\.violation) == [])
        #expect(runs.contains { $0.committedNoteCount > 0 })
    }
}
