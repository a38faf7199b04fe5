import Node
import Primitives
import Routing
import SMTP

/// A run in which one upstream fails while another works. Checks the goal of `ops/docs/reference/failover.md` for any
/// kind of failure: 99 % of the mail leaves within 15 s, `status` names the failing upstream, and no healthy one is
/// ejected.
package struct IncidentRun {
    private static let maximumDeliveryDelay = Duration.seconds(15)
    private static let maximumStatusDelay = Duration.seconds(30)
    private static let domains = ["gmail.com", "outlook.com", "yahoo.com"] + (0..<30).map { "firm\($0).example" }

    private let simulation: Simulation
    private var random: SeededRandom
    private let submissionInterval: Duration
    private let senders: [String]
    private let domains: [String]
    private let deadRecipientFraction: Double
    private var submitted: [(id: MessageID, at: Instant)] = []

    /// - Parameter refusals: The real replies from which the incident's reply text is drawn.
    package static func run(seed: UInt64, _ refusals: [Refusal], trace: ((String) -> Void)? = nil) -> Simulation {
        var run = IncidentRun(seed: seed)
        run.simulation.trace = trace
        let wordings = refusals.filter { !$0.concernsRecipient }.map(\.reply)
        // One run in eight has no incident.
        run.play(seed % 8 == 0 ? nil : UpstreamIncident(wordings: wordings, &run.random))
        return run.simulation
    }

    private init(seed: UInt64) {
        random = SeededRandom(seed: seed ^ 0x1c1_de47)
        // High volumes cost the most to simulate, so fewer runs have them.
        let volume = random.fraction()
        submissionInterval =
            volume < 0.01
            ? .milliseconds(1)
            : volume < 0.1 ? .milliseconds(20) : random.pick([.minutes(1), .seconds(1), .milliseconds(200)])
        senders = (0..<random.pick([1, 1, 4, 50])).map { "app\($0)@sender\($0).example" }
        domains = random.chance(0.3) ? [random.pick(Self.domains)] : Self.domains
        deadRecipientFraction = random.chance(seed % 8 == 0 ? 1 : 0.3) ? 0.05 : 0
        var configuration = Plan.configuration(upstreams: random.pick([2, 2, 3]), seed: seed)
        let names = configuration.upstreams.map(\.name)
        switch random.number(0...2) {
        case 0: break
        case 1: configuration.upstreams[0].weight = 9
        default:
            configuration.routes = [Route(upstreams: [names[0]])]
            configuration.routes[0].fallback = names.dropFirst().map { [$0] }
        }
        for index in names.indices {
            // These are sending services. Any other host that rejects a part of the mail is taken for a filter.
            configuration.upstreams[index].isAuthoritative = false
            configuration.upstreams[index].pipelining = random.chance(0.8)
            if submissionInterval < .milliseconds(10) { configuration.upstreams[index].maximumConnections = 100 }
        }
        configuration.bounces.send = false
        let nodes = random.pick([1, 3])
        if nodes > 1 {
            (configuration.replicas, configuration.lease) = (3, .seconds(submissionInterval > .seconds(1) ? 30 : 2))
        }
        simulation = Simulation(scenario: configuration, nodes: nodes, turns: 30_000_000)
    }

    private mutating func play(_ incident: UpstreamIncident?) {
        var delivered: [MessageID: Instant] = [:]
        simulation.onDelivery = { [unowned simulation] id, _, _ in delivered[id] = delivered[id] ?? simulation.clock }
        let length = min(
            max(submissionInterval * 150, .seconds(submissionInterval < .milliseconds(10) ? 20 : 45)), .minutes(30))
        // Most runs send mail before the incident, so that the nodes learn the normal latency. With fallback tiers, a short delay
        // can be detected only that way, because the idle fallbacks give no latency to compare with.
        let isShortDelay = if case .delay(let delay) = incident?.symptom { delay < .seconds(3) } else { false }
        let hasTiers = simulation.plan.configuration.routes.contains { !$0.fallback.isEmpty }
        if incident == nil || random.chance(0.9) || isShortDelay && hasTiers { submitTraffic(for: length / 5) }
        submitted = []
        simulation.upstreams[0].incident = incident
        simulation.upstreams[0].incident?.began = simulation.clock
        if let incident { simulation.logTrace("incident: \(incident)") }
        submitTraffic(for: min(length, Self.maximumStatusDelay))
        if let incident, length >= Self.maximumStatusDelay { checkStatusReportsIncident(incident) }
        submitTraffic(for: length - Self.maximumStatusDelay)
        simulation.run(for: Self.maximumDeliveryDelay)
        checkDeliveredInTime(incident, delivered)
        if let wrong = simulation.ejectedUpstreams.sorted().first(where: { incident == nil || $0 != "up1" }) {
            simulation.fail("\(wrong) is ejected without an incident")
        }
        simulation.upstreams[0].incident = nil
        simulation.healAndRunToCompletion()
    }

    private mutating func submitTraffic(for time: Duration) {
        let end = simulation.clock + time
        while simulation.clock < end, simulation.violation == nil {
            let isDead = random.chance(deadRecipientFraction)
            let recipient = "\(isDead ? "dead" : "r")\(simulation.nextMessageSerialNumber)@\(random.pick(domains))"
            let node = random.number(0...simulation.nodeCount - 1)
            if let id = simulation.send(from: random.pick(senders), to: [recipient], at: node), !isDead {
                submitted.append((id, simulation.clock))
            }
            simulation.run(for: submissionInterval)
        }
    }

    private func checkDeliveredInTime(_ incident: UpstreamIncident?, _ delivered: [MessageID: Instant]) {
        let late = submitted.filter { id, at in
            delivered[id].map { $0 - at > Self.maximumDeliveryDelay } ?? true
                && !simulation.unansweredByIncident.contains(id)
        }
        guard late.count * 100 > submitted.count, incident.map({ !isContentRejection($0) }) ?? true else { return }
        simulation.fail(
            "\(late.count) of \(submitted.count) messages, one every \(submissionInterval.shortDescription), are late; the first is "
                + "\(late[0].id.abbreviation). Incident: \(incident?.description ?? "none")")
    }

    /// Whether the incident's mail must not all fail over: it is called forbidden, or spam while other mail is accepted or
    /// most senders are new (`ops/docs/reference/failover.md`, 'Spam'). `FailoverSafetyRun` checks those.
    private func isContentRejection(_ incident: UpstreamIncident) -> Bool {
        guard case .reply(let reply) = incident.symptom, reply.isPermanent else { return false }
        let stage: Stage? = [.mail: .mail, .rcpt: .rcpt, .data: .data, .eod: .finalDot][incident.stage]
        let meaning = ReplyClassifier.standard.classify(reply, at: stage, provider: nil)
        let areMostSendersNew = senders.count > submitted.count
        return meaning.attribution == .forbidden
            || meaning.mentionsSpam
                && (incident.affectedFraction < 1 || incident.flapInterval != nil || areMostSendersNew)
    }

    /// Checks that `status` reports an incident that fails or stalls at least half of a steady flow of mail.
    private func checkStatusReportsIncident(_ incident: UpstreamIncident) {
        guard submissionInterval <= .milliseconds(200), incident.affectedFraction >= 0.5, incident.flapInterval == nil,
            incident.stage != nil
        else {
            return
        }
        if case .delay(let delay) = incident.symptom, delay < .seconds(15) { return }
        let problems = (0..<simulation.nodeCount).flatMap { simulation.status(of: $0)?.problems ?? [] }
        if !problems.contains(where: { $0.upstream == "up1" }) {
            simulation.fail("status does not name the upstream. Incident: \(incident)")
        }
    }
}
