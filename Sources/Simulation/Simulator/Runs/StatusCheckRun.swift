import Node
import Primitives
import Routing
import SMTP

/// Runs whose purpose is to check `status` (`StatusOracle.swift`). Every other seed is a random plan with all its faults. The rest
/// have steady traffic and one lasting situation, since most random faults end before mail has suffered for a minute.
package struct StatusCheckRun {
    private static let pollInterval = Duration.seconds(10)
    private static let domains = ["gmail.com", "outlook.com"] + (0..<8).map { "firm\($0).example" }
    private static let senders = (0..<12).map { "app@sender\($0).example" }

    private enum Situation: CaseIterable { case incident, deferredSender, ordinaryMail, bulkMail, nodeFaults }

    private let simulation: Simulation
    private var random: SeededRandom
    private let situation: Situation
    private let submissionInterval: Duration

    /// - Parameter refusals: The real replies from which an incident's reply text is drawn.
    package static func run(seed: UInt64, _ refusals: [Refusal], trace: ((String) -> Void)? = nil) -> Simulation {
        guard seed % 2 == 0 else { return runRandomPlan(seed: seed, trace: trace) }
        var run = StatusCheckRun(seed: seed)
        run.simulation.trace = trace
        run.simulation.logTrace("\(run.situation), a message every \(run.submissionInterval.shortDescription)")
        switch run.situation {
        case .incident: run.playIncident(refusals.filter { !$0.concernsRecipient }.map(\.reply))
        case .deferredSender: run.playDeferredSender()
        case .ordinaryMail: run.playOrdinaryMail()
        case .bulkMail: run.playBulkMail()
        case .nodeFaults: run.playNodeFaults()
        }
        checkRecovery(of: run.simulation)
        return run.simulation
    }

    private static func runRandomPlan(seed: UInt64, trace: ((String) -> Void)?) -> Simulation {
        var plan = Plan(seed: seed, nodes: [1, 3, 1, 1, 3, 1, 1, 5][Int(seed / 2 % 8)])
        if seed % 5 == 0 { plan.enableUpstreamFeedback() } else if seed % 7 == 0 { plan.useStaleNodes() }
        if plan.isMultiNode {
            plan.duration += .seconds(40)
            plan.faultProfileChangeInterval = plan.faultProfileChangeInterval * 3
        }
        let simulation = Simulation(plan)
        simulation.trace = trace
        simulation.start()
        let end = simulation.clock + plan.duration
        while simulation.clock < end, simulation.violation == nil {
            simulation.run(for: max(pollInterval, plan.duration / 500))
            simulation.checkMailDelayIsReported()
        }
        checkRecovery(of: simulation)
        return simulation
    }

    private static func checkRecovery(of simulation: Simulation) {
        for index in simulation.upstreams.indices {
            simulation.upstreams[index].incident = nil
            simulation.upstreams[index].senderRefusal = nil
            simulation.upstreams[index].blockedDomainReplies = [:]
            simulation.upstreams[index].barriers = [:]
        }
        simulation.healAndRunToCompletion()
        // Random faults can bounce so much of a sender's mail that Baton rightly holds it, until the operator ends that.
        for hold in simulation.senderHolds where !simulation.plan.faults.isEmpty {
            simulation.scheduler.after(.zero) { [unowned simulation] in
                simulation.write(record: hold.key, nil, at: simulation.machines[0])
            }
        }
        simulation.run(for: Simulation.maximumStatusLag)
        // Rejections count until mail is delivered again, or the operator says that the fault is repaired.
        if simulation.clusterStatus()?.outcome?.delivery != .normal {
            // An event is handled only in a turn, and an idle node may have none.
            simulation.scheduler.after(.zero) { [unowned simulation] in
                for machine in simulation.liveMachines {
                    simulation.enqueueEvent(machine, .resetTrust(upstream: nil, provider: nil))
                }
            }
            simulation.run(for: .seconds(1))
        }
        simulation.checkHealthy("a minute after the last fault and the last mail")
        simulation.checkClaimedFaultTolerance()
    }

    private init(seed: UInt64) {
        random = SeededRandom(seed: seed ^ 0x57a7_0500)
        situation = random.pick(Situation.allCases + [.incident, .incident, .nodeFaults])
        submissionInterval =
            situation == .nodeFaults ? .seconds(1) : random.pick([.minutes(1), .seconds(5), .seconds(1)])
        var configuration = Plan.configuration(upstreams: random.pick([1, 1, 2]), seed: seed)
        configuration.retry = [.minutes(1)]
        configuration.bounces.send = false
        for index in configuration.upstreams.indices {
            configuration.upstreams[index].timeouts.command = .minutes(2)
            configuration.upstreams[index].timeouts.finalDot = .minutes(2)
            if situation == .bulkMail { configuration.upstreams[index].rates = [Rate(1, .messages, per: .seconds(1))] }
        }
        let nodes = situation == .nodeFaults ? random.pick([3, 3, 5]) : random.pick([1, 1, 3])
        if nodes > 1 {
            configuration.replicas = random.pick([3, nodes])
            configuration.lease = .seconds(10)
        }
        simulation = Simulation(scenario: configuration, nodes: nodes, turns: 30_000_000)
    }

    // MARK: Situations

    private mutating func playIncident(_ wordings: [Reply]) {
        if random.chance(0.7) { submitTraffic(for: submissionInterval * 5) }
        for index in simulation.upstreams.indices where index == 0 || random.chance(0.7) {
            var incident = UpstreamIncident(wordings: wordings, &random)
            incident.began = simulation.clock
            simulation.upstreams[index].incident = incident
            simulation.logTrace("incident: \(incident)")
        }
        submitTraffic(for: max(.seconds(100), submissionInterval * 5)) { $0.checkMailDelayIsReported() }
    }

    /// One small sender's mail waits, while all other mail leaves.
    private mutating func playDeferredSender() {
        let refusal = Refusal(stage: random.pick(Refusal.Stage.allCases), reply: Reply(451, 4, 3, 0, "Not now"))
        for index in simulation.upstreams.indices {
            simulation.upstreams[index].senderRefusal = refusal
            simulation.upstreams[index].refusedSenders = [Array("app@small.example".utf8)]
        }
        for _ in 0..<3 { submit(from: "app@small.example") }
        submitTraffic(for: .seconds(100)) { $0.checkMailDelayIsReported() }
    }

    /// Dead addresses, full mailboxes and a greylisting domain.
    private mutating func playOrdinaryMail() {
        for index in simulation.upstreams.indices {
            simulation.upstreams[index].blockedDomainReplies = [
                "firm0.example": Reply(451, 4, 7, 1, "Greylisted, please try again in 300 seconds"),
                "firm1.example": Reply(452, 4, 2, 2, "Mailbox full"),
            ]
        }
        submitTraffic(for: max(.seconds(100), submissionInterval * 15), deadShare: 0.2) {
            $0.checkHealthy("with ordinary mail")
        }
    }

    private mutating func playBulkMail() {
        for _ in 0..<100 * simulation.upstreams.count { submit(from: "news@bulk.example") }
        for _ in 0..<12 {
            submit(from: Self.senders[0])
            simulation.run(for: Self.pollInterval)
            simulation.checkHealthy("while bulk mail leaves at the configured rate")
        }
    }

    private mutating func playNodeFaults() {
        submitTraffic(for: .seconds(5))
        for machine in simulation.machines.shuffled(using: &random).prefix(random.pick([0, 1, 1, 2, 2])) {
            injectRandomFault(machine)
        }
        submitTraffic(for: .seconds(80)) { $0.checkMailDelayIsReported() }
        simulation.checkClaimedFaultTolerance()
    }

    private mutating func injectRandomFault(_ machine: Machine) {
        switch random.number(0...7) {
        case 0: simulation.kill(machine.index)
        case 1: simulation.pause(machine, for: .hours(1))
        case 2: simulation.cutOff([machine.index])
        case 3: simulation.stallDisk(machine.index, for: .minutes(4))
        case 4:
            machine.disk.isFull = true
            simulation.reportDiskSpace(machine)
        case 5: simulation.write(record: "drain/\(machine.name)", Array("somebody".utf8), at: machine)
        case 6: if simulation.mayDamageReplica(machine.replica) { simulation.wipe(machine.index) }
        default:
            for upstream in simulation.upstreams {
                simulation.setBarrier(.refused, from: machine.index, to: upstream.name)
            }
            // A node whose connections stayed open could not know of the barrier.
            for id in simulation.links.keys.sorted() where id.machine == machine.index {
                if let link = simulation.links[id] { simulation.hangUp(link) }
            }
        }
    }

    // MARK: Traffic

    private mutating func submitTraffic(
        for time: Duration, deadShare: Double = 0, check: (Simulation) -> Void = { _ in }
    ) {
        for second in 0..<Int(time.inSeconds) where simulation.violation == nil {
            if second % Int(submissionInterval.inSeconds) == 0 {
                submit(from: random.pick(Self.senders), isDead: random.chance(deadShare))
            }
            simulation.run(for: .seconds(1))
            if second % Int(Self.pollInterval.inSeconds) == 0 { check(simulation) }
        }
    }

    private mutating func submit(from sender: String, isDead: Bool = false) {
        // Like a load balancer, prefer the nodes that are ready.
        let ready = simulation.liveMachines.filter { $0.node?.readinessRefusal(at: $0.now(simulation.clock)) == nil }
        let recipient = "\(isDead ? "dead" : "r")\(simulation.nextMessageSerialNumber)@\(random.pick(Self.domains))"
        simulation.send(
            from: sender, to: [recipient], at: random.pick(ready.isEmpty ? simulation.machines : ready).index)
    }
}
