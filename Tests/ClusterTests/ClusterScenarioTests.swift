import Cluster
import TestSupport
import Testing

/// The scenarios by the guard whose absence they show.
enum ClusterScenarios {
    typealias Run = @Sendable (Set<Mutation>) -> ClusterScenario

    static let all: [(mutation: Mutation, name: String, run: Run)] = [
        (.promiseUnsynced, "a promise is lost with the power, after its grant", lostPromise),
        (.appendPromiseUnsynced, "a promise that came with an append is lost with the power", lostFollowing),
        (.renewUnsynced, "a renewal is answered, and its promise is lost with the power", lostRenewal),
        (.selfGrantUnchecked, "a claimant is renewed between its probe and the answer", renewedClaimant),
        (.commitAnyEpoch, "an old frame on a majority is not yet committed", oldFrame),
        (.fetchUnfenced, "a claimant reads after the next one owns", lateFetch),
        (.fetchUnchecked, "the best copy is damaged between grant and fetch", damagedFetch),
        (.oldAcknowledgements, "an acknowledgement outlives what it was for", oldAcknowledgement),
        (.ownShareKept, "a lapsed owner grants, and a renewal comes late", ownShare),
    ]

    /// Node 2 grants epoch 2 to node 1 and forgets it; node 0, whose last epoch it remembers, asks for the same number.
    @Sendable static func lostPromise(_ mutations: Set<Mutation>) -> ClusterScenario {
        let scenario = ClusterScenario(mutations, chunk: 1000)
        scenario.simulation.nodes[2].syncDelay = 1_000_000_000...1_000_000_001
        scenario.end(0)
        scenario.mayClaim(1)
        scenario.run(400)
        scenario.losePower(2)
        scenario.simulation.nodes[2].syncDelay = 200_000...3_000_000
        scenario.hold { $0.isBetween(0, 1) || $0.isBetween(1, 2) }
        scenario.start(2, mayClaim: false)
        scenario.start(0, mayClaim: true)
        scenario.run(1000)
        scenario.release { _ in false }
        scenario.run(1000)
        return scenario
    }

    /// Node 2 follows epoch 2, renews it, and remembers only epoch 1, whose owner claims anew.
    @Sendable static func lostFollowing(_ mutations: Set<Mutation>) -> ClusterScenario {
        let scenario = ClusterScenario(mutations, chunk: 1000)
        scenario.hold { $0.from == 1 && $0.to == 2 && $0.isClaim }
        scenario.mayClaim(1)
        scenario.simulation.give(0, .release(scenario.journal))
        scenario.run { scenario.owner(1)?.phase == .active }
        scenario.append(3, at: 1)
        scenario.hold { $0.isBetween(0, 1) || ($0.from == 1 && $0.to == 2 && $0.isClaim) }
        scenario.run(2500)  // Only node 2 counts by now.
        scenario.losePower(2)
        scenario.hold { $0.from == 1 || $0.to == 1 }
        scenario.start(2, mayClaim: false)
        scenario.mayClaim(0)
        scenario.run(1500)
        scenario.release { _ in false }
        scenario.run(1000)
        return scenario
    }

    /// Node 2 follows epoch 2, and its disk is slow: what it renews meanwhile would be lost with the power.
    @Sendable static func lostRenewal(_ mutations: Set<Mutation>) -> ClusterScenario {
        let scenario = ClusterScenario(mutations, chunk: 1000)
        let slow = scenario.simulation.nodes[2]
        scenario.hold { $0.from == 1 && $0.to == 2 && $0.isClaim }
        slow.syncDelay = 60_000_000_000...60_000_000_001
        scenario.mayClaim(1)
        scenario.simulation.give(0, .release(scenario.journal))
        scenario.run { scenario.owner(1)?.phase == .active }
        scenario.hold { $0.isBetween(0, 1) || ($0.from == 1 && $0.to == 2 && $0.isClaim) }
        scenario.run(2500)  // Only node 2 counts by now, if it does.
        scenario.losePower(2)
        slow.syncDelay = 200_000...3_000_000
        scenario.hold { $0.from == 1 || $0.to == 1 }
        scenario.start(2, mayClaim: false)
        scenario.mayClaim(0)
        scenario.run(1500)
        scenario.release { _ in false }
        scenario.run(1000)
        return scenario
    }

