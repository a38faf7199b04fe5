package import Cluster
import Node
import Primitives

/// Scripted runs that detect the mutants (disabled safety checks) that random runs detect too rarely.
extension Simulation {
    /// Runs the scenario that detects this mutant; nil if the mutant has none, because random runs detect it.
    package static func scenario(without mutant: String) -> Simulation? {
        switch Mutation(rawValue: mutant) {
        case .dotWithoutLease:
            ownerPauseDelays.lazy.map { ownerResumesAfterLeaseExpiry([.dotWithoutLease], stoppedAfter: $0) }.first {
                $0.violation != nil
            }
        case .changeInTakeover: overlappingReplicaSetChanges([.changeInTakeover])
        case .joiningVotes: interruptedCopyScenario([.joiningVotes])
        case .halfWithoutRemoved: diskLossDuringRemovalScenario([.halfWithoutRemoved])
        case .lateOutcomeIgnored: lateOutcomeScenario([.lateOutcomeIgnored])
        case .lateOutcomeWrongEpoch: lateRefusalScenario([.lateOutcomeWrongEpoch])
        case .releasedResent: journalReleasedBeforeDotReply([.releasedResent])
        case .noWitnessWait: revertWithStalePeerScenario([.noWitnessWait])
        case .revertedVotes: revertWithoutCopyScenario(forgetsJournal: false, [.revertedVotes])
        case .revertedJournalUnknown: revertWithoutCopyScenario(forgetsJournal: true, [.revertedJournalUnknown])
        case .revertedJournalRevived: revertPastRetirementScenario([.revertedJournalRevived])
        case .shortFileWhole: emptiedFileScenario([.shortFileWhole])
        case .noEgressHandover: strandedMessageScenario([.noEgressHandover])
        case .checkpointInStream: streamCompactionScenario([.checkpointInStream])
        case .checkpointIgnored: compactedOutcomeScenario([.checkpointIgnored])
        case .eventsUncollected, .notesUnlisted:
            (1...20).lazy.map { eventCollectionScenario(seed: $0, nodes: 3, mutant: mutant) }.first {
                $0.violation != nil
            }
        case .cursorForgotten, .cursorUnchecked:
            (1...40).lazy.map { producerScenario(seed: $0, nodes: 3, mutant: mutant) }.first { $0.violation != nil }
        case .minorityAccepts, .minorityForgets, .forgottenAwaited, .zonesUnbalanced:
            (1...200).lazy.map { MembershipRun.run(seed: $0, nodes: $0 % 2 == 0 ? 3 : 5, mutant: mutant) }
                .first { $0.violation != nil }
        case .releaseEndsAll, .stopsCheckedOnce, .cancelLeavesKept:
            (1...100).lazy.map { StopRun.run(seed: $0, mutant: mutant) }.first { $0.violation != nil }
        case .unansweredUnlisted:
            delaysWithinAccept.lazy.map { deathBeforeReplyScenario(after: $0, [.unansweredUnlisted]) }.first {
                $0.violation != nil
            }
        case .twinUnlisted: lostReplyScenario(retryAt: 1, [.twinUnlisted])
        case .versionUnready:
            (1...40).lazy.map { slowDiskFinalizeScenario([.versionUnready], seed: $0) }.first { $0.violation != nil }
        default: nil
        }
    }

    static func makeThreeNodeCluster(
        _ mutations: Set<Mutation> = [], seed: UInt64 = 5, _ change: (inout Plan) -> Void = { _ in }
    ) -> Simulation {
        var configuration = Plan.configuration(upstreams: 1, seed: seed)
        configuration.replicas = 3
        configuration.lease = .seconds(2)
        configuration.retry = [.seconds(2)]
        configuration.mutations = mutations
        var plan = Plan(seed: seed, duration: .zero, messages: 0, configuration: configuration)
        plan.nodes = 3
        change(&plan)
        let simulation = Simulation(plan)
        simulation.start()
        simulation.run(for: .seconds(3))
        return simulation
    }

    package static let delaysWithinAccept = (0..<30).map { Duration.microseconds(200 * $0) }

    /// The owner dies while it accepts a message. A client without a reply may send it again, in a form that no node recognises.
    package static func deathBeforeReplyScenario(after delay: Duration, _ mutations: Set<Mutation> = []) -> Simulation {
        let simulation = makeThreeNodeCluster(mutations)
        guard let id = simulation.send(to: ["r@example.net"]) else { return simulation }
        simulation.run(for: delay)
        simulation.kill(0)
        simulation.run(for: .seconds(10))
        if let message = simulation.oracle.messages[id], message.answer == .unknown,
            simulation.deliveryCount(of: id) > 0, !message.recipients[0].isMarkedUncertain
        {
            simulation.fail("I16: \(id.abbreviation) was delivered without a 250 to its client, and it is not listed")
        }
        return simulation
    }

