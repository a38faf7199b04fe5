import Cluster
import Node
import Primitives

/// Injects faults of the network, and of the processes and disks of a cluster (`protocol.md`, 'Faults to inject').
extension Simulation {
    func scheduleClusterFaults() {
        let every = plan.meanClusterFaultInterval
        let kinds: [(Fault, (Simulation) -> Void)] = [
            (.pause, { $0.pauseRandomMachine() }), (.isolation, { $0.isolateRandomMachine() }),
            (.oneWayCut, { $0.injectOneWayPartition() }),
            (.partialCut, { $0.cutRandomLinks() }), (.slowNetwork, { $0.toggleNetworkFault(.slowNetwork) }),
            (.lossyNetwork, { $0.toggleNetworkFault(.lossyNetwork) }),
            (.repeatingNetwork, { $0.toggleNetworkFault(.repeatingNetwork) }),
            (.disorder, { $0.toggleNetworkFault(.disorder) }), (.resetConnections, { $0.resetRandomConnections() }),
            (.slowDisk, { $0.slowRandomDisk() }), (.wipedDisk, { $0.wipeRandomDisk() }),
            (.formerDisk, { $0.restoreFormerDisk() }),
            (.drainByRecord, { $0.drainViaClusterRecord() }), (.rollingRestart, { $0.startRollingRestart() }),
            (.wholeOutage, { $0.killAll() }),
            (.forgedDeath, { simulation in simulation.forgeDeath(of: simulation.random.pick(simulation.machines)) }),
        ]
        let on = kinds.filter { plan.faults.contains($0.0) }
        guard !on.isEmpty else { return }
        // Inject one enabled fault at a time. A partition lasts until the network next changes.
        scheduleAtRandomIntervals(every) { simulation in
            simulation.random.pick(on).1(simulation)
        }
        scheduleAtRandomIntervals(every * 2) { simulation in
            simulation.logTrace("the network is mended")
            simulation.network.removePartitions()
        }
    }

    // MARK: Processes

    private func pauseRandomMachine() {
        guard let machine = liveMachines.isEmpty ? nil : random.pick(liveMachines) else { return }
        pause(machine, for: random.duration(acrossOrdersOf: .milliseconds(20)...(.seconds(10))))
    }

    /// Pauses a process as SIGSTOP does: its connections stay open, and its events wait.
    func pause(_ machine: Machine, for time: Duration) {
        guard machine.isRunningUnpaused else { return }
        countFault(.pause)
        logTrace("\(machine.name) is stopped for \(time)")
        machine.pause()
        for other in machines where other !== machine { timeOut(other, machine) }
        let process = machine.processNumber
        scheduler.after(time) { [unowned self] in if machine.processNumber == process { resume(machine) } }
    }

    func resume(_ machine: Machine) {
        guard machine.isPaused else { return }
        logTrace("\(machine.name) goes on")
        machine.nextTick = nil
        machine.resume()
        enqueueEvent(machine, .tick)
    }

    private func startRollingRestart() {
        countFault(.rollingRestart)
        let first = random.number(0...machines.count - 1)
        continueRollingRestart(Array(machines[first...]) + Array(machines[..<first]))
    }

    /// Drains and restarts the machines one at a time, each only after all machines are up again.
    private func continueRollingRestart(_ rest: [Machine]) {
        guard let machine = rest.first, !areFaultsHealed else { return }
        guard machines.allSatisfy(\.isRunningUnpaused) else {
            scheduler.after(.milliseconds(500)) { [unowned self] in continueRollingRestart(rest) }
            return
        }
        drain(machine)
        scheduler.after(.seconds(1)) { [unowned self] in continueRollingRestart(Array(rest.dropFirst())) }
    }

    private func killAll() {
        countFault(.wholeOutage)
        logTrace("all at once")
        let kind = random.pick([Fault.kill, .powerLoss])
        for machine in machines { crash(kind, machine) }
    }

