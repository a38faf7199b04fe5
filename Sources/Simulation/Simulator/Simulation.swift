package import SMTP
import Cluster
import Node
package import Primitives

/// Runs the product's real `Node` code under a seeded scheduler, with simulated disks, network, clients, upstreams,
/// operators and clocks.
///
/// The loop takes the next scheduled action, passes its event to a node, and carries out the effects in order. A crash
/// may come between any two effects; a new `Node` is then recovered from the simulated disk. After each step and at the
/// end, the oracles and the disks are checked against `protocol.md`, 'Invariants'.
///
/// A run has three phases. *Chaos* injects faults. Then all faults are *healed* and the queue must empty, except for
/// held messages. Finally those are released and must finish too.
package final class Simulation {
    static let startInstant = Instant(nanoseconds: 3_600_000_000_000)

    package let plan: Plan
    package internal(set) var totals = RunStatistics()
    /// The first violated invariant. The run stops there.
    package internal(set) var violation: String?
    /// A hash of all steps and effects. Two runs of the same plan must have the same hash.
    package internal(set) var determinismHash: UInt64 = 14_695_981_039_346_656_037
    /// What the nodes have sent to each other. Nil unless it is being measured, because encoding is slow.
    var traffic: PeerTraffic?
    package var trace: ((String) -> Void)?

    package internal(set) var areFaultsHealed = false
    var random: SeededRandom
    var scheduler = Scheduler(now: Simulation.startInstant)
    var machines: [Machine] = []
    var network: SimulatedNetwork
    /// All disks that are in a machine, or may be put back into one.
    var disks: [ReplicaID: SimulatedDisk] = [:]
    var lostDiskNumbers: [ReplicaID: Int] = [:]
    var lastDiskNumber = 0
    var oracle = MailOracle()
    var feedbackReports = PendingFeedbackReports()
    var committedNotes: Set<MessageID> = []
    var journalOracles: [JournalID: JournalOracle] = [:]
    /// Journals whose copies have changed in this step.
    var changedJournals: Set<JournalID> = []
    var journalReleases: [JournalEpoch: (at: Instant, machine: Int, process: Int)] = [:]
    /// Epochs whose owner has begun to hand over stranded mail.
    var strandedJournals: Set<JournalEpoch> = []
    var upstreams: [SimulatedUpstream]
    var internet = SimulatedInternet()
    var world: RunningWorld?
    var links: [UpstreamLinkID: UpstreamLink] = [:]
    /// Whether any machine's wall clock has stepped.
    var hasAnyClockStepped = false
    /// The latest revert of a disk to a snapshot. `lost` is the highest progress mark that a peer has seen and the snapshot lacks.
    var lastRevert: (machine: Machine, process: Int, disk: SimulatedDisk, lost: ProgressMark)?
    /// For scenarios: how long an upstream takes to answer a dot.
    var finalDotReplyDelay: Duration?
    var nextTicket: UInt64 = 0
    var nextMessageSerialNumber = 0
    var submittedMessages: [ClientMessage] = []
    /// The submissions that were answered with `Reply.notStored`.
    var unstoredMessageIDs: [MessageID] = []
    /// For scenarios: the clients' messages by id, so that they can be resent.
    var clientMessages: [MessageID: ClientMessage] = [:]
    /// The keys of the cluster records that operators have written.
    var operatorRecordKeys: Set<String> = []
    var poisonMessageIDs: Set<MessageID> = []
    /// `ejectedUpstreams` holds the upstreams that a node has ejected; `unansweredByIncident` the messages whose final
    /// dot got no reply because of an incident.
    var ejectedUpstreams: Set<String> = []
    var unansweredByIncident: Set<MessageID> = []
    /// The rules by which nodes have held a sender's mail for its reputation.
    var senderHolds: [MailRule] = []
    /// Why the last attempt to finalize a version was refused; nil if it succeeded.
    var finalizeRefusal: String?
    /// For scenarios: called for every delivery, with the message, the recipient and the upstream's name.
    package var onDelivery: ((MessageID, [UInt8], String) -> Void)?
    /// The reply with which every upstream refuses this recipient from the node with this index; nil to accept it.
    package var relayDenial: ((Int, String) -> Reply?)?
    /// For scenarios: called for every new connection, with the upstream's name.
    package var onConnect: ((String, Instant) -> Void)?
    /// For scenarios: called for every new transaction.
    package var onTransaction: ((StartedTransaction) -> Void)?
    /// For `StopRun`, which needs more of a transaction than scenarios do, and the answers to its commands.
    var onTransactionBegun: ((Transaction, Machine) -> Void)?
    var onCommandAnswer: ((Ticket, CommandAnswer) -> Void)?
    /// The addresses whose mail may fail without an upstream's rejection.
    var optedOutAddresses: Set<[UInt8]> = []

    package init(_ plan: Plan) {
        var plan = plan
        plan.configuration.listedNodes = plan.nodes
        self.plan = plan
        random = SeededRandom(seed: plan.seed ^ 0xbad0_5eed)
        network = SimulatedNetwork(nodes: plan.nodes)
        upstreams = plan.configuration.upstreams.enumerated().map {
            SimulatedUpstream(
                $1, fullCapabilities: SimulatedUpstream.fullCapabilities(plan.usesEnvelopeOptions ? $0 : nil))
        }
        totals.seeds = 1
        for index in 0..<plan.nodes { machines.append(makeMachine(index)) }
    }

    private func makeMachine(_ index: Int) -> Machine {
        let name = plan.nodes == 1 ? plan.configuration.replica.node : String(UnicodeScalar(UInt8(0x61 + index)))
        let disk = newDisk(of: name)
        var configuration = plan.configuration
        configuration.replica = ReplicaID(node: name, disk: disk.id)
        let spread = plan.exceedsClockDriftBound ? 0.6 : plan.nodes == 1 ? 0 : 0.0499
        let clockStart = plan.nodes == 1 ? 0 : Int64.random(in: 0...1_000_000_000_000, using: &random)
        let drawn = spread == 0 ? 1 : 1 + spread * (2 * random.fraction() - 1)
        let machine = Machine(
            index: index, disk: disk, clockStart: clockStart,
            clockRate: index < plan.clockRates.count ? plan.clockRates[index] : drawn, configuration: configuration)
        if plan.nodes > 1 { machine.wallOffset += random.duration(.milliseconds(0)...(.milliseconds(400))) }
        return machine
    }

    func newDisk(of name: String) -> SimulatedDisk {
        lastDiskNumber += 1
        let id = DiskID(ULID(high: UInt64(lastDiskNumber), low: random.next()))
        let disk = SimulatedDisk(id: id, number: lastDiskNumber)
        disks[ReplicaID(node: name, disk: id)] = disk
        return disk
    }

    // MARK: The run

    /// Runs all three phases.
    package func run() {
        start()
        runChaosPhase()
        healAndRunToCompletion()
    }

    /// Starts the nodes, and schedules the plan's clients and faults.
    package func start() {
        scheduleUpgrades()
        scheduleCompactionRequests()
        scheduleEventCollection()
        scheduleNotes()
        scheduleProducers()
        for machine in machines {
            if machine.index == 0 { boot(machine) } else { bootSoon(machine, within: .milliseconds(50)) }
        }
        scheduleClients()
        scheduleFaults()
    }

    package func runChaosPhase() { run(until: scheduler.now + plan.duration) }

    package func run(until end: Instant) {
        while violation == nil, let action = scheduler.next(before: end) { runTurn(action) }
        totals.simulatedTime = scheduler.now - Simulation.startInstant
    }

    func runTurn(_ action: () -> Void) {
        totals.schedulerActions += 1
        action()
        for machine in machines { processInbox(machine) }
        checkJournals()
        for machine in machines {
            if let misuse = machine.disk.firstInvalidRequest { fail("\(machine.name): \(misuse)") }
        }
        if totals.schedulerActions > plan.turnLimit { fail("\(totals.schedulerActions) turns and no end") }
    }

    // MARK: Faults and tracing

    /// Decides at random whether this fault occurs now, if the plan enables it. Counts it if so.
    func rollFault(_ fault: Fault, _ probability: Double) -> Bool {
        guard !areFaultsHealed, !isAwaitingRevertDetection, plan.faults.contains(fault), random.chance(probability)
        else {
            return false
        }
        countFault(fault)
        return true
    }

    func countFault(_ fault: Fault) { totals.faults[fault, default: 0] += 1 }

    package func fail(_ text: String) {
        guard violation == nil else { return }
        violation = text
        logTrace("VIOLATION: \(text)")
    }

    func logTrace(_ text: @autoclosure () -> String) {
        guard let trace else { return }
        trace("\(Simulation.elapsedTimeText(scheduler.now)) \(text())")
    }

    func mixIntoDeterminismHash(_ value: UInt64) { determinismHash = (determinismHash ^ value) &* 1_099_511_628_211 }

    /// Formats the time since the start of the run, as in `1:02:03.000004`.
    private static func elapsedTimeText(_ instant: Instant) -> String {
        let micros = instant.nanoseconds / 1000 - 3_600_000_000
        func padded(_ value: Int64, _ width: Int) -> String {
            let digits = String(value)
            return String(repeating: "0", count: max(0, width - digits.count)) + digits
        }
        let seconds = micros / 1_000_000
        return
            "\(seconds / 3600):\(padded(seconds / 60 % 60, 2)):\(padded(seconds % 60, 2)).\(padded(micros % 1_000_000, 6))"
    }

    func makeTicket() -> Ticket {
        nextTicket += 1
        return Ticket(nextTicket)
    }

    // MARK: Machines

    /// The machines whose process runs and is not paused.
    var liveMachines: [Machine] { machines.filter(\.isRunningUnpaused) }

    /// The live machine that is the journal's active owner.
    func owner(of journal: JournalID) -> Machine? {
        machines.first { $0.isRunningUnpaused && $0.node?.owner(of: journal)?.phase == .active }
    }

    var haveAllJournalsOwners: Bool {
        journalOracles.values.allSatisfy { $0.isRetired || $0.committedFrames.isEmpty || owner(of: $0.id) != nil }
    }

    /// A message's status according to its owner, or else to any node that knows it.
    func status(of id: MessageID) -> MessageStatus? {
        let journals = oracle.messages[id]?.journals ?? []
        let order = journals.reversed().compactMap { owner(of: $0) } + machines.filter(\.isUp)
        for machine in order {
            if let status = machine.node?.message(id, at: machine.now(scheduler.now)) { return status }
        }
        return nil
    }
}