    /// Node 0's pulses are late, and so is its timer: by then node 1 has begun a claim, which node 2 would grant.
    @Sendable static func renewedClaimant(_ mutations: Set<Mutation>) -> ClusterScenario {
        let scenario = ClusterScenario(mutations, chunk: 1000)
        scenario.hold { ($0.from == 0 && $0.isHeartbeat) || ($0.to == 1 && $0.isClaimAnswers) }
        scenario.run(1500)
        scenario.simulation.isTimerLate = [0]
        scenario.mayClaim(1)
        scenario.run { scenario.simulation.held.contains { $0.isClaimAnswers && $0.from == 2 } }
        if let pulse = scenario.simulation.held.last(where: { $0.isHeartbeat && $0.to == 1 }) {
            scenario.simulation.schedule(.deliver(pulse), after: 1000)
        }
        scenario.run(20)
        scenario.release { $0.isClaimAnswers }
        scenario.run(100)
        scenario.simulation.isTimerLate = []
        scenario.simulation.give(0, .tick)
        scenario.run(1000)
        return scenario
    }

    /// Raft's figure 8: frames of epoch 1 that only their owner had are on a majority at epoch 3, while a copy of epoch 2 would
    /// still win over them. Each message carries one frame.
    @Sendable static func oldFrame(_ mutations: Set<Mutation>) -> ClusterScenario {
        let scenario = ClusterScenario(mutations, chunk: 64)
        scenario.hold { $0.from == 0 && $0.isAppend }
        scenario.append(6, at: 0)
        scenario.run(20)
        scenario.end(0)
        scenario.hold { ($0.from == 0 || $0.from == 1) && $0.isAppend }
        scenario.mayClaim(1)
        scenario.run { scenario.owner(1) != nil }
        scenario.run(20)  // Its takeover is on its own disk.
        scenario.end(1, losesPower: true)
        scenario.release { _ in false }
        scenario.start(0, mayClaim: true)
        scenario.run { scenario.owner(0)?.phase == .active }
        scenario.start(1, mayClaim: false)
        scenario.run(1000)
        return scenario
    }

    /// Node 1 reads node 2's copy for epoch 2; meanwhile node 1 is taken for dead, and node 0 owns epoch 3.
    @Sendable static func lateFetch(_ mutations: Set<Mutation>) -> ClusterScenario {
        let scenario = withoutNode1(mutations) { $0.forgesDeath = true }
        scenario.start(0, mayClaim: false)
        scenario.run(50)
        scenario.hold { ($0.from == 1 && $0.to == 2) || ($0.to == 1 && !$0.isFetched && !$0.isProbe) }
        scenario.forgeDeath(of: 1, at: 0)
        scenario.forgeDeath(of: 1, at: 2)
        scenario.mayClaim(0)
        scenario.run { scenario.owner(0)?.phase == .active || scenario.simulation.nodes[1].core == nil }
        scenario.release { $0.isFetch }
        scenario.run(1000)
        return scenario
    }

    /// Node 2 grants with the only other copy of what is committed, and restarts with a flipped bit before it is read.
    @Sendable static func damagedFetch(_ mutations: Set<Mutation>) -> ClusterScenario {
        let scenario = withoutNode1(mutations) { $0.outlivesConnections = true }
        scenario.end(2)
        let node = scenario.simulation.nodes[2]
        if let count = node.disk[scenario.journal]?.durable.bytes.count {
            node.disk[scenario.journal]?.durable.bytes[count - 1] ^= 1
        }
        node.disk[scenario.journal]?.scan()
        scenario.start(2, mayClaim: false)
        scenario.run(20)
        scenario.release { $0.isFetch }
        scenario.run(1000)
        return scenario
    }

    /// What is committed is on nodes 0 and 2; node 0 is off, and node 1 was granted epoch 2. Its fetch is held.
    private static func withoutNode1(
        _ mutations: Set<Mutation>, _ change: (inout ClusterSimulation.Plan) -> Void
    ) -> ClusterScenario {
        let scenario = ClusterScenario(mutations, chunk: 1000, change)
        scenario.hold { $0.from == 0 && $0.to == 1 && $0.isAppend }
        scenario.append(6, at: 0)
        scenario.run(20)
        scenario.end(0)
        scenario.release { _ in false }
        scenario.hold(\.isFetch)
        scenario.mayClaim(1)
        scenario.run { scenario.simulation.held.contains(where: \.isFetch) }
        return scenario
    }

