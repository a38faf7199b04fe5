import Simulator
import Testing

@Suite("an upstream has an incident from the node's start")
struct IncidentRunTests {
    @Test("mail that has waited for a connection does not then wait long in a stall", arguments: [602, 918])
    func waitThenStall(seed: UInt64) { #expect(IncidentRun.run(seed: seed, RefusalTests.refusals).violation == nil) }

    @Test("a slow first transaction does not make long waits usual")
    func slowFirstTransaction() { #expect(IncidentRun.run(seed: 699, RefusalTests.refusals).violation == nil) }
}
