package import Cluster
import Node
import Primitives

/// Nodes that return with outdated state, because their disk was reverted to a snapshot or they were down for a long time.
extension Simulation {
    func scheduleDiskReverts() {
        scheduleAtRandomIntervals(plan.duration / 4) { simulation in
            let machine = simulation.random.pick(simulation.machines)
            let snapshot = machine.disk.snapshot()
            simulation.scheduler.after(simulation.random.duration(.seconds(2)...(.seconds(20)))) {
                [unowned simulation] in
                simulation.revertIfDetectable(machine, to: snapshot)
            }
        }
    }

    /// Whether the reverted node has yet to hear from a witness, a peer that detects the revert (`protocol.md`, 'Reverted disk').
    /// Recovery is guaranteed only if a witness responds in time, so no new fault starts meanwhile.
    var isAwaitingRevertDetection: Bool { lastRevert.map { $0.disk.progress.highestLostMark < $0.lost } ?? false }

    /// Whether a drain restarted the reverted node before its slow disk had stored the witness's progress mark.
    var didRestartBeforeRevertDetection: Bool {
        isAwaitingRevertDetection && lastRevert.map { $0.machine.processNumber > $0.process } == true
    }

    /// A second witness makes the node distrust the copies that it has made since the revert. Faults that counted on such a copy
    /// may have damaged another one meanwhile.
    func hasLateWitnessCostMajority(of journal: JournalID, at machine: Machine) -> Bool {
        machine.disk.revertDetectionCount > 1
            && journalOracles[journal]?.retainsMajority { disks[$0]?.isIntact(journal) != true } == false
    }

    private func revertIfDetectable(_ machine: Machine, to snapshot: SimulatedDisk) {
        let witnesses = liveMachines.filter { $0 !== machine && !$0.isDraining && !$0.isWaitingForClients }
        guard !areFaultsHealed, !isAwaitingRevertDetection, mayDamageReplica(machine.replica),
            snapshot.revertCount == machine.disk.revertCount,
            snapshot.clusterVersion == machine.disk.clusterVersion, let saved = snapshot.progress.lastMarksOfRuns.last,
            let seen = witnesses.compactMap({ $0.disk.progress.lastMarksByPeer[machine.replica] }).max(), seen > saved,
            seen > machine.disk.progress.highestLostMark
        else { return }
        network.heal()
        revert(machine, to: snapshot)
        lastRevert = (machine, machine.processNumber + 1, snapshot, seen)
        for other in machines where other !== machine { resume(other) }
        boot(machine)
    }

    /// Kills the node and replaces its disk by the snapshot. The node stays down.
    func revert(_ machine: Machine, to snapshot: SimulatedDisk) {
        countFault(.revertedDisk)
        logTrace("\(machine.name) is reverted to a snapshot")
        killProcess(machine, losing: .nothing, restarts: false)
        snapshot.revertCount += 1
        snapshot.revertedJournals = Set(journalOracles.keys)
        snapshot.changedJournals = Set(journalOracles.keys)
        machine.disk = snapshot
        disks[machine.replica] = snapshot
    }

    func injectLongAbsence() {
        guard machines.allSatisfy(\.isRunningUnpaused) else { return }
        countFault(.longAbsence)
        let machine = random.pick(machines)
        logTrace("\(machine.name) goes away")
        killProcess(machine, losing: .nothing, restarts: false)
        scheduler.after(random.duration(.seconds(10)...(.seconds(40)))) { [unowned self] in boot(machine) }
    }

    // MARK: Scenarios

    /// Node a accepts a message while b is down, and is then reverted. The only intact copy is on c, which responds late.
    package static func revertWithStalePeerScenario(_ mutations: Set<Mutation> = []) -> Simulation {
        let simulation = makeThreeNodeCluster(mutations)
        let snapshot = simulation.machines[0].disk.snapshot()
        simulation.kill(1)
        simulation.queueMessages(at: 0)
        simulation.revert(simulation.machines[0], to: snapshot)
        simulation.pause(2, for: .milliseconds(1500))
        for node in [0, 1] { simulation.start(node) }
        return simulation.runAndSettle(after: .seconds(5))
    }

