import Cluster
import Journal
import Node
import Primitives

/// An operator sets and ends overlapping stops on three nodes, while nodes fail and upstreams defer mail or report late blocks.
package final class StopRun {
    private static let duration = Duration.seconds(20)
    private static let users = ["shop", "news"]
    private static let senders = ["orders@shop.example", "hello@news.example"]
    private static let lists = ["offers", "digest"]
    private static let domains = ["one.example", "two.example", "three.example"]

    private enum Action: CaseIterable {
        case hold, cancel, restore, retry, optOut
        case addRule, releaseRule, resumeRule
        case releaseByID, releaseByFilter, releaseUncertain
    }

    private let cluster: StopCluster
    private let staff: StopOperator
    private let checks: StopChecks
    private var random: SeededRandom

    private var simulation: Simulation { cluster.simulation }

    package static func run(seed: UInt64, mutant: String? = nil, trace: ((String) -> Void)? = nil) -> Simulation {
        let run = StopRun(Plan(stopsSeed: seed, duration: duration, mutant: mutant.flatMap { Mutation(rawValue: $0) }))
        run.simulation.trace = trace
        run.play()
        run.finish()
        return run.simulation
    }

    private init(_ plan: Plan) {
        random = SeededRandom(seed: plan.seed ^ 0x5709_5000)
        cluster = StopCluster(Simulation(plan))
        staff = StopOperator(cluster)
        checks = StopChecks(cluster, staff)
    }

    private func play() {
        simulation.start()
        if simulation.plan.seed.isMultiple(of: 3) { addRuleDuringAbsence() }
        simulation.scheduleAtRandomIntervals(.seconds(1)) { [weak self] _ in self?.submitBurst() }
        // Runs with few kinds of actions reach other states than those with all.
        let actions = Action.allCases.filter { _ in random.chance(0.7) } + [.hold, .cancel, .addRule]
        let end = simulation.clock + Self.duration
        while simulation.clock < end, simulation.violation == nil {
            cluster.wait(upTo: random.duration(acrossOrdersOf: .milliseconds(10)...(.seconds(1))))
            perform(random.pick(actions))
            checks.recordStops()
        }
    }

    /// Ends the faults, and then the stops, one kind at a time.
    private func finish() {
        simulation.healAllFaults()
        checks.requireDeliveryOfFreeMail()
        for rule in staff.oracle.rules.filter(staff.oracle.isInForce) { staff.release(rule) }
        checks.requireDeliveryOfFreeMail()
        for release in [PlainRelease.restoration, .byID] {
            cluster.wait(upTo: .minutes(1)) { simulation.haveAllJournalsOwners && cluster.haveAllNodesSameRules }
            staff.release(staff.oracle.recipients, release)
            checks.requireDeliveryOfFreeMail()
        }
        // Repeat the restoration of what has met a change of owners. The rest releases what is still held.
        for _ in 0..<3 where simulation.oracle.messages.values.contains(where: \.isHeld) {
            cluster.wait(upTo: .seconds(3))
            staff.release(staff.oracle.recipients, .restoration)
            staff.release(staff.oracle.recipients, .byID)
        }
        simulation.healAndRunToCompletion()
    }

    // MARK: Mail

    private func submitBurst() {
        guard let machine = cluster.currentMachines.randomElement(using: &random) else { return }
        for _ in 0..<random.pick([1, 1, 2, 6]) { submit(to: machine) }
    }

    private func submitDeferredMail() {
        let names = simulation.upstreams.map(\.name)
        for name in names { simulation.setFaults(name, [.recipientTransient: 1]) }
        for machine in cluster.currentMachines { for _ in 0..<3 { submit(to: machine) } }
        cluster.wait(upTo: .seconds(1))
        for name in names { simulation.setFaults(name, [:]) }
    }

    private func submit(to machine: Machine) {
        let (user, sender) = (random.pick(Self.users), random.pick(Self.senders))
        let list = random.chance(0.5) ? random.pick(Self.lists) : nil
        let mailboxes = (0..<8).shuffled(using: &random).prefix(random.pick([1, 1, 2, 4]))
        let recipients = mailboxes.enumerated().map { position, mailbox in
            PlainRecipient(
                message: staff.messageIDs.count, position: position, user: user, sender: sender, list: list,
                mailbox: "r\(mailbox)", domain: random.pick(Self.domains))
        }
        simulation.nextMessageSerialNumber += 1
        let message = ClientMessage(
            serialNumber: simulation.nextMessageSerialNumber, sender: Array(sender.utf8),
            recipients: recipients.map { Array($0.address.utf8) }, size: 100, isEightBit: false, tries: 0)
        (message.user, message.mayStream) = (user, false)
        message.storedFields = list.map { [StoredField.list.encodedField($0)] } ?? []
        // As after a restore from a backup.
        let uncertain = random.chance(0.15) ? recipients.filter { _ in random.chance(0.7) } : []
        message.holds = recipients.map { uncertain.contains($0) ? [Hold(.uncertain, by: "operator", reason: "")] : [] }
        guard let id = simulation.submit(message, to: machine) else { return }
        simulation.totals.clientMessages += 1
        staff.messageIDs.append(id)
        for recipient in recipients { staff.oracle.add(recipient) }
        for recipient in uncertain { staff.oracle.confirm(.uncertainty, on: recipient) }
    }

    // MARK: The operator

    private func perform(_ action: Action) {
        guard let one = drawRecipient() else { return }
        let message = staff.oracle.recipients.filter { $0.message == one.message }
        let filter = random.pick([PlainFilter.user(one.user), .sender(one.sender), .domain(one.domain)])
        let filtered = staff.oracle.recipients.filter(filter.selects)
        let selection = random.pick([[one], message, filtered])
        let rule = staff.oracle.rules.filter(staff.oracle.isInForce).randomElement(using: &random)
        simulation.logTrace("the operator's action: \(action)")
        switch action {
        case .hold: staff.hold(selection)
        case .cancel: staff.cancel(selection, isRestorable: random.chance(0.7))
        case .restore: staff.release(selection, .restoration)
        case .retry: staff.retry(selection)
        case .optOut: addOptOut(of: one)
        case .addRule: addRule(covering: one)
        case .releaseRule: if let rule { staff.release(rule) }
        case .resumeRule: if let rule { staff.resume(rule) }
        case .releaseByID: staff.release(random.chance(0.2) ? staff.oracle.recipients : message, .byID)
        case .releaseByFilter: staff.release(filtered, .byFilter(filter))
        case .releaseUncertain: staff.release(staff.oracle.recipients, .ofUncertainty)
        }
    }

    /// A recipient who may still get mail: one that is queued, or kept for resending.
    private func drawRecipient() -> PlainRecipient? {
        let open = staff.oracle.recipients.filter {
            staff.tracked($0).map { $0.finalState == nil || $0.keptForResend != nil } ?? false
        }
        return (random.chance(0.5) ? Array(open.suffix(8)) : open).randomElement(using: &random)
    }

    /// A node misses the rule, and returns after another has failed. It may then take over mail that is due and not held yet.
    private func addRuleDuringAbsence() {
        cluster.wait(upTo: .seconds(3))
        submitDeferredMail()
        guard let recipient = drawRecipient() else { return }
        let nodes = simulation.machines.indices.shuffled(using: &random)
        if random.chance(0.5) {
            simulation.killProcess(simulation.machines[nodes[0]], losing: .unsynced, restarts: false)
        } else {
            simulation.cutOff([nodes[0]])
        }
        staff.add(.domain(recipient.domain))
        simulation.kill(nodes[1])
        cluster.wait(upTo: random.duration(.seconds(1)...(.seconds(4))))
        simulation.cutOff([])
        simulation.start(nodes[0])
        cluster.wait(upTo: .seconds(1))
        simulation.start(nodes[1])
    }

    private func addRule(covering recipient: PlainRecipient) {
        guard staff.oracle.rules.count(where: staff.oracle.isInForce) < 3 else { return }
        let rules: [PlainRule] = [
            .domain(recipient.domain), .domain(recipient.domain), .reputation(user: recipient.user),
            .userAtDomain(user: recipient.user, domain: recipient.domain), .suspendedUser(recipient.user),
            .suspendedSender(recipient.sender),
        ]
        staff.add(random.pick(rules))
    }

    private func addOptOut(of recipient: PlainRecipient) {
        let (address, user) = (recipient.address, recipient.user)
        let optOut = random.pick([
            PlainOptOut.suppression(address: address), .complaint(address: address),
            .unsubscribe(address: address, user: user, list: recipient.list),
            .unsubscribe(address: address, user: user, list: nil),
        ])
        if simulation.optedOutAddresses.insert(Array(address.utf8)).inserted { staff.add(optOut) }
    }
}

