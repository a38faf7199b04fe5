import Node
import Primitives
import Simulator
import TestSupport
import Testing

@Suite("clients that never retry", .timeLimited)
struct WaitingClientTests {
    @Test(
        "a short outage fails no send, whether the takeover keeps or drops the messages in flight",
        arguments: [(3, [0, 1, 2]), (3, [2]), (5, [3, 4])] as [(Int, Set<Int>)])
    func shortOutage(nodes: Int, isolated: Set<Int>) {
        for seed in 1...UInt64(scaled(2, full: 30)) {
            let simulation = FailoverTests.simulation(seed: seed, nodes: nodes)
            // Each outage outlasts the lease of 2 s, so that there is a takeover.
            let result = simulation.runOutage(of: isolated, lasting: .milliseconds(2400 + seed % 4 * 700))
            #expect(result.refused == 0 && result.misdelivered == 0, "seed \(seed): \(result)")
            #expect(result.resubmitted > 0 || isolated.count == nodes, "seed \(seed): no takeover dropped a message")
            #expect(simulation.violation == nil, "seed \(seed)")
        }
    }

    @Test(
        "an outage that ends just before the lease fails no send",
        arguments: [(3, [0, 1, 2]), (3, [2]), (5, [3, 4])] as [(Int, Set<Int>)])
    func outageWithinLease(nodes: Int, isolated: Set<Int>) {
        for seed in stride(from: 4, through: UInt64(scaled(4, full: 28)), by: 4) {
            let simulation = FailoverTests.simulation(seed: seed, nodes: nodes)
            let result = simulation.runOutage(of: isolated, lasting: .milliseconds(1800))
            #expect(result.refused == 0 && result.misdelivered == 0, "seed \(seed): \(result)")
            #expect(simulation.violation == nil, "seed \(seed)")
        }
    }

    @Test("a long outage refuses the clients of the node that is cut off, and loses nothing")
    func longOutage() {
        let simulation = FailoverTests.simulation()
        let result = simulation.runOutage(of: [2], lasting: .seconds(14))
        #expect(result.refused > result.sent / 6 && result.refused < result.sent / 2, "\(result)")
        #expect(result.misdelivered == 0)
        #expect(simulation.violation == nil)
    }
}
