import Cluster
import Node
import Primitives

/// Builds of two ages: an older one that reads version 1, and a newer one that also reads version 2 and writes it once that is
/// finalized (`VersionGate`). From then on whatever a node writes or says counts as new: no older build may ever get it.
extension Simulation {
    package static let older: ClosedRange<UInt32> = 1...1
    package static let newer: ClosedRange<UInt32> = 1...2

    /// Nodes are upgraded one by one, some go back for a while, and people finalize at some moment, or try to.
    func scheduleUpgrades() {
        guard plan.isMixed else { return }
        for machine in machines {
            machine.build = random.chance(0.7) ? Simulation.older : Simulation.newer
            let when = random.duration(.zero...plan.duration)
            scheduler.after(when) { [unowned self] in change(machine, to: Simulation.newer) }
            guard random.chance(0.3) else { continue }
            scheduler.after(random.duration(.zero...plan.duration)) { [unowned self] in
                if !isHealed { change(machine, to: Simulation.older) }
            }
        }
        occasionally(plan.duration / 4) { simulation in
            if let machine = simulation.live.isEmpty ? nil : simulation.random.pick(simulation.live) {
                simulation.finalize(at: machine)
            }
        }
    }

    /// The process ends, in order or not, and the other build is started.
    func change(_ machine: Machine, to build: ClosedRange<UInt32>) {
        guard machine.build != build else { return }
        say("\(machine.name) gets the build that reads \(build)")
        totals.upgrades += 1
        machine.build = build
        if random.chance(0.5), machine.isLive { drain(machine) } else { die(machine, losing: .nothing) }
    }

    func finalize(at machine: Machine) {
        let ticket = ticket()
        machine.recordTickets[ticket] = Simulation.finalizing
        feed(machine, .finalize(ticket, version: Simulation.newer.upperBound, reason: Array("somebody".utf8)))
    }

    static let finalizing = "finalize"

    /// All have the newer build, and people finalize until it is done.
    func completeUpgrade() {
        guard plan.isMixed else { return }
        for machine in machines { change(machine, to: Simulation.newer) }
        finishFinalizing()
    }

    private func finishFinalizing() {
        guard violation == nil, !isFinalized else { return }
        if let machine = machines.first(where: \.isLive) { finalize(at: machine) }
        scheduler.after(.seconds(2)) { [unowned self] in finishFinalizing() }
    }

    /// Every node writes the new version.
    var isFinalized: Bool {
        !plan.isMixed || machines.allSatisfy { $0.borrow { $0.mayWrite(Simulation.newer.upperBound) } == true }
    }

    /// Whether a build starts on this disk: one that is too old says in a line that it does not, and people see to it.
    func mayBoot(_ machine: Machine) -> Bool {
        guard machine.build.upperBound < machine.disk.version else { return true }
        say("\(machine.name) does not start: its disk is marked with version \(machine.disk.version)")
        machine.build = Simulation.newer
        bootSoon(machine, within: plan.longestRest)
        return false
    }

    /// Every frame that a build gets, or finds on its disk, is one that it reads.
    func checkReadable(_ place: Chronicle.Place, of journal: JournalID, _ machine: Machine) {
        guard let version = chronicles[journal]?.written[place]?.version, version > machine.readable.upperBound else {
            return
        }
        fail("\(machine.name), which reads \(machine.readable), has a frame of version \(version) in \(journal.short)")
    }

    // MARK: What is said

    /// Whether two nodes speak, by their greetings. Who has yet to take a version over hears of it.
    func agree(_ a: Machine, _ b: Machine) -> Bool {
        for (one, other) in [(a, b), (b, a)] where one.spoken.lowerBound > other.spoken.lowerBound {
            feed(other, .cluster(.versionActive(one.spoken.lowerBound)))
        }
        return a.spoken.lowerBound == b.spoken.lowerBound
    }

    /// Connections with others than these end. On theirs a greeting goes before what is sent from now on (`hearVersion`).
    func speak(_ versions: ClosedRange<UInt32>, with ready: Set<ReplicaID>, _ machine: Machine) {
        machine.spoken = versions
        for (index, peer) in machine.peers.sorted(by: { $0.key < $1.key }) where !ready.contains(peer.replica) {
            endSoon(machines[index], machine, peer.connection, .endOfFile, after: networkDelay())
            ended(machine, machines[index], peer.connection, .closedByUs)
        }
    }

    /// What a connection brings was sent after a greeting with this version.
    func hearVersion(_ version: UInt32, of sender: Machine, _ machine: Machine) {
        guard version > machine.peers[sender.index]?.version ?? 0 else { return }
        machine.peers[sender.index]?.version = version
        feed(machine, .cluster(.versionActive(version)))
    }

    /// Whoever is spoken to in a version writes it, too: so it reads all that may come, and hands nothing on to who does not.
    func checkVersion(of sender: ReplicaID, heardBy machine: Machine) {
        guard let peer = machine.peers.values.first(where: { $0.replica == sender }) else { return }
        // A node that was paused finds the greeting behind what had come before.
        let isGreeted = !machine.inbox.contains { event in
            if case .cluster(.versionActive) = event { true } else { false }
        }
        if isGreeted, machine.borrow({ $0.mayWrite(peer.version) }) != true {
            fail(
                "\(machine.name), which reads \(machine.readable), is spoken to in version \(peer.version) by \(sender)"
            )
        }
    }
}

/// For scenarios.
extension Simulation {
    /// The process that runs there is killed, and another started with this build.
    package func install(_ build: ClosedRange<UInt32>, on node: Int) {
        machines[node].build = build
        totals.upgrades += 1
        die(machines[node], losing: .nothing)
    }

    /// `baton cluster finalize 2`: why it is refused.
    package func finalize(at node: Int) -> String? {
        finalizeRefusal = nil
        finalize(at: machines[node])
        run(for: .seconds(1))
        return finalizeRefusal
    }

    /// Replaces the node's disk with one that this build has just created.
    package func replaceWithNewDisk(_ node: Int) {
        kill(node)
        machines[node].disk = newDisk(of: machines[node].name)
        machines[node].disk.isNewCluster = true
        start(node)
    }

    /// `baton node forget`.
    package func forget(_ name: String, at node: Int) {
        let ticket = ticket()
        machines[node].recordTickets[ticket] = "forgotten"
        feed(machines[node], .forget(ticket, name))
    }

    /// What each node writes; nil for one that does not run.
    package var activeVersions: [UInt32?] { machines.map { $0.borrow { $0.activeVersion } } }

    /// All are upgraded, and a version is finalized while one's disk is slow.
    static func finalizing(_ mutations: Set<Mutation>, seed: UInt64) -> Simulation {
        let simulation = threeNodes(mutations, seed: seed)
        for node in 0..<3 { simulation.install(newer, on: node) }
        simulation.run(for: .seconds(10))
        simulation.machines[2].slowestSync = .seconds(2)
        _ = simulation.finalize(at: 0)
        simulation.run(for: .seconds(5))
        return simulation
    }
}