    /// Node a accepts a message while b is down, and is then reverted. Node c tells a of the revert and dies, leaving only b.
    ///
    /// - Parameter forgetsJournal: Whether the snapshot is older than the message's journal, and so has no copy of it.
    package static func revertWithoutCopyScenario(forgetsJournal: Bool, _ mutations: Set<Mutation> = []) -> Simulation {
        let simulation = makeThreeNodeCluster(mutations)
        let (machine, snapshot) = (simulation.machines[0], simulation.machines[0].disk.snapshot())
        if forgetsJournal {
            simulation.kill(0)
            simulation.start(0)
            simulation.run(for: .seconds(3))
        }
        simulation.kill(1)
        simulation.queueMessages(at: 0)
        simulation.revert(machine, to: snapshot)
        simulation.start(0)
        _ = simulation.run(until: { simulation.status(of: 0)?.problems.contains { $0.kind == .diskReverted } == true })
        simulation.kill(2)
        simulation.start(1)
        return simulation.runAndSettle(after: .seconds(10))
    }

    /// Nodes a and b accept a message while c is down. The files of a come back empty, and b starts last.
    package static func emptiedFileScenario(_ mutations: Set<Mutation> = []) -> Simulation {
        let simulation = makeThreeNodeCluster(mutations)
        simulation.kill(2)
        simulation.queueMessages(at: 0)
        for node in [0, 1] { simulation.kill(node) }
        let disk = simulation.machines[0].disk
        for journal in disk.files.keys.sorted() { disk.shorten(journal, to: 0) }
        for node in [0, 2] { simulation.start(node) }
        simulation.run(for: .seconds(10))
        simulation.start(1)
        return simulation.runAndSettle(after: .seconds(10))
    }

    /// Node a is reverted to a snapshot with a queued message, whose journal the other nodes have since retired and forgotten.
    package static func revertPastRetirementScenario(_ mutations: Set<Mutation> = []) -> Simulation {
        let simulation = makeThreeNodeCluster(mutations)
        simulation.queueMessages(at: 0)
        let snapshot = simulation.machines[0].disk.snapshot()
        simulation.deliverAndRetireJournals()
        simulation.revert(simulation.machines[0], to: snapshot)
        simulation.start(0)
        return simulation.runAndSettle(after: .seconds(10))
    }

    /// Repairs the upstream and restarts each node, so that the journals that are open now finish and are forgotten.
    func deliverAndRetireJournals() {
        setFaults("up1", [:])
        for node in machines.indices {
            kill(node)
            start(node)
            run(for: .seconds(10))
        }
    }

    private func queueMessages(at node: Int) {
        setFaults("up1", [.refuseConnect: 1])
        send(to: ["r@example.net"], at: node)
        run(for: .seconds(3))
    }

    private func runAndSettle(after time: Duration) -> Simulation {
        run(for: time)
        healAndRunToCompletion()
        return self
    }
}

extension SimulatedDisk {
    /// A copy of the disk's current contents, like a snapshot of a running virtual machine.
    func snapshot() -> SimulatedDisk {
        let copy = SimulatedDisk(id: id, number: number)
        (copy.files, copy.framesBeforeCompaction, copy.promises, copy.tombstones) = (
            files, framesBeforeCompaction, promises, tombstones
        )
        (copy.knownPeers, copy.encodedClusterRecords, copy.clusterVersion, copy.isNewCluster) = (
            knownPeers, encodedClusterRecords, clusterVersion, isNewCluster
        )
        (copy.progress, copy.revertCount, copy.damagedJournalsWithoutFile) = (
            progress, revertCount, damagedJournalsWithoutFile
        )
        (copy.acknowledgedEpochs, copy.suppressions) = (acknowledgedEpochs, suppressions)
        return copy
    }
}