    /// Node 0 loses what it had not synced; node 2's word that it has those frames comes when others stand in their place.
    @Sendable static func oldAcknowledgement(_ mutations: Set<Mutation>) -> ClusterScenario {
        let scenario = ClusterScenario(mutations, chunk: 1000) { $0.outlivesConnections = true }
        let owner = scenario.simulation.nodes[0]
        scenario.hold { $0.isBetween(0, 1) || $0.isDurable }
        owner.syncDelay = 500_000_000...500_000_001
        scenario.append(8, at: 0)
        scenario.run(20)
        scenario.losePower(0)
        owner.syncDelay = 200_000...3_000_000
        let acknowledgements = scenario.simulation.held.filter { $0.isDurable && $0.from == 2 }
        scenario.release { _ in false }
        scenario.hold { $0.isBetween(0, 2) || $0.isAppend }
        scenario.start(0, mayClaim: true)
        scenario.run { scenario.owner(0) != nil }
        scenario.append(8, at: 0)
        scenario.run(20)
        for letter in acknowledgements { scenario.simulation.schedule(.deliver(letter), after: 1000) }
        scenario.run(20)
        scenario.release { _ in false }
        scenario.run(1000)
        return scenario
    }

    /// Node 0's lease is over and its timer is late: it grants epoch 2 to node 1, and hears then that node 2 had renewed.
    @Sendable static func ownShare(_ mutations: Set<Mutation>) -> ClusterScenario {
        let scenario = ClusterScenario(mutations, chunk: 1000, lease: .milliseconds(500))
        scenario.hold {
            ($0.from == 0 && $0.to == 1 && $0.isHeartbeat) || ($0.to == 0 && ($0.isPulseReply || $0.isAppend))
        }
        scenario.run(330)
        scenario.simulation.isTimerLate = [0]
        scenario.mayClaim(1)
        scenario.run { scenario.owner(1)?.phase == .active }
        scenario.release { $0.isPulseReply && $0.from == 2 }
        scenario.run(20)
        scenario.simulation.isTimerLate = []
        scenario.simulation.give(0, .tick)
        scenario.run(1000)
        return scenario
    }
}

@Suite("scenarios of the protocol", .timeLimited)
struct ClusterScenarioTests {
    @Test(
        "the protocol passes each, and not without the guard that it is about", arguments: ClusterScenarios.all.indices)
    func scenarios(index: Int) {
        let (mutation, name, run) = ClusterScenarios.all[index]
        let sound = run([])
        #expect(sound.violation == nil, "\(name)")
        let unsound = run([mutation])
        #expect(unsound.violation != nil, "\(name), without \(mutation.rawValue)")
        guard sound.violation != nil || unsound.violation == nil else { return }
        for line in (sound.violation == nil ? unsound : sound).simulation.story { print(line) }
    }

    /// Found by seed 357 of three nodes and 505 of five.
    @Test("an owner asks a replica that began anew until it answers: lost questions do not leave its damage for good")
    func lostQuestion() {
        let scenario = ClusterScenario([], chunk: 1000)
        let journal = scenario.journal
        let node = scenario.simulation.nodes[2]
        func isWhole() -> Bool { node.core?.journals[journal]?.copy.isUndamaged == true }
        scenario.end(2)
        if let count = node.disk[journal]?.durable.bytes.count {
            node.disk[journal]?.durable.bytes[count - 1] ^= 1
        }
        node.disk[journal]?.scan()
        // Longer than what tells it what is committed.
        scenario.hold { $0.from == 0 && $0.to == 2 && $0.isAppend }
        scenario.start(2, mayClaim: false)
        scenario.run(2000)
        #expect(scenario.simulation.held.count >= 2 && !isWhole())
        scenario.release { _ in false }
        scenario.run(3000)
        #expect(isWhole())
        #expect(scenario.owner(0)?.epoch == 1, "nothing else made it ask again")
        #expect(scenario.violation == nil)
    }
}