    private func drainViaClusterRecord() {
        let candidates = liveMachines
        guard !candidates.isEmpty else { return }
        countFault(.drainByRecord)
        let machine = random.pick(machines)
        write(record: "drain/\(machine.name)", Array("somebody".utf8), at: random.pick(candidates))
        scheduler.after(random.duration(.seconds(2)...(.seconds(15)))) { [unowned self] in
            guard !areFaultsHealed, let writer = liveMachines.first else { return }
            write(record: "drain/\(machine.name)", nil, at: writer)
        }
    }

    // MARK: The network

    private func isolateRandomMachine() {
        countFault(.isolation)
        network.removePartitions()
        let alone = random.number(0...machines.count - 1)
        logTrace("\(machines[alone].name) is cut off")
        for other in machines.indices where other != alone {
            network.isCut[alone][other] = true
            network.isCut[other][alone] = true
        }
        timeOutPartitionedConnections()
    }

    private func injectOneWayPartition() {
        countFault(.oneWayCut)
        network.removePartitions()
        let one = random.number(0...machines.count - 1)
        logTrace("one-way cuts around \(machines[one].name)")
        for other in machines.indices where other != one && random.chance(0.7) {
            if random.chance(0.5) { network.isCut[one][other] = true } else { network.isCut[other][one] = true }
        }
        timeOutPartitionedConnections()
    }

    private func cutRandomLinks() {
        countFault(.partialCut)
        logTrace("partial cuts")
        for a in machines.indices {
            for b in machines.indices where a != b { network.isCut[a][b] = random.chance(0.25) }
        }
        timeOutPartitionedConnections()
    }

    /// Starts the timeouts of the connections across a partition.
    private func timeOutPartitionedConnections() {
        for a in machines { for b in machines where network.isCut[b.index][a.index] { timeOut(a, b) } }
    }

    private func toggleNetworkFault(_ fault: Fault) {
        countFault(fault)
        let isOn = random.chance(0.7)
        switch fault {
        case .slowNetwork:
            network.stragglerProbability = isOn ? random.pick([0.02, 0.1]) : 0
            network.maximumStragglerDelay = random.pick([.milliseconds(100), .milliseconds(400), .milliseconds(1500)])
        case .lossyNetwork: network.lossProbability = isOn ? random.pick([0.01, 0.2]) : 0
        case .repeatingNetwork: network.duplicationProbability = isOn ? random.pick([0.02, 0.2]) : 0
        default: network.reordersMessages = isOn
        }
        logTrace("\(fault.rawValue): \(isOn ? "on" : "off")")
    }

    private func resetRandomConnections() {
        countFault(.resetConnections)
        resetConnections(of: random.pick(machines))
    }

    private func slowRandomDisk() {
        let machine = random.pick(machines)
        countFault(.slowDisk)
        machine.maximumSyncTime = random.chance(0.5) ? .milliseconds(150) : .milliseconds(10)
        logTrace("a sync of \(machine.name) takes up to \(machine.maximumSyncTime)")
    }

    // MARK: Disks

    /// Whether this replica may be damaged or lost: every journal must keep an intact majority.
    func mayDamageReplica(_ replica: ReplicaID) -> Bool {
        journalOracles.values.allSatisfy { mayDamageReplica(replica, $0) }
    }

    private func mayDamageReplica(_ replica: ReplicaID, _ chronicle: JournalOracle) -> Bool {
        guard chronicle.replicas.contains(replica) || chronicle.ownerReplicaSet.contains(replica) else { return true }
        // Every replica has deleted its copy of the retired journal, so it needs no majority.
        if chronicle.isRetired, !chronicle.replicas.contains(where: { disks[$0]?.files[chronicle.id] != nil }) {
            return true
        }
        return chronicle.retainsMajority { other in
            if other == replica { return true }
            guard let machine = machines.first(where: { $0.replica == other }) else { return true }
            return !machine.disk.isIntact(chronicle.id)
        }
    }

