import Node
import Primitives
import Routing
import TestSupport
import Testing

@testable import Simulator

/// Runs whole seeds. A failing one is seen again by `ops/simulate --seed N --trace`.
@Suite("the node keeps its promises under simulated faults", .timeLimited)
struct SeedTests {
    static func check(
        _ seed: UInt64, nodes: Int = 1, shortest: Duration = .zero, sourceLocation: SourceLocation = #_sourceLocation
    ) -> RunStatistics {
        var plan = Plan(seed: seed, nodes: nodes)
        plan.duration = max(plan.duration, shortest)
        let simulation = Simulation(plan)
        simulation.run()
        if let violation = simulation.violation {
            let options = "--nodes \(nodes) --seed \(seed) --shortest \(Int(shortest.inSeconds))"
            Issue.record(
                "seed \(seed): \(violation); see it again: ops/simulate \(options) --trace",
                sourceLocation: sourceLocation)
        }
        return simulation.totals
    }

    @Test("one seed breaks no promise", arguments: [1, 3])
    func sample(nodes: Int) { #expect(SeedTests.check(2, nodes: nodes).deliveries > 0) }

    @Test("twenty-five seeds break no promise", .fullOnly, arguments: 0..<4)
    func block(_ block: Int) {
        var totals = RunStatistics()
        for seed in block * 25 + 1...block * 25 + 25 { totals.add(SeedTests.check(UInt64(seed))) }
        // A plan that does nothing proves nothing.
        #expect(totals.accepted > 100 && totals.deliveries > 100 && totals.nodeStarts > 25)
    }

    @Test("an expiry whose header is read from a stalled disk may be recorded after a step of the clock", .fullOnly)
    func expiryAcrossClockStep() { #expect(SeedTests.check(9271, nodes: 5).nodeStarts > 5) }

    @Test("a few seeds of three nodes and of five break no promise", .fullOnly, arguments: 0..<2)
    func clusters(_ block: Int) {
        var totals = RunStatistics()
        for seed in block * 3 + 1...block * 3 + 3 { totals.add(SeedTests.check(UInt64(seed), nodes: 3)) }
        totals.add(SeedTests.check(UInt64(block + 1), nodes: 5))
        #expect(totals.accepted > 20 && totals.deliveries > 20 && totals.nodeStarts > 12 && totals.takeovers > 0)
        #expect(totals.overlappingLeases == 0)
    }

    /// In order: a node with a new disk counted twice by the router; a hold of connections that nobody ended; destinations
    /// that were forgotten and still asked for a tick; a damaged journal set aside before what had been moved was this
    /// start's; a late outcome that its own former owner did not use; a repeated message answered for an accept that was never
    /// committed; a message released twice and sent twice; a report on what the upstream reports on;
    /// mail of a domain that waited for a turn which nobody had; mail with a priority whose turn another's old handle took;
    /// an alarm of the simulator's own, by a wall clock that had stepped by less than a minute; a command that was refused for
    /// want of an owner, and carried out by the next one; a message that was bounced since an upstream wanted a login, which
    /// a former owner told; and two alarms of the simulator's own, by flipped bits: behind a committed `retire`, and in the content of
    /// a long message that nobody was told was taken.
    @Test(
        "seeds that found something find nothing any more", .fullOnly,
        arguments: [
            (200_002, 3), (200_003, 5), (201_342, 3), (201_206, 3), (200_009, 1), (115_620, 3), (268, 3), (304_582, 3),
            (303_939, 5), (400_828, 3), (545_582, 3), (602_514, 3), (690_068, 3),
            (4_006_434, 3), (10_006_485, 1), (20_014_501, 1),
        ] as [(UInt64, Int)])
    func found(_ seed: UInt64, _ nodes: Int) {
        let totals = SeedTests.check(seed, nodes: nodes)
        #expect(totals.accepted > 0 && totals.nodeStarts > 1)
    }

    @Test("the pause in expiry after a step of the wall clock is timed by the node's own clock")
    func expiryPauseOnFastClock() {
        var configuration = Plan.configuration(upstreams: 1, seed: 1)
        (configuration.retry, configuration.lifetime, configuration.bounces.send) = ([.seconds(2)], .minutes(1), false)
        var plan = Plan(seed: 1, duration: .zero, messages: 0, configuration: configuration)
        plan.clockRates = [1.04]
        let simulation = Simulation(plan)
        simulation.start()
        simulation.run(for: .seconds(1))
        simulation.setFaults("up1", [.recipientTransient: 1])
        simulation.send(to: ["r@example.net"])
        simulation.stepWallClock(by: .hours(1))
        // On this node, ten minutes take 577 s.
        simulation.run(for: .seconds(570))
        #expect(simulation.totals.expired == 0)
        simulation.run(for: .seconds(25))
        #expect(simulation.totals.expired == 1 && simulation.violation == nil)
    }

    /// While lost copies were made again: a new replica lost at once left two of four; all copies of a shrunk set were not all; a
    /// change ended the lease; a set of one was left; a silent replica went while the other one was lost; a copy that nobody
    /// counts on was kept for ever, and asked about itself in a way that renewed its old promise; two former disks came back
    /// and, with a damaged copy, were all of a set of before; a disk that never became a replica listed what had long been sent; one of the two that were left had just lost its disk.
    @Test(
        "seeds that broke a change of replicas break none any more", .fullOnly,
        arguments: [
            (1114, 3), (2015, 5), (2026, 3), (5416, 3), (5395, 5), (5554, 3), (124, 3), (3_002_851, 5),
            (4_006_431, 5), (20_006_535, 5),
        ] as [(UInt64, Int)])
    func healing(_ seed: UInt64, _ nodes: Int) {
        let totals = SeedTests.check(seed, nodes: nodes)
        #expect(totals.accepted > 0 && totals.nodeStarts > 1)
    }

    @Test("a seed whose second minute found a hold that an earlier release undid finds nothing any more", .fullOnly)
    func foundLate() {
        let totals = SeedTests.check(713_604, nodes: 3, shortest: .minutes(1))
        #expect(totals.accepted > 0 && totals.nodeStarts > 1)
    }

    @Test(
        "a seed says everything: two runs of it are the same", .fullOnly,
        arguments: [(3, 1), (7, 1), (12, 1), (31, 1), (58, 1), (2, 3), (3, 5)] as [(UInt64, Int)])
    func replay(_ seed: UInt64, _ nodes: Int) {
        let first = Simulation(Plan(seed: seed, nodes: nodes))
        first.run()
        let second = Simulation(Plan(seed: seed, nodes: nodes))
        second.run()
        #expect(first.totals.nodeEventsHandled == second.totals.nodeEventsHandled)
        #expect(first.determinismHash == second.determinismHash)
    }

    /// Those that any few seeds reach; `ops/mutants` has all.
    @Test(
        "a guard that is left out is missed", .fullOnly,
        arguments: [
            "dot-without-attempt", "250-before-commit", "lost-disk-votes", "outcomes-forgotten", "ack-unsynced",
        ])
    func mutants(_ name: String) {
        let noticed = (1...30 as ClosedRange<UInt64>).contains { seed in
            let simulation = Simulation(Plan(seed: seed, nodes: 3, mutant: name))
            simulation.run()
            return simulation.violation != nil
        }
        #expect(noticed)
    }

    @Test("three hundred seeds together strike with every kind of fault", .fullOnly)
    func coverage() {
        var totals = RunStatistics()
        for seed in 426...725 { totals.add(SeedTests.check(UInt64(seed))) }
        let missing = Fault.allCases.filter { totals.faults[$0] == nil && !Fault.clusterOnly.contains($0) }
        #expect(missing.isEmpty)
        #expect(totals.duplicates > 0 && totals.bounces > 0 && totals.expired > 0 && totals.retiredCopies > 0)
        #expect(totals.compactions > 300)
    }
}