    /// A `250` is lost on its way, which no node can notice, and the client sends its message again.
    package static func lostReplyScenario(retryAt node: Int, _ mutations: Set<Mutation> = []) -> Simulation {
        let simulation = makeThreeNodeCluster(mutations) { $0.nodes = 5 }
        guard let id = simulation.send(to: ["r@example.net"]) else { return simulation }
        simulation.run(for: .seconds(1))
        simulation.sendAgain(id, at: node)
        simulation.run(for: .seconds(4))
        simulation.checkDuplicatesAreMarked()
        return simulation
    }

    /// The owner of a journal with four replicas adds a fifth, in a frame that only the owner and the new replica have. The next
    /// owner adds a different replica. If it were allowed to do so before a frame of its own epoch is committed, the two replica
    /// sets would have disjoint majorities (Ongaro 2015).
    package static func overlappingReplicaSetChanges(_ mutations: Set<Mutation> = []) -> Simulation? {
        let simulation = makeThreeNodeCluster(mutations) { plan in
            plan.nodes = 6
            plan.configuration.replicas = 5
        }
        guard let (journal, chronicle) = simulation.queueUndeliverableMessage(),
            let lost = simulation.machines.last(where: { chronicle.replicas.contains($0.replica) })
        else { return nil }
        simulation.wipe(lost.index)
        let others = Set(1..<6).subtracting([lost.index])
        guard simulation.run(until: { chronicle.replicas.count == 4 }) else { return nil }
        simulation.cutOff(others)
        guard simulation.run(until: { chronicle.ownerReplicaSet.count == 5 }) else { return nil }
        let epoch = chronicle.newestEpoch ?? 0
        var voters: [Machine] = []
        let isClaimed = simulation.run {
            voters = simulation.machines.filter {
                others.contains($0.index) && $0.disk.acknowledgedEpochs[journal] ?? 0 > epoch
            }
            return voters.count == 2
        }
        guard isClaimed else { return nil }
        // One of the voters receives nothing that the next owner writes.
        for other in others { simulation.network.isCut[other][voters[0].index] = true }
        simulation.run(for: .seconds(10))
        simulation.cutOff([])
        simulation.run(for: .seconds(10))
        return simulation
    }

    /// One of three replicas is removed, in a frame that only the owner has. The remaining peer gets a new disk, although its old
    /// one could still come back. Then the removed replica restarts with its copy.
    package static func diskLossDuringRemovalScenario(_ mutations: Set<Mutation> = []) -> Simulation? {
        let simulation = makeThreeNodeCluster(mutations) { plan in
            plan.nodes = 4
            plan.configuration.healAfter = .seconds(5)
        }
        guard let (_, chronicle) = simulation.queueUndeliverableMessage() else { return nil }
        let members = simulation.machines.dropFirst().filter { chronicle.replicas.contains($0.replica) }
        simulation.kill(members[0].index)
        guard simulation.run(until: { chronicle.ownerReplicaSet.count == 2 }) else { return nil }
        simulation.wipe(members[1], keepsFormer: true)
        simulation.run(for: .seconds(5))
        simulation.start(members[0].index)
        simulation.run(for: .seconds(20))
        return simulation
    }

    /// The owner loses its connection to a replaced node just as it starts to copy a journal there. That node must not
    /// become a member yet, or `baton status` would count a copy that does not exist.
    package static func interruptedCopyScenario(_ mutations: Set<Mutation> = []) -> Simulation? {
        let simulation = makeThreeNodeCluster(mutations)
        guard let (journal, chronicle) = simulation.queueUndeliverableMessage() else { return nil }
        let (owner, replaced) = (simulation.machines[0], simulation.machines[2])
        simulation.wipe(replaced.index)
        guard simulation.run(until: { owner.node?.owner(of: journal)?.joining != nil }) else { return nil }
        simulation.network.isCut[owner.index][replaced.index] = true
        simulation.run(for: .seconds(1))
        if chronicle.ownerReplicaSet.contains(replaced.replica), replaced.disk.files[journal]?.frames.isEmpty != false {
            simulation.fail("\(replaced.name) is a member of \(journal.abbreviation) without a copy")
        }
        simulation.cutOff([])
        simulation.run(for: .seconds(20))
        return simulation
    }

    /// Queues a message that cannot be delivered, and slows the network so that a scenario can act between two protocol
    /// steps.
    private func queueUndeliverableMessage() -> (JournalID, JournalOracle)? {
        network.delay = .milliseconds(5)...(.milliseconds(6))
        setFaults("up1", [.refuseConnect: 1])
        guard let id = send(to: ["r@example.net"]) else { return nil }
        run(for: .seconds(1))
        guard let journal = oracle.messages[id]?.journals.last, let chronicle = journalOracles[journal] else {
            return nil
        }
        return (journal, chronicle)
    }

    /// Runs until the condition holds. Returns false if it does not hold within a simulated minute.
    func run(until condition: () -> Bool) -> Bool {
        for _ in 0..<60_000 {
            if condition() { break }
            run(for: .milliseconds(1))
        }
        return condition()
    }

    /// The delays after which `ownerResumesAfterLeaseExpiry` pauses the owner. They cover the stages of its SMTP dialogue.
    package static let ownerPauseDelays: [Duration] = (0..<12).map { .milliseconds(1300 + 60 * $0) }

