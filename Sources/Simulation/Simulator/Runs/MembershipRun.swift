import Cluster
import ClusterStatus
import Node
import Primitives

/// An operator drains, removes and forgets nodes at random, while nodes and zones fail and clients retry. Whatever Baton allowed or
/// called safe must neither strand nor stop mail (`protocol.md`, invariants 16 to 18).
package struct MembershipRun {
    private enum Step: CaseIterable {
        case kill, stopIfSafe, drain, remove, forget, partitionMinority, loseZone, startAllMembers
    }

    private let simulation: Simulation
    private var random: SeededRandom
    private var forgottenNodes: Set<Int> = []

    package static func run(seed: UInt64, nodes: Int, mutant: String? = nil, trace: ((String) -> Void)? = nil)
        -> Simulation
    {
        var run = MembershipRun(seed: seed, nodes: nodes, mutant: mutant.flatMap { Mutation(rawValue: $0) })
        run.simulation.trace = trace
        run.growCluster()
        for _ in 0..<3 where run.simulation.violation == nil {
            run.play(run.random.pick(Step.allCases + [.kill, .forget]))
        }
        run.finish()
        return run.simulation
    }

    private init(seed: UInt64, nodes: Int, mutant: Mutation?) {
        random = SeededRandom(seed: seed ^ 0x3e3b_e500)
        var configuration = Plan.configuration(upstreams: 1, seed: seed)
        (configuration.replicas, configuration.lease) = (3, .seconds(2))
        configuration.mutations = Set([mutant].compactMap(\.self))
        var plan = Plan(seed: seed, duration: .zero, messages: 0, configuration: configuration)
        (plan.nodes, plan.clientsResendAfterDisconnect, plan.maximumRecipients, plan.maximumContentBytes) = (
            nodes, true, 1, 100
        )
        plan.clientRetryDelay = .milliseconds(5)...(.seconds(2))
        simulation = Simulation(plan)
        let zones = random.pick([["", "", "", "", ""], ["x", "x", "y", "y", "z"], ["x", "y", "z", "x", "y"]])
        for machine in simulation.machines { machine.configuration.zone = zones[machine.index] }
    }

    /// Three hosts queue mail before the others join.
    private mutating func growCluster() {
        for node in 0..<3 {
            simulation.machines[node].configuration.listedNodes = 3
            simulation.start(node)
        }
        wait { simulation.liveMachines.allSatisfy(isAcceptingMail) }
        if random.chance(0.7) { simulation.write(record: "upstream/up1/off", [1], at: simulation.machines[0]) }
        submit()
        startAllMembers()
        guard random.chance(0.5), simulation.clusterStatus()?.zones?.isByDesign == false else { return }
        require("the copies are spread over the zones") { simulation.clusterStatus()?.zones?.mayFail == true }
    }

    private mutating func play(_ step: Step) {
        submit()
        guard !simulation.liveMachines.isEmpty else { return startAllMembers() }
        let asked = random.pick(simulation.liveMachines)
        let target = random.pick(members.filter { $0 !== asked })
        guard let status = simulation.clusterStatus(at: asked.index) else { return }
        simulation.logTrace("\(step) of \(target.name), at \(asked.name)")
        switch step {
        case .kill: killMachines(random.chance(0.3) ? [target, random.pick(members)] : [target])
        case .drain:
            simulation.write(record: "drain/\(target.name)", [1], at: asked)
            simulation.run(for: .seconds(1))
        case .stopIfSafe:
            guard NodeRemovalGuard(status).forecast(draining: target.name).disruptionReasons.isEmpty else { return }
            killAndCheckSurvival(members.filter { $0 === target || status.drainedNodes.contains($0.name) })
        case .loseZone:
            guard status.zones?.mayFail == true else { return }
            killAndCheckSurvival(members.filter { $0.configuration.zone == target.configuration.zone })
        case .remove: remove(target, at: asked, NodeRemovalGuard(status))
        case .forget: forget(members.first { !$0.isUp } ?? target, at: asked)
        case .partitionMinority: partitionMinority()
        case .startAllMembers: startAllMembers()
        }
    }

    // MARK: Steps

    private mutating func killMachines(_ victims: [Machine]) {
        for machine in victims { simulation.killProcess(machine, losing: .nothing, restarts: false) }
        simulation.run(for: .seconds(1))
    }

    /// Stops nodes that Baton said may fail.
    private mutating func killAndCheckSurvival(_ victims: [Machine], mustAccept: Bool = true) {
        simulation.totals.faultToleranceChecks += 1
        let owned = simulation.oracle.unfinished.filter { simulation.owner(of: $0) != nil }
        killMachines(victims)
        require("mail goes on without \(victims.map(\.name))") {
            (!mustAccept || simulation.liveMachines.contains(where: isAcceptingMail))
                && owned.allSatisfy { simulation.isFinished($0) || simulation.owner(of: $0) != nil }
        }
    }

    private mutating func remove(_ target: Machine, at asked: Machine, _ check: NodeRemovalGuard) {
        guard check.objection(toRemoving: [target.name]) == nil else { return }
        simulation.write(record: Node.removalKey(target.name), Array(target.disk.id.description.utf8), at: asked)
        simulation.write(record: "drain/\(target.name)", [1], at: asked)
        if random.chance(0.3) {
            simulation.run(for: random.duration(.zero...(.seconds(2))))
            let victim = random.pick(simulation.liveMachines.filter { $0 !== asked })
            killMachines([victim])
            simulation.start(victim.index)
        }
        require("\(target.name) can be forgotten") {
            guard let check = simulation.clusterStatus(at: asked.index).map(NodeRemovalGuard.init) else { return false }
            return check.objection(toRemoving: [target.name]) ?? check.remainingWork(on: target.name) == nil
        }
        forget(target, at: asked)
    }

    private mutating func forget(_ target: Machine, at asked: Machine) {
        guard let status = simulation.clusterStatus(at: asked.index),
            NodeRemovalGuard(status).objection(toForgetting: target.name, acceptsLoss: false) == nil,
            runForget(target, at: asked)
        else { return }
        simulation.totals.forgottenNodes += 1
        forgottenNodes.insert(target.index)
        killAndCheckSurvival([target], mustAccept: status.ready)
    }

    private func runForget(_ target: Machine, at asked: Machine) -> Bool {
        simulation.forget(target.name, at: asked.index)
        simulation.run(for: .milliseconds(300))
        return asked.withNode { $0.isForgotten(target.replica, at: asked.now(simulation.clock)) } == true
    }

    /// Half of the nodes or fewer are cut off. They must neither accept mail nor forget the others.
    private mutating func partitionMinority() {
        let shuffled = members.shuffled(using: &random)
        let minority = shuffled.prefix(shuffled.count / 2)
        simulation.cutOff(Set(minority.map(\.index)))
        submit()
        simulation.run(for: .seconds(3))
        for machine in minority where machine.isRunningUnpaused {
            if isAcceptingMail(machine) { simulation.fail("I18: \(machine.name) accepts mail in a minority") }
            if runForget(shuffled[minority.count], at: machine) {
                simulation.fail("I18: \(machine.name) forgets a node in a minority")
            }
        }
        if random.chance(0.3) { killMachines([shuffled[0]]) }
        simulation.cutOff([])
        simulation.run(for: .seconds(2))
    }

    private func startAllMembers() {
        for machine in members { simulation.start(machine.index) }
        simulation.run(for: .seconds(1))
    }

    private mutating func finish() {
        // A restart makes the node open a new journal.
        if !forgottenNodes.isEmpty { killMachines([random.pick(members)]) }
        startAllMembers()
        for key in simulation.operatorRecordKeys.sorted() { simulation.write(record: key, nil, at: members[0]) }
        require("all mail is delivered, and every member accepts more") {
            members.allSatisfy(isAcceptingMail)
                && simulation.oracle.messages.values.allSatisfy { $0.journals.isEmpty || $0.isFinished }
        }
        simulation.checkDuplicatesAreMarked()
        simulation.totals.duplicatedResubmissions = simulation.duplicatedResubmissionCount
    }

    // MARK: Helpers

    private var members: [Machine] { simulation.machines.filter { !forgottenNodes.contains($0.index) } }

    private func isAcceptingMail(_ machine: Machine) -> Bool {
        machine.withNode { $0.readinessRefusal(at: machine.now(simulation.clock)) == nil } == true
    }

    /// Returns while the submissions are still being replicated.
    private mutating func submit() {
        for _ in 0..<3 { simulation.submitRandomMessage() }
        simulation.run(for: random.duration(.zero...(.milliseconds(15))))
    }

    private func wait(for condition: () -> Bool) {
        let deadline = simulation.clock + .seconds(30)
        while simulation.violation == nil, simulation.clock < deadline, !condition() {
            simulation.run(for: .milliseconds(500))
        }
    }

    private func require(_ promise: String, _ condition: () -> Bool) {
        wait(for: condition)
        if !condition() { simulation.fail("I17: it is not true that \(promise)") }
    }
}
