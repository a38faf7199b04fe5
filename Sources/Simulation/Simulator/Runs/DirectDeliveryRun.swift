import Node
import Primitives
import Routing
import SMTP

/// Direct delivery to sites that misbehave in various ways (`ops/docs/reference/direct.md`). The seed draws the sites,
/// the source addresses, the traffic and a limit.
///
/// A healthy site's mail leaves within seconds, unless the limit was used up meanwhile. Mail that another host, source address or
/// upstream can take leaves without a retry. No limit is exceeded, and nothing bounces.
package struct DirectDeliveryRun {
    private enum Limit: CaseIterable {
        case none, connections, siteConnections, rate, slowRate, providerRate, providerConnections, daily, warmup
    }

    /// What must happen to a domain's mail.
    private enum ExpectedOutcome {
        case deliveredPromptly
        /// It leaves directly, and long before its first retry.
        case deliveredBeforeRetry
        case deliveredByFallback
        case noGuarantee
    }

    private final class Observations {
        var submitted: [(id: MessageID, at: Instant, domain: String, recipients: Int)] = []
        var delivered: [MessageID: [(at: Instant, upstream: String)]] = [:]
        var startedTransactions: [Simulation.StartedTransaction] = []
    }

    private static let dailyLimit = 60
    private static let firstRetryDelay = Duration.minutes(10)

    private let simulation: Simulation
    private let observations = Observations()
    private var random: SeededRandom
    private let limit: Limit
    private let upstream: Upstream
    private let hasFallback: Bool
    private var expectedOutcomes: [String: ExpectedOutcome] = [:]
    private var hangingSiteCount = 0

    package static func run(seed: UInt64, trace: ((String) -> Void)? = nil) -> Simulation {
        var run = DirectDeliveryRun(seed: seed)
        run.simulation.trace = trace
        run.addRandomSites()
        run.submitTraffic()
        run.checkLimit()
        run.checkExpectedOutcomes()
        // A cluster's heartbeats make the wait for retries expensive.
        guard !run.hasDailyLimit, run.simulation.nodeCount == 1 else { return run.simulation }
        run.simulation.run(for: firstRetryDelay * 1.2)
        run.simulation.internet.behavioursByHost = [:]
        run.simulation.healAndRunToCompletion()
        return run.simulation
    }

    private init(seed: UInt64) {
        random = SeededRandom(seed: seed ^ 0xd12e_c7ed)
        limit = Limit.allCases[Int(seed % UInt64(Limit.allCases.count))]
        hasFallback = random.chance(0.4)
        let nodes = random.pick([1, 1, 3])
        var direct = Upstream(name: "up1", addresses: [])
        direct.kind = .mx
        direct.maximumConnections = 200
        direct.pipelining = random.chance(0.8)
        direct.sourceAddresses = (0..<random.pick([0, 1, 2, 3])).map { "192.0.2.\($0 + 10)" }
        let daily = Rate(Double(Self.dailyLimit), .messages, per: .days(1))
        switch limit {
        case .none: break
        case .connections: direct.maximumConnections = random.pick([8, 16]) * nodes
        case .siteConnections: direct.maximumConnectionsPerDomain = random.pick([1, 2]) * nodes
        case .rate: direct.rates = [Rate(random.pick([5, 20]), .messages, per: .seconds(1))]
        case .slowRate: direct.rates = [Rate(120, .messages, per: .minutes(1))]
        case .providerRate: direct.perProvider["google"] = ProviderLimits(rates: [Rate(2, .messages, per: .seconds(1))])
        case .providerConnections: direct.perProvider["google"] = ProviderLimits(maximumConnections: 2 * nodes)
        case .daily: direct.rates = [daily]
        case .warmup: direct.warmup = WarmUp(from: daily, to: daily, over: .days(30), since: nil)
        }
        upstream = direct
        var configuration = Plan.configuration(upstreams: hasFallback ? 2 : 1, seed: seed)
        configuration.upstreams[0] = direct
        configuration.routes = [Route(upstreams: ["up1"])]
        if hasFallback { configuration.routes[0].fallback = [["up2"]] }
        configuration.retry = [Self.firstRetryDelay]
        if nodes > 1 {
            configuration.replicas = 3
            configuration.lease = .seconds(10)
        }
        simulation = Simulation(scenario: configuration, nodes: nodes, turns: 30_000_000)
        simulation.onTransaction = { [observations] in
            if $0.upstream == "up1" { observations.startedTransactions.append($0) }
        }
        simulation.onDelivery = { [observations, unowned simulation] id, _, upstream in
            observations.delivered[id, default: []].append((simulation.clock, upstream))
        }
        simulation.onConnect = { [unowned simulation] _, _ in
            let sites = Dictionary(grouping: simulation.links.values.filter { !$0.isEndKnownToNode }) {
                $0.target?.hosts?.site
            }
            for case (let site?, let links) in sites where links.count > direct.maximumConnectionsPerDomain ?? 10 {
                simulation.fail("\(links.count) connections to \(site)")
            }
        }
    }

    // MARK: Sites and traffic

    private mutating func addRandomSites() {
        addSite("google", hosts: ["aspmx.l.google.com", "alt1.aspmx.l.google.com"], [], .deliveredPromptly)
        for number in 0..<random.pick([1, 4, 12]) { addSite("good\(number)", [], .deliveredPromptly) }
        let busy = Reply(451, 4, 3, 0, "Temporary failure")
        let throttle = Reply(450, 4, 7, 1, "Error: too much mail from 192.0.2.10")
        var slowSites = 0
        for number in 0..<random.pick([1, 4, 12, 24]) {
            let name = "odd\(number)"
            let stage = random.pick(Refusal.Stage.allCases)
            switch random.number(0...11) {
            case 0: addSite(name, [.dead, .dead], .deliveredByFallback)
            case 1: addSite(name, [.neverGreets], .deliveredByFallback)
            case 2: addSite(name, [.replies(throttle, at: .mail), .replies(throttle, at: .mail)], .deliveredByFallback)
            case 3: addSite(name, [.replies(busy, at: stage)], .deliveredBeforeRetry)
            case 4: addSite(name, [.hangsUp(at: random.pick([.mail, .rcpt, .data]))], .deliveredBeforeRetry)
            case 5: addSite(name, [.greylists, random.pick([.greylists, .dead])], .noGuarantee)
            case 6 where upstream.sourceAddresses.count > 1:
                let block = SimulatedInternet.Behaviour.blocks(
                    source: random.pick(upstream.sourceAddresses), at: random.pick([nil, stage]))
                addSite(name, [block, block], .deliveredBeforeRetry)
            case 7: addSite(name, [.limitsConnections(random.number(1...3))], .deliveredBeforeRetry)
            case 8: addSite(name, [.limitsRecipients(1)], .deliveredPromptly)
            // A transaction cannot be taken back, so as many slow sites as connections would delay the others.
            case 9 where slowSites < upstream.maximumConnections / simulation.nodeCount / 8:
                slowSites += 1
                addSite(name, [.slow(.seconds(4))], .deliveredBeforeRetry)
            case 10:
                let deferral = SimulatedInternet.Behaviour.defers(
                    domain: "d0.\(name).example", random.pick([busy, Reply(450, 4, 7, 1, "Rate limit exceeded")]))
                addSite(name, [deferral, deferral], .deliveredPromptly)
                expectedOutcomes["d0.\(name).example"] = .deliveredByFallback
            default:
                addSite(
                    name, [.replies(Reply(554, 5, 7, 1, "Your IP address is blocked"), at: nil)], .deliveredByFallback)
            }
        }
    }

    private mutating func addSite(
        _ name: String, hosts: [String]? = nil, _ behaviours: [SimulatedInternet.Behaviour], _ promise: ExpectedOutcome
    ) {
        let hosts = hosts ?? ["mx1.\(name).example", "mx2.\(name).example"]
        for (host, behaviour) in zip(hosts, behaviours) {
            simulation.internet.behavioursByHost[host] = behaviour
            switch behaviour {
            case .dead, .neverGreets: hangingSiteCount += 1
            default: break
            }
        }
        for number in 0..<random.pick([1, 2, 6]) {
            simulation.internet.mailHostsByDomain["d\(number).\(name).example"] = MailHosts(hosts.map { [$0] })
            expectedOutcomes["d\(number).\(name).example"] = promise
        }
    }

    private mutating func submitTraffic() {
        simulation.run(for: .seconds(5))
        let domains = expectedOutcomes.keys.sorted()
        let interval = random.pick([Duration.milliseconds(5), .milliseconds(100), .seconds(1), .minutes(1)])
        for _ in 0..<(interval == .minutes(1) ? 5 : 120) where simulation.violation == nil {
            let domain = random.pick(domains)
            let recipients = (0..<random.pick([1, 1, 1, 3])).map {
                "r\(simulation.nextMessageSerialNumber)-\($0)@\(domain)"
            }
            let node = random.number(0...simulation.nodeCount - 1)
            if let id = simulation.send(to: recipients, at: node, mayStream: false) {
                observations.submitted.append((id, simulation.clock, domain, recipients.count))
            }
            simulation.run(for: interval)
        }
        let end = simulation.clock + (hasDailyLimit ? .minutes(1) : Self.firstRetryDelay * 0.9)
        while simulation.clock < end, simulation.violation == nil, !areExpectationsMet {
            simulation.run(for: .seconds(1))
        }
    }

    // MARK: Checks

    /// The rate that applies to a domain's mail, and the transactions that count against it.
    private func rateAndStartTimes(of domain: String) -> (rate: Rate, begun: [Instant])? {
        if limit == .rate || limit == .slowRate {
            return (upstream.rates[0], observations.startedTransactions.map(\.at))
        }
        guard domain.contains(".google."), let rate = upstream.perProvider["google"]?.rates.first else { return nil }
        let ids = Set(observations.submitted.filter { $0.domain.contains(".google.") }.map(\.id))
        return (rate, observations.startedTransactions.filter { ids.contains($0.messageStatus) }.map(\.at))
    }

    private var hasDailyLimit: Bool { limit == .daily || limit == .warmup }

    private var areExpectationsMet: Bool {
        observations.submitted.allSatisfy {
            expectedOutcomes[$0.domain] == .noGuarantee
                || expectedOutcomes[$0.domain] == .deliveredByFallback && !hasFallback
                || simulation.isFinished($0.id)
        }
    }

    private func checkLimit() {
        // A transaction on a connection that turns out to be closed uses no quota.
        let sent = observations.delivered.values.count { $0.contains { $0.upstream == "up1" } }
        if hasDailyLimit, sent > Self.dailyLimit { fail("\(sent) messages exceed the daily limit") }
        guard let (rate, begun) = rateAndStartTimes(of: "d0.google.example") else { return }
        let window = max(rate.period, .seconds(10))
        for start in begun {
            let count = begun.count { $0 >= start && $0 < start + window }
            if Double(count) > rate.perSecond * window.inSeconds * 1.1 + 3 * Double(simulation.nodeCount) {
                return fail("\(count) transactions in \(window.shortDescription) exceed the rate")
            }
        }
    }

    /// How long a healthy site's mail may take, apart from rates.
    private var allowedDeliveryDelay: Duration {
        // Nodes exchange their shares of a limit by gossip.
        let sharing = Duration.seconds(simulation.nodeCount > 1 && limit != .none ? 5 : 0)
        // With few connections, each hanging site holds one for two seconds before it is known to be slow.
        let reserved = upstream.maximumConnections / simulation.nodeCount / 4
        // A daily limit is reserved on disk before it is used, ten messages at a time.
        let reserving = Duration.seconds(hasDailyLimit ? Self.dailyLimit / 10 : 0)
        return .seconds(3) + sharing + reserving + .seconds(2) * (hangingSiteCount / reserved)
    }

    private func checkExpectedOutcomes() {
        for message in observations.submitted {
            let deliveries = observations.delivered[message.id] ?? []
            let end = deliveries.count < message.recipients ? simulation.clock : deliveries[deliveries.count - 1].at
            let name = "\(message.id.abbreviation) to \(message.domain)"
            // Connections that are being opened hold some of the quota.
            if hasDailyLimit,
                observations.startedTransactions.count(where: { $0.at <= message.at + allowedDeliveryDelay })
                    + hangingSiteCount
                    * simulation.nodeCount + 20
                    >= Self.dailyLimit
            {
                continue
            }
            switch expectedOutcomes[message.domain] {
            case .deliveredPromptly:
                var allowed = allowedDeliveryDelay
                if let (rate, begun) = rateAndStartTimes(of: message.domain) {
                    let used = begun.count { $0 >= message.at && $0 <= end } + hangingSiteCount * simulation.nodeCount
                    allowed += .seconds(1.25 * Double(used) / rate.perSecond)
                }
                if end - message.at > allowed {
                    fail("\(name) took \((end - message.at).shortDescription), not \(allowed.shortDescription)")
                }
                if deliveries.contains(where: { $0.upstream != "up1" }) { fail("\(name) used the fallback") }
            case .deliveredBeforeRetry where !hasDailyLimit:
                if deliveries.count(where: { $0.upstream == "up1" }) < message.recipients
                    || end - message.at > Self.firstRetryDelay * 0.9
                {
                    fail("\(name) did not leave directly in its first try")
                }
            case .deliveredByFallback where hasFallback && !hasDailyLimit:
                if deliveries.count < message.recipients { fail("\(name) did not use the fallback") }
            default: break
            }
        }
    }

    private func fail(_ text: String) {
        simulation.fail(
            "\(text) (\(simulation.nodeCount) nodes, limit \(limit), \(upstream.sourceAddresses.count) addresses)")
    }
}
