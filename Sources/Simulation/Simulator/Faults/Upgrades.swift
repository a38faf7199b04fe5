import Cluster
import Node
import Primitives

/// Simulates clusters that mix the current build with a pretended next one. A build is represented by the cluster versions that it can
/// read (`VersionGate`). Everything that a node writes or sends counts as data of its active version, and must never reach a build
/// that cannot read that version.
extension Simulation {
    package static let currentVersion = VersionGate.readableVersions.upperBound
    package static let nextVersion = currentVersion + 1
    package static let currentBuildVersions = currentVersion...currentVersion
    package static let nextBuildVersions = currentVersion...nextVersion

    /// Upgrades the nodes at random times and downgrades some again, while operators try to finalize the next version.
    func scheduleUpgrades() {
        guard plan.hasMixedVersions else { return }
        for machine in machines {
            if !random.chance(0.7) { machine.installedBuildVersions = Simulation.nextBuildVersions }
            let when = random.duration(.zero...plan.duration)
            scheduler.after(when) { [unowned self] in switchBuild(machine, to: Simulation.nextBuildVersions) }
            guard random.chance(0.3) else { continue }
            scheduler.after(random.duration(.zero...plan.duration)) { [unowned self] in
                if !areFaultsHealed { switchBuild(machine, to: Simulation.currentBuildVersions) }
            }
        }
        scheduleAtRandomIntervals(plan.duration / 4) { simulation in
            if !simulation.liveMachines.isEmpty {
                simulation.finalize(at: simulation.random.pick(simulation.liveMachines))
            }
        }
    }

    /// Installs another build, and restarts the process by a drain or a kill.
    func switchBuild(_ machine: Machine, to build: ClosedRange<UInt32>) {
        guard machine.installedBuildVersions != build else { return }
        logTrace("\(machine.name) gets the build that reads \(build)")
        totals.buildSwitches += 1
        machine.installedBuildVersions = build
        if random.chance(0.5), machine.isRunningUnpaused {
            drain(machine)
        } else {
            killProcess(machine, losing: .nothing)
        }
    }

    private func finalize(at machine: Machine) {
        let ticket = makeTicket()
        machine.recordTickets[ticket] = Simulation.finalizeTicketLabel
        enqueueEvent(machine, .finalizeVersion(ticket, version: Simulation.nextVersion, reason: Array("somebody".utf8)))
    }

    static let finalizeTicketLabel = "finalize"

    /// Upgrades all machines, and retries finalizing until the next version is active.
    func completeUpgrade() {
        guard plan.hasMixedVersions else { return }
        for machine in machines { switchBuild(machine, to: Simulation.nextBuildVersions) }
        finishFinalizing()
    }

    private func finishFinalizing() {
        guard violation == nil, !isFinalized else { return }
        if let machine = machines.first(where: \.isRunningUnpaused) { finalize(at: machine) }
        scheduler.after(.seconds(2)) { [unowned self] in finishFinalizing() }
    }

    /// Whether the next version is active on every node. It is always true unless the plan mixes builds.
    var isFinalized: Bool {
        !plan.hasMixedVersions
            || machines.allSatisfy { $0.withNode { $0.mayWrite(Simulation.nextVersion) } == true }
    }

    /// Whether the installed build can start on this disk. If it is too old, the operator upgrades it and starts again.
    func mayBoot(_ machine: Machine) -> Bool {
        guard machine.installedBuildVersions.upperBound < machine.disk.clusterVersion else { return true }
        logTrace("\(machine.name) does not start: its disk is marked with version \(machine.disk.clusterVersion)")
        machine.installedBuildVersions = Simulation.nextBuildVersions
        bootSoon(machine, within: plan.maximumDowntime)
        return false
    }

    /// Checks that the running build can read a frame that it receives or finds on its disk.
    func checkReadable(_ place: JournalOracle.FramePosition, of journal: JournalID, _ machine: Machine) {
        guard let version = journalOracles[journal]?.writtenFrames[place]?.version,
            version > machine.readableVersions.upperBound
        else {
            return
        }
        fail(
            "\(machine.name), which reads \(machine.readableVersions), has a frame of version \(version) in \(journal.abbreviation)"
        )
    }

    // MARK: Versions on peer connections

