import Node
import Primitives

/// Runs a `World` through Baton and through the `PlainRelay`, and compares the results (`ops/docs/concepts/guarantees.md`, 'Baton
/// holds mail back only for a while'). Meanwhile it checks what `status` says.
package struct WorldRun {
    /// How long after the world's end the plain relay still delivers, and Baton. Both cover a retry.
    private static let plainRelayOvertime = Duration.hours(2)
    private static let overtime = Duration.hours(7)

    private let world: World
    private let plain: PlainRelay
    private let simulation: Simulation
    private let start: Instant
    private var ids: [MessageID?] = []
    private var statusCheck: WorldStatusCheck

    /// - Parameter refusals: The labelled replies from which the servers' wording is drawn.
    package static func run(seed: UInt64, _ refusals: [Refusal], trace: ((String) -> Void)? = nil) -> Simulation {
        run(WorldDrawing.world(seed: seed, refusals.compactMap(\.wording)), seed: seed, trace: trace)
    }

    static func run(_ world: World, seed: UInt64, trace: ((String) -> Void)? = nil) -> Simulation {
        var run = WorldRun(world, trace: trace)
        run.submitMail(seed: seed)
        run.waitForDeliveries()
        run.compare(seed: seed)
        return run.simulation
    }

    private init(_ world: World, trace: ((String) -> Void)?) {
        self.world = world
        plain = PlainRelay(world, until: world.end + Self.plainRelayOvertime)
        simulation = Simulation(scenario: world.configuration, nodes: world.nodeCount, turns: 30_000_000)
        // The nodes first share out the limits.
        simulation.run(for: world.configuration.replicas > 1 ? world.configuration.lease : .zero)
        start = simulation.clock
        statusCheck = WorldStatusCheck(world, start: start)
        simulation.world = RunningWorld(servers: WorldServers(world), start: start)
        for domain in Set(world.mail.flatMap { $0.recipients + [$0.sender ?? ""] }.map(World.domain)) {
            simulation.internet.mailHostsByDomain[domain] = MailHosts(World.mailHosts(of: domain).map { [$0] })
        }
        simulation.trace = trace
        simulation.logTrace("world: \(world.setup), \(world.nodeCount) nodes, \(world.mail.count) messages")
        for trouble in world.troubles { simulation.logTrace("world: \(trouble)") }
    }

    private mutating func submitMail(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        for (number, mail) in world.mail.enumerated() where simulation.violation == nil {
            run(until: start + mail.at)
            let node = random.number(0...world.nodeCount - 1)
            let id = simulation.send(from: mail.sender, to: mail.recipients, at: node, mayStream: false)
            if let id { simulation.world?.mailNumbers[id] = number } else { simulation.fail("a client is refused") }
            ids.append(id)
        }
    }

    private mutating func run(until end: Instant) {
        while statusCheck.nextPoll <= end, simulation.violation == nil, let running = simulation.world {
            guard simulation.clock >= statusCheck.nextPoll else {
                simulation.run(until: statusCheck.nextPoll)
                continue
            }
            let submitted = ids.enumerated().compactMap { number, id in
                id.flatMap { simulation.oracle.messages[$0] }.map {
                    WorldTruth.Submitted(number: number, mail: world.mail[number], recipients: $0.recipients)
                }
            }
            let isAnyMailHeld = simulation.oracle.messages.values.contains { $0.recipients.contains(where: \.isHeld) }
            statusCheck.poll(
                simulation, WorldTruth(running, submitted, isAnyMailHeld: isAnyMailHeld, at: simulation.clock))
        }
        simulation.run(until: end)
    }

    private func result(for addressee: PlainRelay.Addressee) -> TrackedMessage.Recipient? {
        let message = ids[addressee.mailNumber].flatMap { simulation.oracle.messages[$0] }
        return message?.recipients.first { $0.address.elementsEqual(addressee.recipient.utf8) }
    }

    private mutating func waitForDeliveries() {
        // The quiet time after the last mail shows whether `status` raises a false alarm.
        run(until: start + world.end + Simulation.maximumStatusLag * 2)
        var open = Array(plain.deliveries.keys)
        while simulation.violation == nil, !open.isEmpty, simulation.clock < start + world.end + Self.overtime {
            run(until: simulation.clock + .seconds(20))
            open.removeAll { result(for: $0).map { $0.finalState != nil || $0.isHeld } ?? true }
        }
    }

    private func compare(seed: UInt64) {
        guard simulation.violation == nil, let servers = simulation.world?.servers else { return }
        var outcomes: [PlainRelay.Addressee: WorldComparison.Outcome] = [:]
        for (number, mail) in world.mail.enumerated() {
            for recipient in mail.recipients {
                let addressee = PlainRelay.Addressee(mailNumber: number, recipient: recipient)
                guard let id = ids[number], let found = result(for: addressee) else { continue }
                outcomes[addressee] = WorldComparison.Outcome(
                    id: id, deliveredAt: found.deliveries.first.map { $0.at - start },
                    isBounced: found.finalState == .failed, isHeld: found.isHeld)
            }
        }
        let comparison = WorldComparison(plain, servers, outcomes)
        if let hold = simulation.senderHolds.first, !comparison.maySenderBeHeld {
            return simulation.fail(
                "an ordinary sender is held: \(hold.reason). Troubles: \(world.troubles.filter { !$0.isNoise })")
        }
        simulation.totals.worlds.add(comparison, seed: seed)
        let broken = comparison.brokenPromises
        guard let first = broken.first else { return }
        let more = broken.count > 1 ? " (and \(broken.count - 1) more)" : ""
        simulation.fail("\(first)\(more). \(world.setup), troubles: \(world.troubles.filter { !$0.isNoise })")
    }
}