    /// The owner is paused in an SMTP dialogue, with its attempt committed, and resumes long after its lease has
    /// expired.
    package static func ownerResumesAfterLeaseExpiry(_ mutations: Set<Mutation> = [], stoppedAfter stop: Duration)
        -> Simulation
    {
        let simulation = makeThreeNodeCluster(mutations) {
            $0.upstreamLatency = .milliseconds(200)...(.milliseconds(300))
        }
        simulation.send(to: ["r@example.net"])
        simulation.run(for: stop)
        simulation.pause(0, for: .seconds(5))
        simulation.run(for: .seconds(20))
        return simulation
    }

    /// An owner is partitioned after its final dot, and gets the upstream's reply after it has rejoined. Its late
    /// outcome must resolve the message that its successor holds as uncertain.
    package static func lateOutcomeScenario(_ mutations: Set<Mutation> = []) -> Simulation {
        let simulation = makeThreeNodeCluster(mutations) { $0.configuration.uncertain = .hold }
        simulation.setFaults("up1", [.dotSlow: 1])
        simulation.finalDotReplyDelay = .seconds(8)
        simulation.send(to: ["r@example.net"])
        simulation.run(for: .milliseconds(500))
        simulation.cutOff([0])
        simulation.run(for: .seconds(6))
        simulation.cutOff([])
        simulation.run(for: .seconds(10))
        simulation.checkLateOutcomesUsed()
        return simulation
    }

    /// A drain times out before the upstream has answered a final dot. The next owner must wait for that answer.
    package static func journalReleasedBeforeDotReply(_ mutations: Set<Mutation> = []) -> Simulation {
        let simulation = makeThreeNodeCluster(mutations)
        simulation.setFaults("up1", [.dotSlow: 1])
        simulation.finalDotReplyDelay = .seconds(8)
        simulation.send(to: ["r@example.net"])
        simulation.run(for: .milliseconds(500))
        // Drain without a signal, so that the process keeps running.
        for event in [NodeEvent.drain, .drainTimedOut] { simulation.enqueueEvent(simulation.machines[0], event) }
        simulation.processInbox(simulation.machines[0])
        simulation.run(for: .seconds(20))
        return simulation
    }

    /// The operator releases a message that was held as uncertain after a takeover, and the new owner's attempt goes unanswered.
    /// The upstream's late reply to the former owner must not count as the result of the new attempt, so the message stays held.
    package static func lateRefusalScenario(_ mutations: Set<Mutation> = []) -> Simulation? {
        // With `dotUnanswered`, the upstream randomly closes the connection or stays silent. Find a seed in which it closes.
        (1...20).lazy.map { lateRefusalScenario(mutations, seed: $0) }.first { $0 != nil } ?? nil
    }

    private static func lateRefusalScenario(_ mutations: Set<Mutation>, seed: UInt64) -> Simulation? {
        let simulation = makeThreeNodeCluster(mutations, seed: seed) { $0.configuration.uncertain = .hold }
        simulation.setFaults("up1", [.dotPermanent: 1])
        simulation.finalDotReplyDelay = .seconds(15)
        guard let id = simulation.send(to: ["r@example.net"]) else { return nil }
        simulation.run(for: .milliseconds(500))
        simulation.cutOff([0])
        simulation.run(for: .seconds(6))
        simulation.setFaults("up1", [.dotUnanswered: 1])
        simulation.issueCommand(.release, id)
        simulation.run(for: .seconds(2))
        simulation.cutOff([])
        simulation.run(for: .seconds(3))
        guard let owner = simulation.owner(of: id), owner != 0, let message = simulation.oracle.messages[id],
            message.isHeld, message.attempts.count == 2,
            simulation.oracle.unansweredAttempts.contains(message.attempts[1])
        else { return nil }
        simulation.run(for: .seconds(10))
        guard !simulation.machines[owner].lateOutcomes.isEmpty || simulation.totals.lateOutcomes > 0 else { return nil }
        if simulation.isFinished(id) {
            simulation.fail("I7: \(id) is bounced for a former owner's attempt while a later one's fate is unknown")
        }
        return simulation
    }

    /// Checks that no recipient is still held although its owner has received a late outcome for it.
    func checkLateOutcomesUsed() {
        for id in oracle.messageIDsInOrder {
            guard let message = oracle.messages[id], message.isHeld, !message.isDamaged,
                let journal = message.journals.last, let machine = owner(of: journal),
                let epoch = machine.node?.owner(of: journal)?.epoch, machine.lastTransactionEpochs[id] != epoch
            else { continue }
            for (number, address) in oracle.recipients(of: id, in: journal).enumerated() {
                let place = LateOutcomeKey(journal: journal, message: id, recipient: UInt32(number))
                guard let late = machine.lateOutcomes[place], late.epoch < epoch,
                    let index = message.index(of: address), message.recipients[index].isHeld,
                    message.attempts.contains(where: {
                        oracle.attempts[$0]?.pendingRecipients.contains(address) == true
                    })
                else { continue }
                fail("I7: \(id) to \(text(address)) is held, and its outcome came late, but it came")
            }
        }
    }
}
