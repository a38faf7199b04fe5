import Node
import Primitives
import Simulator
import TestSupport
import Testing

@Suite("three nodes, one queue", .timeLimited)
struct FailoverTests {
    static func simulation(
        seed: UInt64 = 21, nodes: Int = 3, _ change: (inout NodeConfiguration) -> Void = { _ in }
    ) -> Simulation {
        var configuration = Plan.configuration(upstreams: 1, seed: seed)
        configuration.replicas = 3
        configuration.lease = .seconds(2)
        configuration.retry = [.seconds(2)]
        change(&configuration)
        return Simulation(scenario: configuration, nodes: nodes)
    }

    @Test("a killed node's mail goes out by another, within half a second of its death")
    func kill() throws {
        let simulation = FailoverTests.simulation()
        simulation.setFaults("up1", [.refuseConnect: 1])
        let ids = try (0..<5).map { try #require(simulation.send(to: ["r\($0)@example.net"])) }
        simulation.run(for: .seconds(1))
        simulation.setFaults("up1", [:])
        simulation.kill(0)
        let death = simulation.clock
        var owned: Duration?
        while owned == nil, simulation.clock - death < .seconds(3) {
            simulation.run(for: .milliseconds(10))
            if simulation.owner(of: ids[0]) != nil { owned = simulation.clock - death }
        }
        #expect(try #require(owned) <= .milliseconds(500))
        simulation.run(for: .seconds(20))
        for id in ids { #expect(simulation.deliveryCount(of: id) == 1) }
        #expect(simulation.violation == nil)
    }

    @Test("an owner that was stopped for ten seconds sends no dot when it wakes; others have its mail after a lease")
    func pause() throws {
        let simulation = FailoverTests.simulation()
        simulation.setFaults("up1", [.refuseConnect: 1])
        let id = try #require(simulation.send(to: ["r@example.net"]))
        simulation.run(for: .milliseconds(500))
        simulation.pause(0, for: .seconds(10))
        simulation.setFaults("up1", [:])
        simulation.run(for: .milliseconds(2500))
        #expect(simulation.deliveryCount(of: id) == 1, "within a lease and half a second")
        simulation.run(for: .seconds(20))
        #expect(simulation.deliveryCount(of: id) == 1)
        #expect(simulation.violation == nil)
    }

    enum Fate: CaseIterable { case killed, killedAtOnce, paused, allKilled, givenUp }

    @Test(
        "a message that its client sends again when its node is gone, or too slow, is sent once, by the id that it has",
        .fullOnly,
        arguments: Fate.allCases)
    func sentAgain(_ fate: Fate) throws {
        let simulation = FailoverTests.simulation()
        simulation.setFaults("up1", [.refuseConnect: 1])
        // The replicas then have the message, but it is not committed and the client has no reply.
        if [.killedAtOnce, .givenUp].contains(fate) {
            for node in 0..<3 { simulation.stallDisk(node, for: .milliseconds(60)) }
        }
        let id = try #require(simulation.send(to: ["r@example.net"], mayStream: false))
        simulation.run(for: .milliseconds(50))
        switch fate {
        case .killed, .killedAtOnce: simulation.kill(0)
        case .paused:
            simulation.pause(0, for: .seconds(10))
            // A balancer sends its clients elsewhere before the lease has run out.
            simulation.run(for: .milliseconds(1800))
        case .allKilled:
            for node in 0..<3 { simulation.kill(node) }
            for node in 0..<3 { simulation.start(node) }
            simulation.run(for: .seconds(3))
        case .givenUp: simulation.disconnectClient(id, at: 0)
        }
        // Peers notice a closed connection within 20 ms.
        simulation.run(for: .milliseconds(25))
        simulation.sendAgain(id, at: 1)
        simulation.setFaults("up1", [:])
        simulation.run(for: .seconds(30))
        #expect(simulation.deliveryCount(of: id) == 1)
        #expect(simulation.totals.deliveries == 1)
        #expect(simulation.totals.recognisedResubmissions == 1)
        #expect(simulation.violation == nil)
    }

    @Test("after an outage, a message that only a late node has stored is not delivered twice when it is sent again")
    func sentAgainBeforeLateNode() throws {
        let simulation = FailoverTests.simulation()
        simulation.run(for: .seconds(1))
        for node in [1, 2] { simulation.kill(node) }
        let id = try #require(simulation.send(to: ["r@example.net"], mayStream: false))
        simulation.run(for: .milliseconds(100))
        simulation.kill(0)
        for node in [1, 2] { simulation.start(node) }
        simulation.run(for: .seconds(1))
        simulation.sendAgain(id, at: 1)
        simulation.run(for: .milliseconds(200))
        simulation.start(0)
        simulation.run(for: .seconds(30))
        #expect(simulation.totals.deliveries == 1 && simulation.totals.recognisedResubmissions == 1)
        #expect(simulation.violation == nil)
    }

    @Test("a message is known when its client sends it again long after another node has delivered it", .fullOnly)
    func sentAgainLater() throws {
        let simulation = FailoverTests.simulation()
        simulation.setFaults("up1", [.refuseConnect: 1])
        let id = try #require(simulation.send(to: ["r@example.net"]))
        simulation.run(for: .milliseconds(50))
        simulation.kill(0)
        simulation.setFaults("up1", [:])
        // The journal is taken over, finished and gone.
        simulation.run(for: .seconds(30))
        #expect(simulation.deliveryCount(of: id) == 1 && simulation.totals.retiredCopies > 0)
        for node in [1, 2] { simulation.sendAgain(id, at: node) }
        simulation.run(for: .seconds(30))
        #expect(simulation.totals.deliveries == 1 && simulation.totals.recognisedResubmissions == 2)
        #expect(simulation.violation == nil)
    }

    @Test(
        "clients whose node dies send again at once, and nothing is delivered twice for that", .fullOnly,
        arguments: [3, 5])
    func sentAgainAtOnce(_ nodes: Int) throws {
        var recognised = 0
        for seed in 1...12 as ClosedRange<UInt64> {
            let simulation = FailoverTests.simulation(seed: seed, nodes: nodes)
            // One replica has nothing of the last second.
            simulation.cutOff([2])
            let ids = try (0..<10).map { try #require(simulation.send(to: ["r\($0)@example.net"])) }
            simulation.run(for: .microseconds(Int64(seed) * 1000))
            simulation.cutOff([])
            simulation.kill(0)
            simulation.run(for: .milliseconds(20))
            for (number, id) in ids.enumerated() { simulation.sendAgain(id, at: 1 + number % (nodes - 1)) }
            simulation.run(for: .seconds(20))
            #expect(simulation.violation == nil && simulation.duplicatedResubmissionCount == 0, "seed \(seed)")
            recognised += simulation.totals.recognisedResubmissions
        }
        #expect(recognised > 50)
    }

    @Test("with a key a message is known on every node, and nobody has to die for that", .fullOnly, arguments: [3, 5])
    func key(_ nodes: Int) throws {
        let simulation = FailoverTests.simulation(nodes: nodes)
        let id = try #require(simulation.send(to: ["r@example.net"], hasKey: true))
        simulation.run(for: .seconds(1))
        for node in 0..<nodes { simulation.sendAgain(id, at: node) }
        simulation.run(for: .seconds(20))
        #expect(simulation.totals.deliveries == 1 && simulation.totals.recognisedResubmissions == nodes)
        #expect(simulation.violation == nil)
    }

    @Test("while no 250 can have been lost, the same message handed in twice is two messages")
    func equalMessages() throws {
        let simulation = FailoverTests.simulation()
        let id = try #require(simulation.send(to: ["r@example.net"]))
        simulation.run(for: .seconds(1))
        simulation.sendAgain(id, at: 0)
        simulation.sendAgain(id, at: 1)
        simulation.run(for: .seconds(5))
        #expect(simulation.totals.deliveries == 3 && simulation.totals.recognisedResubmissions == 0)
        #expect(simulation.violation == nil)
    }

    @Test(
        "what is uncertain after a kill is sent again and was listed so; with 'hold' it waits",
        arguments: [false, true])
    func uncertain(_ isHeld: Bool) throws {
        let simulation = FailoverTests.simulation { if isHeld { $0.uncertain = .hold } }
        simulation.setFaults("up1", [.dotUnanswered: 1])
        let id = try #require(simulation.send(to: ["r@example.net"]))
        simulation.run(for: .milliseconds(200))
        #expect(simulation.deliveryCount(of: id) == 1 && !simulation.isFinished(id))
        simulation.setFaults("up1", [:])
        simulation.kill(0)
        simulation.run(for: .seconds(20))
        #expect(simulation.deliveryCount(of: id) == (isHeld ? 1 : 2))
        #expect(simulation.isFinished(id) == !isHeld)
        if isHeld {
            let message = try #require(simulation.messageStatus(id))
            #expect(message.isUncertain && message.state == .held)
        }
        #expect(simulation.violation == nil)
    }

    @Test("all killed at once: everything that was answered 250 is delivered after their start")
    func all() throws {
        let simulation = FailoverTests.simulation()
        simulation.setFaults("up1", [.refuseConnect: 1])
        let ids = try (0..<9).map { try #require(simulation.send(to: ["r\($0)@example.net"], at: $0 % 3)) }
        simulation.run(for: .seconds(1))
        for node in 0..<3 { simulation.kill(node) }
        simulation.setFaults("up1", [:])
        simulation.run(for: .seconds(5))
        for node in 0..<3 { simulation.start(node) }
        simulation.run(for: .seconds(30))
        for id in ids { #expect(simulation.deliveryCount(of: id) == 1) }
        #expect(simulation.violation == nil)
    }

    @Test("a drained node hands over, and nothing is sent twice or listed as uncertain")
    func drain() throws {
        let simulation = FailoverTests.simulation()
        simulation.setFaults("up1", [.dataTransient: 1])
        let ids = try (0..<5).map { try #require(simulation.send(to: ["r\($0)@example.net"])) }
        simulation.run(for: .seconds(1))
        simulation.drain(0)
        simulation.setFaults("up1", [:])
        simulation.run(for: .seconds(20))
        for id in ids { #expect(simulation.deliveryCount(of: id) == 1) }
        #expect(simulation.totals.duplicates == 0 && simulation.violation == nil)
    }

    @Test("without a majority nothing is accepted, and the node that is left does not spin")
    func minority() throws {
        let simulation = FailoverTests.simulation()
        let id = try #require(simulation.send(to: ["r@example.net"], at: 1))
        simulation.run(for: .seconds(1))
        simulation.kill(0)
        simulation.kill(1)
        // A tick that is due for ever would be noticed.
        simulation.run(for: .seconds(10))
        #expect(simulation.send(to: ["q@example.net"], at: 2) == nil)
        simulation.start(0)
        simulation.run(for: .seconds(20))
        #expect(simulation.isFinished(id) && simulation.violation == nil)
        #expect(simulation.send(to: ["q@example.net"], at: 2) != nil)
    }

    @Test("the tail of an owner that was cut off is cut when it is back, and its index is made anew")
    func tail() throws {
        let simulation = FailoverTests.simulation()
        simulation.setFaults("up1", [.refuseConnect: 1])
        let ids = try (0..<3).map { try #require(simulation.send(to: ["r\($0)@example.net"])) }
        simulation.run(for: .seconds(1))
        simulation.cutOff([0])
        // Never committed, and never answered 250.
        let lost = try #require(simulation.send(to: ["lost@example.net"]))
        simulation.run(for: .seconds(6))
        #expect(simulation.owner(of: ids[0]) != 0)
        simulation.setFaults("up1", [:])
        simulation.cutOff([])
        simulation.run(for: .seconds(30))
        for id in ids { #expect(simulation.deliveryCount(of: id) == 1) }
        #expect(simulation.deliveryCount(of: lost) == 0)
        #expect(simulation.violation == nil)
    }

    @Test(
        "an owner that wakes with its lease over sends no dot; a late outcome ends the hold of what was uncertain",
        .fullOnly)
    func guards() {
        for stop in Simulation.ownerPauseDelays {
            let woken = Simulation.ownerResumesAfterLeaseExpiry(stoppedAfter: stop)
            // Stopped behind the dot, its fate is uncertain and it is sent again.
            #expect(woken.violation == nil && (1...2).contains(woken.totals.deliveries))
        }
        let late = Simulation.lateOutcomeScenario()
        #expect(late.violation == nil && late.totals.deliveries == 1 && late.totals.lateOutcomes > 0)
        #expect(late.unfinishedMessageCount == 0)
        // One attempt was refused, the later one is of unknown fate: the first says nothing of it.
        let refused = Simulation.lateRefusalScenario()
        #expect(refused?.violation == nil && refused?.unfinishedMessageCount == 1 && refused?.totals.bounces == 0)
        let released = Simulation.journalReleasedBeforeDotReply()
        #expect(released.violation == nil && released.totals.deliveries == 1 && released.totals.lateOutcomes > 0)
        #expect(released.unfinishedMessageCount == 0)
        for mutant in [
            "dot-without-lease", "late-outcome-ignored", "late-outcome-wrong-epoch", "released-resent-at-once",
        ] {
            #expect(Simulation.scenario(without: mutant)?.violation != nil, "\(mutant) is noticed")
        }
    }
}

/// The negative tests: what leases rest upon is broken. Two nodes own a journal at once, so that what holds of leases may
/// break, and nothing that holds of mail does.
@Suite("leases that break", .timeLimited, .fullOnly)
struct BrokenLeaseTests {
    static let times: [Duration] = (0..<8).map { .milliseconds(900 + 150 * $0) }

    @Test("a forged death gives a journal two owners; its message may go twice, listed, and is never lost")
    func forgedDeath() {
        // A duplicate needs the fault within a narrow window before the final dot.
        check(
            stride(from: 1000, through: 4000, by: 25).map { Simulation.forgedDeathScenario(after: .milliseconds($0)) })
    }

    @Test("a clock beyond its bound gives a journal two owners; its message may go twice, listed, and is never lost")
    func slowClock() { check(BrokenLeaseTests.times.map { Simulation.slowClockScenario(cutOffAfter: $0) }) }

    private func check(_ simulations: [Simulation]) {
        for simulation in simulations {
            // Among the promises is that what goes twice was listed as uncertain before.
            #expect(simulation.violation == nil)
            #expect((1...2).contains(simulation.totals.deliveries) && simulation.unfinishedMessageCount == 0)
        }
        #expect(simulations.contains { $0.totals.overlappingLeases > 0 })
        #expect(simulations.contains { $0.totals.overlappingLeases > 0 && $0.totals.duplicates > 0 })
    }

    @Test("under every other fault too: leases break in some seeds, and no message is lost in any")
    func seeds() {
        var forged = RunStatistics()
        var drifting = RunStatistics()
        // At least a handful of each; leases break in one of a few.
        for seed in 1...30 as ClosedRange<UInt64> {
            if seed <= 5 || forged.overlappingLeases == 0 {
                forged.add(
                    run(seed) {
                        $0.faults.insert(.forgedDeath)
                        $0.configuration.isFastFailover = true
                    })
            }
            if seed <= 5 || drifting.overlappingLeases == 0 {
                drifting.add(
                    run(seed) {
                        $0.exceedsClockDriftBound = true
                        $0.faults.insert(.isolation)
                    })
            }
        }
        #expect(forged.overlappingLeases > 0)
        #expect(drifting.overlappingLeases > 0)
    }

    private func run(_ seed: UInt64, _ change: (inout Plan) -> Void) -> RunStatistics {
        var plan = Plan(seed: seed, nodes: 3)
        plan.meanClusterFaultInterval = .seconds(1)
        change(&plan)
        let simulation = Simulation(plan)
        simulation.run()
        #expect(simulation.violation == nil, "seed \(seed)")
        return simulation.totals
    }

    @Test("commands on single recipients survive a takeover and spare the others")
    func recipientCommands() throws {
        let simulation = FailoverTests.simulation()
        simulation.setFaults("up1", [.refuseConnect: 1])
        let id = try #require(simulation.send(to: (0..<5).map { "r\($0)@example.net" }, at: 0))
        for (position, verb) in [Command.Verb.bounce, .hold, .cancel, .cancel].enumerated() {
            simulation.run(for: .seconds(2))
            simulation.issueCommand(verb, id, recipients: [position], keptFor: .minutes(5))
        }
        simulation.run(for: .seconds(2))
        simulation.kill(0)
        simulation.setFaults("up1", [:])
        simulation.run(for: .minutes(2))
        #expect(simulation.deliveryCount(of: id) == 1)
        simulation.issueCommand(.restore, id, recipients: [2])
        simulation.run(for: .minutes(6))
        let states = simulation.messageStatus(id)?.recipients.map(\.state)
        #expect(states == ["failed", "held", "delivered", "cancelled", "delivered"])
        simulation.issueCommand(.release, id)
        simulation.run(for: .minutes(1))
        #expect(simulation.deliveryCount(of: id) == 3 && simulation.isFinished(id))
        #expect(simulation.violation == nil)
    }

    @Test("what was cancelled is restored by whoever owns it then")
    func restoredElsewhere() {
        let simulation = FailoverTests.simulation()
        simulation.setFaults("up1", [.refuseConnect: 1])
        let ids = (0..<2).compactMap { simulation.send(to: ["r\($0)@example.net"], at: 0) }
        simulation.run(for: .seconds(2))
        for id in ids { simulation.issueCommand(.cancel, id, keptFor: .minutes(5)) }
        simulation.run(for: .seconds(2))
        simulation.kill(0)
        simulation.setFaults("up1", [:])
        simulation.run(for: .seconds(20))
        #expect(ids.allSatisfy { simulation.deliveryCount(of: $0) == 0 && !simulation.isFinished($0) })
        simulation.issueCommand(.restore, ids[0])
        simulation.run(for: .minutes(6))
        #expect(ids.map { simulation.deliveryCount(of: $0) } == [1, 0] && simulation.unfinishedMessageCount == 0)
        #expect(simulation.violation == nil)
    }
}
