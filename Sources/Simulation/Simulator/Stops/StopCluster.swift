import Cluster
import Node
import Primitives

/// The simulated cluster as an operator uses it: each call returns when its command or write has ended, while mail and faults go on.
final class StopCluster {
    /// How long a write waits for a node that does not fetch it (`store.md`, 'Read leases').
    private static let readLeaseDuration = Duration.seconds(3)

    let simulation: Simulation
    private var contact = NodeContact()
    private var answerHandlers: [Ticket: (CommandAnswer) -> Void] = [:]
    /// The confirmed rules, by their keys.
    private var rules: [String: MailRule] = [:]
    private var optOuts: [ClusterRecord] = []

    init(_ simulation: Simulation) {
        self.simulation = simulation
        simulation.onCommandAnswer = { [weak self] in self?.answerHandlers.removeValue(forKey: $0)?($1) }
    }

    /// Returns false if the time has passed first, or the run has failed.
    @discardableResult
    func wait(upTo time: Duration, until condition: () -> Bool = { false }) -> Bool {
        let end = simulation.clock + time
        while simulation.violation == nil, !condition() {
            guard simulation.clock < end else { return false }
            simulation.run(for: .milliseconds(10))
            contact.observe(simulation)
            spreadOptOuts()
        }
        return simulation.violation == nil
    }

    // MARK: What the nodes know

    /// The nodes that their read leases would allow to accept mail and requests.
    var currentMachines: [Machine] {
        contact.observe(simulation)
        return simulation.machines.filter { !contact.mayBeBehind($0, at: simulation.clock) }
    }

    /// Whether all nodes run, and have exactly the confirmed rules.
    var haveAllNodesSameRules: Bool {
        simulation.machines.allSatisfy { $0.isUp && rulesInForce(at: $0) == Set(rules.values) }
    }

    /// Whether the node lacks this rule or opt-out, and has been out of touch so recently that it may.
    func isUnseen(_ stop: PlainStop, at machine: Machine) -> Bool {
        contact.observe(simulation)
        guard contact.mayBeBehind(machine, at: simulation.clock) else { return false }
        switch stop {
        case .rule(let rule):
            return rules[MailRule.key(suspending: rule.subject)].map { !rulesInForce(at: machine).contains($0) }
                ?? false
        case .optOut(let optOut): return machine.disk.suppressions[optOut.key] == nil
        case .hold, .uncertainty, .cancellation, .removal: return false
        }
    }

    private func rulesInForce(at machine: Machine) -> Set<MailRule> {
        Set(machine.withNode { $0.rulesInForce(at: machine.now(simulation.clock)) } ?? [])
    }

    // MARK: Commands

    /// Sends each command to its message's owner, and waits for the answers.
    ///
    /// - Parameter commands: `answered` gets `tryAgain` without an owner, and `undecided` if the owner dies.
    func perform(_ commands: [(command: Command, answered: (CommandAnswer) -> Void)]) {
        var sent: [(ticket: Ticket, machine: Machine)] = []
        for (command, answered) in commands {
            guard let owner = simulation.owner(of: command.message) else {
                answered(.tryAgain)
                continue
            }
            let machine = simulation.machines[owner]
            let ticket = simulation.issue(command, to: machine)
            answerHandlers[ticket] = answered
            sent.append((ticket, machine))
            simulation.processInbox(machine)
        }
        require("a command is answered") { sent.allSatisfy { $0.machine.pendingCommands[$0.ticket] == nil } }
        for (ticket, _) in sent { answerHandlers.removeValue(forKey: ticket)?(.undecided) }
    }

    // MARK: Rules and opt-outs

    func add(_ rule: PlainRule) {
        let now = simulation.machines[0].now(simulation.clock).wall
        let added = MailRule(rule.subject, .hold, by: "operator", reason: "", at: now)
        write(added.write)
        rules[added.key] = added
        wait(upTo: Self.readLeaseDuration) { haveAllNodesSameRules }
    }

    func remove(_ rule: PlainRule) {
        let key = MailRule.key(suspending: rule.subject)
        write(RecordWrite(key: key, value: nil))
        rules[key] = nil
        wait(upTo: Self.readLeaseDuration) { haveAllNodesSameRules }
    }

    func add(_ optOut: PlainOptOut) {
        let writer = awaitCurrentMachine()
        let record = optOut.record(
            version: RecordVersion(wall: writer.now(simulation.clock).wall, node: writer.replica))
        optOuts.append(record)
        func storedCount() -> Int { simulation.machines.count { $0.disk.suppressions[record.key] != nil } }
        require("a majority stores an opt-out") { storedCount() >= 2 }
        wait(upTo: Self.readLeaseDuration) { storedCount() == simulation.machines.count }
    }

    /// Repeats the write until a majority has stored it.
    private func write(_ write: RecordWrite) {
        while simulation.violation == nil {
            let (machine, ticket) = (awaitCurrentMachine(), simulation.makeTicket())
            let process = machine.processNumber
            machine.recordTickets[ticket] = write.key
            simulation.enqueueEvent(machine, .writeRecords(ticket, [write]))
            simulation.processInbox(machine)
            require("a write is answered") { machine.recordTickets[ticket] == nil }
            if machine.isUp, machine.processNumber == process { return }
            // The failed write may turn up later. Its time must be before that of the next, by any node's clock.
            wait(upTo: .milliseconds(500))
        }
    }

    private func awaitCurrentMachine() -> Machine {
        require("a node is in the majority") { !currentMachines.isEmpty }
        return currentMachines.randomElement(using: &simulation.random) ?? simulation.machines[0]
    }

    /// Stands for the store's replication, which is tested elsewhere.
    private func spreadOptOuts() {
        for machine in simulation.machines where !simulation.connectedPeers(of: machine).isEmpty {
            simulation.replicate(optOuts.filter { machine.disk.suppressions[$0.key] == nil }, to: machine)
        }
    }

    private func require(_ what: String, _ condition: () -> Bool) {
        if !wait(upTo: .minutes(15), until: condition) { simulation.fail("waited in vain until \(what)") }
    }
}