    /// Whether two nodes have the same active version, and so may connect. A node with the lower version is told the higher one.
    func negotiateVersion(_ a: Machine, _ b: Machine) -> Bool {
        for (one, other) in [(a, b), (b, a)]
        where one.advertisedVersions.lowerBound > other.advertisedVersions.lowerBound {
            enqueueEvent(other, .cluster(.versionActive(one.advertisedVersions.lowerBound)))
        }
        return a.advertisedVersions.lowerBound == b.advertisedVersions.lowerBound
    }

    /// Activates a version on the machine, and closes its connections to peers that are not `ready`. On the remaining connections,
    /// a new `Hello` precedes all further messages (`receiveHelloVersion`).
    func activateVersions(_ versions: ClosedRange<UInt32>, with ready: Set<ReplicaID>, _ machine: Machine) {
        machine.advertisedVersions = versions
        for (index, peer) in machine.peers.sorted(by: { $0.key < $1.key }) where !ready.contains(peer.replica) {
            scheduleDisconnect(machines[index], machine, peer.connectionNumber, .endOfFile, after: networkDelay())
            reportDisconnect(machine, machines[index], peer.connectionNumber, .closedByUs)
        }
    }

    /// Simulates the `Hello` that precedes the first message of a higher version on a connection.
    func receiveHelloVersion(_ version: UInt32, of sender: Machine, _ machine: Machine) {
        guard version > machine.peers[sender.index]?.version ?? 0 else { return }
        machine.peers[sender.index]?.version = version
        enqueueEvent(machine, .cluster(.versionActive(version)))
    }

    /// Checks that a node receives a message only if the sender's version is active on the receiver too. The receiver can then read
    /// the message, and never forwards it to a node that cannot.
    func checkVersion(of sender: ReplicaID, heardBy machine: Machine) {
        guard let peer = machine.peers.values.first(where: { $0.replica == sender }) else { return }
        // After a pause, the `Hello` may still be in the inbox, behind messages that arrived earlier.
        let isGreeted = !machine.inbox.contains { event in
            if case .cluster(.versionActive) = event { true } else { false }
        }
        if isGreeted, machine.withNode({ $0.mayWrite(peer.version) }) != true {
            fail(
                "\(machine.name), which reads \(machine.readableVersions), is spoken to in version \(peer.version) by \(sender)"
            )
        }
    }
}

/// Support for scripted scenarios.
extension Simulation {
    /// Kills the node's process, and restarts it with this build.
    package func install(_ build: ClosedRange<UInt32>, on node: Int) {
        machines[node].installedBuildVersions = build
        totals.buildSwitches += 1
        killProcess(machines[node], losing: .nothing)
    }

    /// Runs `baton cluster finalize` for the next version, and waits for `pause`. Returns the reason if it is refused.
    package func finalize(at node: Int, pause: Duration = .seconds(1)) -> String? {
        finalizeRefusal = nil
        finalize(at: machines[node])
        run(for: pause)
        return finalizeRefusal
    }

    /// Replaces the node's disk with one that this build has just created.
    package func replaceWithNewDisk(_ node: Int) {
        kill(node)
        machines[node].disk = newDisk(of: machines[node].name)
        start(node)
    }

    /// Runs `baton node forget` on this node.
    package func forget(_ name: String, at node: Int) {
        let ticket = makeTicket()
        machines[node].recordTickets[ticket] = "forgotten"
        enqueueEvent(machines[node], .forgetNode(ticket, name))
    }

    /// The active cluster version of each node; nil for a node that is down.
    package var activeVersions: [UInt32?] { machines.map { $0.withNode { $0.activeVersion } } }

    /// All nodes are upgraded, and a version is finalized while one node's disk is slow.
    static func slowDiskFinalizeScenario(_ mutations: Set<Mutation>, seed: UInt64) -> Simulation {
        let simulation = makeThreeNodeCluster(mutations, seed: seed)
        for node in 0..<3 { simulation.install(nextBuildVersions, on: node) }
        simulation.run(for: .seconds(10))
        simulation.machines[2].maximumSyncTime = .seconds(2)
        _ = simulation.finalize(at: 0)
        simulation.run(for: .seconds(5))
        return simulation
    }
}
