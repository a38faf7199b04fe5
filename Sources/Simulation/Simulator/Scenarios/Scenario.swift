package import Node
package import Primitives
package import SMTP

/// The interface for scripted scenarios. A test decides what happens and when, and all checks of a random run still
/// apply.
extension Simulation {
    package struct StartedTransaction: Sendable {
        package var messageStatus: MessageID
        package var upstream: String
        package var recipientCount: Int
        package var at: Instant
    }

    /// Creates a run without random clients or faults.
    ///
    /// - Parameters:
    ///   - turns: The number of turns after which the run fails; nil for the default.
    ///   - wire: The one-way network delay to an upstream; nil for the default.
    package convenience init(
        scenario configuration: NodeConfiguration, nodes: Int = 1, turns: Int? = nil,
        wire: ClosedRange<Duration>? = nil
    ) {
        var plan = Plan(seed: configuration.seed, duration: .zero, messages: 0, configuration: configuration)
        plan.nodes = nodes
        if let wire { plan.upstreamLatency = wire }
        plan.turnLimitOverride = turns
        self.init(plan)
        start()
        // Run until the nodes accept mail.
        run(for: nodes == 1 ? .seconds(1) : .seconds(3))
    }

    package func run(for time: Duration) { run(until: scheduler.now + time) }

    package var clock: Instant { scheduler.now }

    /// A client submits one small message; nil when it is not admitted.
    @discardableResult
    package func send(
        from sender: String? = "s@example.com", to recipients: [String], at node: Int = 0, hasKey: Bool = false,
        mayStream: Bool = true, isRequest: Bool = false
    ) -> MessageID? {
        nextMessageSerialNumber += 1
        let letter = ClientMessage(
            serialNumber: nextMessageSerialNumber, sender: sender.map { Array($0.utf8) },
            recipients: recipients.map { Array($0.utf8) },
            size: 200, isEightBit: random.chance(0.2), tries: 0)
        letter.hasMessageIDAndDate = true
        letter.hasIdempotencyKey = hasKey
        letter.mayStream = mayStream
        letter.isRequest = isRequest
        let id = submit(letter, to: machines[node])
        if let id { clientMessages[id] = letter }
        processInbox(machines[node])
        return id
    }

    /// Makes the message's client submit it again.
    package func sendAgain(_ id: MessageID, at node: Int) {
        guard let letter = clientMessages[id] else { return }
        submit(letter, to: machines[node])
        processInbox(machines[node])
    }

    /// Makes the message's client disconnect before it gets a reply.
    package func disconnectClient(_ id: MessageID, at node: Int) {
        enqueueEvent(machines[node], .submitterGone(id))
        processInbox(machines[node])
    }

    package func issueCommand(
        _ verb: Command.Verb, _ id: MessageID, recipients: Set<Int>? = nil, keptFor: Duration? = nil
    ) {
        var command = Command(verb, id, by: "test")
        command.restorableFor = keptFor
        command.recipients = recipients
        issue(command, mayStray: false)
        for machine in machines { processInbox(machine) }
    }

    /// Sets the upstream's faults, each with its probability per opportunity.
    package func setFaults(_ upstream: String, _ faults: [Fault: Double]) {
        guard let index = upstreams.firstIndex(where: { $0.name == upstream }) else { return }
        setFaultProfile(index, SimulatedUpstream.FaultProfile(faults: faults))
    }

    /// Sets how long every upstream takes to answer a final dot.
    package func delayFinalDotReplies(by time: Duration) { finalDotReplyDelay = time }

    /// Makes the upstream reject a recipient domain with `reply`, at RCPT or at the final dot. Nil lifts the block.
    package func block(_ upstream: String, at domain: String, with reply: Reply?, isAtDot: Bool = false) {
        guard let index = upstreams.firstIndex(where: { $0.name == upstream }) else { return }
        if isAtDot {
            upstreams[index].blockedDomainRepliesAtDot[domain] = reply
        } else {
            upstreams[index].blockedDomainReplies[domain] = reply
        }
        logTrace("\(upstream) \(reply == nil ? "takes mail for" : "refuses") \(domain)")
    }

    /// Makes the upstream report, after `time`, that it cannot reach this recipient domain. Nil makes it reachable
    /// again.
    package func setUnreachable(_ domain: String, at upstream: String, after time: Duration?) {
        guard let index = upstreams.firstIndex(where: { $0.name == upstream }) else { return }
        upstreams[index].unreachableDomainDelays[domain] = time
    }

    package func stepWallClock(by step: Duration, at node: Int = 0) { jumpWallClock(of: machines[node], by: step) }

    package func status(of node: Int = 0) -> NodeStatus? {
        machines[node].node?.status(at: machines[node].now(scheduler.now))
    }

    package var nodeCount: Int { machines.count }
    package func name(of node: Int) -> String { machines[node].name }

    package func messageStatus(_ id: MessageID) -> MessageStatus? { status(of: id) }

    /// How often upstreams accepted the message, summed over its recipients.
    package func deliveryCount(of id: MessageID) -> Int {
        oracle.messages[id]?.recipients.reduce(0) { $0 + $1.deliveries.count } ?? 0
    }

    /// The number of messages that a client resent and that were delivered under more than one id.
    package var duplicatedResubmissionCount: Int {
        submittedMessages.count { letter in
            letter.hasMessageIDAndDate && letter.assignedIDs.count { deliveryCount(of: $0) > 0 } > 1
        }
    }

    package func isFinished(_ id: MessageID) -> Bool { oracle.messages[id]?.isFinished ?? false }

    /// The number of accepted messages that are not finished.
    package var unfinishedMessageCount: Int { oracle.unfinished.count }

    // MARK: Nodes

    /// Crashes the node by `.kill` or `.powerLoss`. It restarts soon.
    package func crash(_ kind: Fault, at node: Int = 0) { crash(kind, machines[node]) }

    /// Kills the node, which stays down until `start`.
    package func kill(_ node: Int) { killProcess(machines[node], losing: .nothing, restarts: false) }

    package func start(_ node: Int) { boot(machines[node]) }

    package func pause(_ node: Int, for time: Duration) { pause(machines[node], for: time) }

    package func drain(_ node: Int) {
        drain(machines[node])
        processInbox(machines[node])
    }

    package func wipe(_ node: Int) { wipe(machines[node], keepsFormer: false) }

    /// The operator declares these disks permanently lost, and the node continues without their votes.
    package func declareDisksLost(_ disks: [ReplicaID], at node: Int) {
        let ticket = makeTicket()
        machines[node].recordTickets[ticket] = "given up"
        enqueueEvent(machines[node], .declareDisksLost(ticket, disks))
        processInbox(machines[node])
    }

    /// Partitions these nodes from the others. An empty set ends the partition.
    package func cutOff(_ nodes: Set<Int>) {
        network.removePartitions()
        for a in machines.indices {
            for b in machines.indices where nodes.contains(a) != nodes.contains(b) { network.isCut[a][b] = true }
        }
        for a in machines { for b in machines where network.isCut[b.index][a.index] { timeOut(a, b) } }
    }

    /// Which node owns the journal that holds this message.
    package func owner(of id: MessageID) -> Int? {
        oracle.messages[id]?.journals.last.flatMap { owner(of: $0)?.index }
    }
}