extension Plan {
    /// Setup's defaults, except that retries and kept copies take seconds, and some runs have narrow lanes or a long lease.
    fileprivate init(stopsSeed seed: UInt64, duration: Duration, mutant: Mutation?) {
        var random = SeededRandom(seed: seed ^ 0x5709_91a2)
        var configuration = Plan.configuration(upstreams: random.number(2...3), seed: seed)
        // With a lease that outlasts the confirmation of a rule, an absent node keeps its mail.
        (configuration.replicas, configuration.lease) = (3, .seconds(seed.isMultiple(of: 6) ? 10 : 2))
        configuration.retry = [.seconds(random.pick([2, 5, 5]))]
        configuration.mutations = Set([mutant].compactMap(\.self))
        if random.chance(0.5) {
            configuration.routes[0].upstreams = ["up1"]
            configuration.routes[0].fallback = configuration.upstreams.dropFirst().map { [$0.name] }
        }
        let isSlow = random.chance(0.6)
        for index in configuration.upstreams.indices where isSlow {
            configuration.upstreams[index].maximumConnections = random.pick([1, 1, 3])
            configuration.upstreams[index].maximumRecipients = random.pick([1, 100])
        }
        let faults: [Fault] = [
            .kill, .powerLoss, .drain, .pause, .isolation, .partialCut, .wholeOutage, .refuseConnect, .drop, .close421,
            .mailTransient, .recipientTransient, .dotTransient,
        ]
        self.init(
            seed: seed, duration: duration, messages: 0, configuration: configuration,
            faults: Set(faults.filter { _ in random.chance(0.4) }))
        nodes = 3
        enableUpstreamFeedback()
        self.configuration.keep.duration = .seconds(10)
        if isSlow { upstreamLatency = .milliseconds(50)...(.milliseconds(200)) }
        (meanCrashInterval, meanClusterFaultInterval) = (.seconds(6), .seconds(5))
        (faultProfileChangeInterval, drainTimeout) = (.seconds(4), .seconds(2))
        hasProducers = random.chance(0.25)
    }
}