    /// Whether a crash may leave a torn write at the end of this copy, which then counts as damaged until it has caught up. Tearing
    /// is safe while all copies exist, because a claim that every replica grants succeeds even if some copies are damaged.
    func mayLeaveTornWrite(_ id: JournalID, of machine: Machine) -> Bool {
        guard machines.count > 1, let chronicle = journalOracles[id] else { return true }
        let isComplete = chronicle.replicas.allSatisfy { replica in machines.contains { $0.replica == replica } }
        return isComplete || mayDamageReplica(machine.replica, chronicle)
    }

    /// Flips bits in some of the machine's copies or shortens them, but only of journals that have enough other copies.
    func corruptRandomCopies(_ machine: Machine) {
        for id in machine.disk.files.keys.sorted() where random.chance(0.5) {
            guard let chronicle = journalOracles[id], mayDamageReplica(machine.replica, chronicle),
                let offset = machine.disk.flipBits(id, &random)
            else { continue }
            logTrace("bits flip in \(machine.name)'s \(id.abbreviation) at \(offset)")
            // Sometimes the file loses the bad frame and all after it, which leaves nothing for the scan to find.
            if offset.isMultiple(of: 3), machine.disk.shorten(id, to: machine.disk.files[id]?.frames.last?.end ?? 0) {
                logTrace("\(machine.name)'s \(id.abbreviation) is shortened")
            }
        }
    }

    private func wipeRandomDisk() {
        let candidates = machines.filter { $0.isUp && mayDamageReplica($0.replica) }
        guard lastDiskNumber < 50, !candidates.isEmpty else { return }
        let machine = random.pick(candidates)
        wipe(machine, keepsFormer: plan.faults.contains(.formerDisk))
        guard machine.formerDisk == nil, random.chance(0.5) else { return }
        // The operator runs `baton node forget` for the lost disk, during or after the repair of its copies.
        scheduler.after(random.duration(.milliseconds(500)...(.seconds(20)))) { [unowned self] in
            // Run the command on a node that already knows the new disk. Another node might forget the new disk instead, which
            // would exclude the wiped node permanently.
            let tellers = liveMachines.filter { teller in
                teller !== machine
                    && teller.withNode { $0.live(at: teller.now(scheduler.now)) }?.contains(machine.replica) == true
            }
            guard !areFaultsHealed, let teller = tellers.first else { return }
            forget(machine.name, at: teller.index)
        }
    }

    /// Restarts the machine with an empty disk. With `keepsFormer`, the old disk is kept and may return later.
    func wipe(_ machine: Machine, keepsFormer: Bool) {
        countFault(.wipedDisk)
        logTrace("\(machine.name) gets an empty disk")
        killProcess(machine, losing: .nothing)
        if let shelved = machine.formerDisk { discard(shelved, of: machine) }
        if plan.configuration.mutations.contains(.lostDiskVotes) {
            // The mutant reuses the disk id, as if a replica were identified by its node alone.
            machine.disk = SimulatedDisk(id: machine.disk.id, number: machine.disk.number)
            disks[machine.replica] = machine.disk
            return machine.disk.changedJournals.formUnion(journalOracles.keys)
        }
        machine.formerDisk = keepsFormer ? machine.disk : nil
        if !keepsFormer { discard(machine.disk, of: machine) }
        machine.disk = newDisk(of: machine.name)
    }

    private func discard(_ disk: SimulatedDisk, of machine: Machine) {
        let replica = ReplicaID(node: machine.name, disk: disk.id)
        disks[replica] = nil
        lostDiskNumbers[replica] = disk.number
    }

    private func restoreFormerDisk() {
        let candidates = machines.filter { $0.isUp && $0.formerDisk != nil && mayDamageReplica($0.replica) }
        guard !candidates.isEmpty else { return wipeRandomDisk() }
        countFault(.formerDisk)
        let machine = random.pick(candidates)
        guard let former = machine.formerDisk else { return }
        logTrace("\(machine.name) gets its former disk back")
        killProcess(machine, losing: .nothing)
        machine.formerDisk = machine.disk
        machine.disk = former
    }
}
