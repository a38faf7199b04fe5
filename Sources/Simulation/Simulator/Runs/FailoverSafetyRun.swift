import Node
import Primitives
import Routing
import SMTP

/// The opposite of `IncidentRun`: checks that the router's own actions harm no mail (`ops/docs/reference/failover.md`).
/// The seed draws the upstreams, the traffic, and one of the situations below.
package struct FailoverSafetyRun {
    private static let maximumDeliveryDelay = Duration.seconds(15)
    private static let recoveryTime = Duration.seconds(30)
    private static let domains = ["gmail.com", "outlook.com", "yahoo.com"] + (0..<30).map { "firm\($0).example" }
    private static let offendingSender = "offers@tenant.example"

    private enum Situation: CaseIterable { case forbiddenContent, authoritativeVerdict, spam, slowness, outage }

    /// What happened to each message.
    private final class Observations {
        var submitted: [(id: MessageID, at: Instant, isOffending: Bool)] = []
        var triedAtFirstUpstream: Set<MessageID> = []
        var delivered: [MessageID: (at: Instant, upstream: String)] = [:]
    }

    private let simulation: Simulation
    private let observations = Observations()
    private var random: SeededRandom
    private let situation: Situation
    private let submissionInterval: Duration
    private let senders: [String]
    private let domains: [String]
    private let hasUpstreamTiers: Bool

    package static func run(seed: UInt64, trace: ((String) -> Void)? = nil) -> Simulation {
        var run = FailoverSafetyRun(seed: seed)
        run.simulation.trace = trace
        switch run.situation {
        case .forbiddenContent:
            run.playContentRejections(
                ["Virus found: Eicar", "Blocked by DLP rule 12", "Attachment type not allowed"], at: [.eod])
        case .authoritativeVerdict:
            run.playContentRejections(
                ["Rejected by policy", "Message rejected as spam", "Access denied"], at: [.rcpt, .data, .eod])
        case .spam: run.playContentRejections(["Message rejected as spam"], at: [.eod])
        case .slowness: run.playSlowness()
        case .outage: run.playOutage()
        }
        for index in run.simulation.upstreams.indices {
            run.simulation.upstreams[index].incident = nil
            run.simulation.upstreams[index].senderRefusal = nil
        }
        run.simulation.healAndRunToCompletion()
        return run.simulation
    }

    private init(seed: UInt64) {
        random = SeededRandom(seed: seed ^ 0x2e57_a127)
        let situations = Situation.allCases + [.slowness, .outage, .outage]
        situation = situations[Int(seed % UInt64(situations.count))]
        submissionInterval =
            random.chance(0.1) ? .milliseconds(20) : random.pick([.minutes(1), .seconds(2), .milliseconds(300)])
        senders = (0..<random.pick([1, 1, 4])).map { "app\($0)@sender\($0).example" }
        domains = Array(Self.domains.shuffled(using: &random).prefix(random.pick([1, 2, 5, 33])))
        hasUpstreamTiers = random.chance(0.6)
        var configuration = Plan.configuration(upstreams: random.number(1...3), seed: seed)
        if hasUpstreamTiers {
            configuration.routes = [Route(upstreams: ["up1"])]
            configuration.routes[0].fallback = configuration.upstreams.dropFirst().map { [$0.name] }
        }
        for index in configuration.upstreams.indices { configuration.upstreams[index].pipelining = random.chance(0.8) }
        configuration.upstreams[0].isAuthoritative = situation == .authoritativeVerdict
        // With enough connections, a slow upstream keeps nothing waiting.
        if situation == .slowness { configuration.upstreams[0].maximumConnections = 2000 }
        configuration.bounces.send = false
        let nodes = random.pick([1, 1, 3])
        if nodes > 1 {
            configuration.replicas = 3
            configuration.lease = .seconds(submissionInterval > .seconds(2) ? 30 : 10)
        }
        simulation = Simulation(scenario: configuration, nodes: nodes, turns: 30_000_000)
        simulation.onTransaction = { [observations] in
            if $0.upstream == "up1" { observations.triedAtFirstUpstream.insert($0.messageStatus) }
        }
        simulation.onDelivery = { [observations, unowned simulation] id, _, upstream in
            observations.delivered[id] = observations.delivered[id] ?? (simulation.clock, upstream)
        }
    }

    // MARK: Situations

    /// The first upstream rejects one sender's mail. That mail does not leave by another, and no other mail is affected.
    private mutating func playContentRejections(_ texts: [String], at stages: [Refusal.Stage]) {
        let refusal = Refusal(stage: random.pick(stages), reply: Reply(550, 5, 7, 1, random.pick(texts)))
        simulation.upstreams[0].senderRefusal = refusal
        simulation.upstreams[0].refusedSenders = [Array(Self.offendingSender.utf8)]
        let providers = domains.filter { !$0.hasPrefix("firm") } + domains.filter { $0.hasPrefix("firm") }.prefix(1)
        for node in 0..<simulation.nodeCount {
            for domain in providers { deliverViaFirstUpstream(to: domain, at: node) }
        }
        let burst = random.pick([1, 3, 40])
        for _ in 0..<min(15, 120 / burst) {
            send(burst, from: [Self.offendingSender], every: .milliseconds(20))
            send(1, from: senders, every: submissionInterval)
        }
        simulation.run(for: Self.maximumDeliveryDelay)
        let leaked = observations.submitted.count {
            $0.isOffending && observations.triedAtFirstUpstream.contains($0.id) && observations.delivered[$0.id] != nil
        }
        // Ten second opinions an hour for each provider, and a quarter more by the end. In a burst, each node may use them all.
        let allowed = situation == .spam ? providers.count * (10 * simulation.nodeCount + 3) : 0
        if leaked > allowed { fail("\(leaked) messages left after '\(refusal.reply)'") }
        checkDeliveredInTime("'\(refusal.reply)' for another sender")
        checkNotBypassed("'\(refusal.reply)'")
    }

    /// The first upstream is slow, from the start or suddenly, but accepts everything in time.
    private mutating func playSlowness() {
        if random.chance(0.5) { send(10, from: senders, every: submissionInterval) }
        let stage = random.pick(Refusal.Stage.allCases + [.eod])
        let incident = UpstreamIncident(
            .delay(random.duration(.seconds(1)...(.seconds(stage == .eod ? 14 : 11)))), at: stage)
        simulation.upstreams[0].incident = incident
        send(max(20, Int(Duration.seconds(20) / submissionInterval)), from: senders, every: submissionInterval)
        simulation.run(for: Self.maximumDeliveryDelay)
        checkDeliveredInTime("\(incident)")
        checkNotBypassed("\(incident)")
    }

    /// All upstreams fail, and one recovers. New mail then leaves in time, however long the outage was.
    private mutating func playOutage() {
        if random.chance(0.7) { send(10, from: senders, every: submissionInterval) }
        let length = random.duration(
            acrossOrdersOf: .seconds(5)...(simulation.nodeCount == 1 ? .hours(12) : .minutes(30)))
        for index in simulation.upstreams.indices { simulation.upstreams[index].incident = randomOutage() }
        let recovering = random.number(0...simulation.upstreams.count - 1)
        simulation.upstreams[recovering].incident?.ends = simulation.clock + length
        let count = max(1, min(200, Int(length / submissionInterval)))
        send(count, from: senders, every: length / count)
        let early = random.pick([0, min(100, Int(Self.recoveryTime / submissionInterval))])
        if early > 0 {
            send(early, from: senders, every: Self.recoveryTime / early)
        } else {
            simulation.run(for: Self.recoveryTime)
        }
        observations.submitted = []
        send(submissionInterval > .seconds(2) ? 10 : 100, from: senders, every: submissionInterval)
        simulation.run(for: Self.maximumDeliveryDelay)
        checkDeliveredInTime(
            "\(simulation.upstreams.compactMap(\.incident)), of which number \(recovering + 1) ended after \(length.shortDescription)"
        )
    }

    private mutating func randomOutage() -> UpstreamIncident {
        let symptoms: [UpstreamIncident.Symptom] = [
            .reply(Reply(451, 4, 3, 0, "Temporary service failure")),
            .reply(Reply(421, 4, 3, 2, "Service not available")),
            .reply(Reply(451, 4, 7, 1, "Service unavailable - try again later")),
            .reply(Reply(452, 4, 3, 1, "Insufficient system storage")),
            .reply(Reply(451, 4, 4, 3, "Temporary lookup failure")), .drop, .delay(.hours(1)),
        ]
        return UpstreamIncident(random.pick(symptoms), at: random.pick([nil, .mail, .rcpt, .rcpt, .data, .eod, .eod]))
    }

    // MARK: Traffic and checks

    private mutating func send(_ count: Int, from senders: [String], every interval: Duration) {
        for _ in 0..<count where simulation.violation == nil {
            submit(
                from: random.pick(senders), to: random.pick(domains), at: random.number(0...simulation.nodeCount - 1))
            simulation.run(for: interval)
        }
    }

    /// Sends ordinary mail until the first upstream has delivered some.
    private func deliverViaFirstUpstream(to domain: String, at node: Int) {
        let before = observations.submitted.count
        for _ in 0..<100
        where !observations.submitted[before...].contains(where: { observations.delivered[$0.id]?.upstream == "up1" }) {
            submit(from: senders[0], to: domain, at: node)
            simulation.run(for: .milliseconds(500))
        }
    }

    private func submit(from sender: String, to domain: String, at node: Int) {
        guard let id = simulation.send(from: sender, to: ["r\(simulation.nextMessageSerialNumber)@\(domain)"], at: node)
        else {
            return
        }
        observations.submitted.append((id, simulation.clock, sender == Self.offendingSender))
    }

    private func checkDeliveredInTime(_ cause: String) {
        let ordinary = observations.submitted.filter {
            !$0.isOffending && !simulation.unansweredByIncident.contains($0.id)
        }
        let late = ordinary.filter { message in
            observations.delivered[message.id].map { $0.at - message.at > Self.maximumDeliveryDelay } ?? true
        }
        guard late.count * 100 > ordinary.count else { return }
        fail("\(late.count) of \(ordinary.count) messages are late, first \(late[0].id.abbreviation), after \(cause)")
    }

    private func checkNotBypassed(_ cause: String) {
        if let name = simulation.ejectedUpstreams.min() { fail("\(name) is ejected after \(cause)") }
        let moved = observations.submitted.count { !$0.isOffending && observations.delivered[$0.id]?.upstream != "up1" }
        if hasUpstreamTiers, moved > 0 { fail("\(moved) ordinary messages used a fallback after \(cause)") }
    }

    private func fail(_ text: String) {
        simulation.fail(
            "\(text) (\(simulation.nodeCount) nodes, \(simulation.upstreams.count) upstreams\(hasUpstreamTiers ? " in tiers" : ""), "
                + "\(domains.count) domains, a message every \(submissionInterval.shortDescription))")
    }
}
