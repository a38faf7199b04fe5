import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@testable import Simulator

@Suite("an upstream has an incident from the node's start", .timeLimited, .fullOnly)
struct IncidentRunTests {
    @Test("mail that has waited for a connection does not then wait long in a stall", arguments: [602, 918])
    func waitThenStall(seed: UInt64) { #expect(IncidentRun.run(seed: seed, RefusalTests.refusals).violation == nil) }

    @Test("a slow first transaction does not make long waits usual")
    func slowFirstTransaction() { #expect(IncidentRun.run(seed: 699, RefusalTests.refusals).violation == nil) }
}

@Suite("an upstream begins to call all mail spam", .timeLimited, .fullOnly)
struct SpamIncidentTests {
    @Test("a node ejects it although its peers have used up the client's second opinions")
    func sharedLimit() { #expect(IncidentRun.run(seed: 1701, RefusalTests.refusals).violation == nil) }
}

@Suite("a busy upstream stops replying", .timeLimited, .fullOnly)
struct HangTests {
    // Nodes check for stalls every 500 ms. Varying `earlier` starts the hang at each 50 ms step of that interval.
    @Test("waiting mail moves at the first stall, and does not stall in turn", arguments: 100..<110, [8, 30])
    func firstStall(earlier: Int, connections: Int) {
        var configuration = Plan.configuration(upstreams: 2, seed: 1)
        for index in 0..<2 { configuration.upstreams[index].maximumConnections = connections }
        let simulation = Simulation(scenario: configuration)
        var submitted: [MessageID: Instant] = [:]
        var longest = Duration.zero
        simulation.onDelivery = { [unowned simulation] id, _, _ in
            if let at = submitted.removeValue(forKey: id) { longest = max(longest, simulation.clock - at) }
        }
        func send(_ count: Int) {
            for number in 0..<count {
                if let id = simulation.send(to: ["r\(number)@example.net"]) { submitted[id] = simulation.clock }
                simulation.run(for: .milliseconds(50))
            }
        }
        send(earlier)
        var random = SeededRandom(seed: 1)
        var hang = UpstreamIncident(wordings: [Reply(451, 4, 0, 0, "unused")], &random)
        (hang.stage, hang.symptom, hang.affectedFraction, hang.flapInterval) = (.mail, .delay(.hours(1)), 1, nil)
        simulation.upstreams[0].incident = hang
        send(300)
        simulation.run(for: .seconds(15))
        #expect(submitted.isEmpty && simulation.violation == nil)
        #expect(longest > .seconds(5) && longest < .seconds(7), "one stall takes 5 s")
    }
}

@Suite("the router does no harm", .timeLimited, .fullOnly)
struct RestraintRunTests {
    @Test("a failover to the second upstream does not use up the third one's retry budget")
    func thirdUpstream() { #expect(FailoverSafetyRun.run(seed: 70).violation == nil) }

    @Test("with a long lease, nodes keep their shares of connections", arguments: [707, 1052])
    func longLease(seed: UInt64) { #expect(FailoverSafetyRun.run(seed: seed).violation == nil) }

    @Test("a handover does not interrupt mail that is leaving a stalled upstream")
    func handover() { #expect(FailoverSafetyRun.run(seed: 494).violation == nil) }

    @Test("deferred spam is not retried at an upstream of equal weight")
    func retriedSpam() { #expect(FailoverSafetyRun.run(seed: 306).violation == nil) }

    @Test("a short wait for the node's share of connections is no congestion", arguments: [365, 467])
    func connectionShare(seed: UInt64) { #expect(FailoverSafetyRun.run(seed: seed).violation == nil) }
}
