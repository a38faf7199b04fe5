import Node
import Primitives
package import SMTP

/// The reply that an upstream gives to certain senders at one stage of a transaction, while it accepts all other mail.
package struct Refusal: Hashable, Sendable {
    package enum Stage: String, Hashable, Sendable, CaseIterable { case mail, rcpt, data, eod }

    package var stage: Stage
    package var reply: Reply
    /// Set for a reply from the table.
    var wording: Wording?

    var concernsRecipient: Bool { wording?.concernsRecipient == true }

    /// Parses a table of replies (tab-separated: code, enhanced code, text, provider, stage, class …). A reply with an unknown
    /// stage is used at every stage.
    package static func parseTable(_ table: String) -> [Refusal] {
        table.split(separator: "\n").dropFirst().flatMap { line -> [Refusal] in
            let fields = line.split(separator: "\t", omittingEmptySubsequences: false)
            guard let wording = Wording(row: fields) else { return [] }
            let stages =
                Stage(rawValue: String(fields[4])).map { [$0] } ?? (fields[4] == "unknown" ? Stage.allCases : [])
            return stages.map { Refusal(stage: $0, reply: wording.reply, wording: wording) }
        }
    }
}

/// Checks that an upstream's refusals of one sender never delay another sender's mail, whatever the reply and SMTP stage.
extension Simulation {
    /// The longest that another sender's refusals may delay a message that the upstream would accept.
    private static let maximumCollateralDelay = Duration.seconds(5)
    private static let refusedSenders = ["alerts@example.com", "shop@example.com", "news@example.org"]
    private static let acceptedSenders = ["ann@example.com", "bob@example.org", "eve@example.net"]
    private static let domains = ["gmail.com", "outlook.com", "example.net", "example.org"]

    /// Runs a cluster whose upstreams refuse some senders, with replies drawn from `refusals`.
    package static func senderRefusalScenario(seed: UInt64, _ refusals: [Refusal], trace: ((String) -> Void)? = nil)
        -> Simulation
    {
        var random = SeededRandom(seed: seed)
        let nodes = random.chance(0.5) ? 1 : 3
        var configuration = Plan.configuration(upstreams: random.chance(0.7) ? 1 : 2, seed: seed)
        configuration.retry = [.seconds(10)]
        if nodes > 1 {
            configuration.replicas = 3
            configuration.lease = .seconds(2)
        }
        let simulation = Simulation(scenario: configuration, nodes: nodes, turns: 3_000_000)
        simulation.trace = trace
        var isWaiting: [MessageID: Instant] = [:]
        simulation.onDelivery = { id, _, _ in isWaiting[id] = nil }
        for _ in 0..<2 where simulation.violation == nil {
            for index in simulation.upstreams.indices {
                simulation.upstreams[index].senderRefusal = random.pick(refusals)
                simulation.upstreams[index].refusedSenders = Set(Simulation.refusedSenders.map { Array($0.utf8) })
            }
            // Send more messages than an upstream has connections, and enough to exceed every threshold on consecutive refusals.
            for _ in 0..<30 { simulation.sendToRandomDomain(from: Simulation.refusedSenders, &random) }
            for _ in 0..<20 where simulation.violation == nil {
                for _ in 0..<random.pick([0, 1, 5]) {
                    simulation.sendToRandomDomain(from: Simulation.refusedSenders, &random)
                }
                if let id = simulation.sendToRandomDomain(from: Simulation.acceptedSenders, &random) {
                    isWaiting[id] = simulation.clock
                }
                simulation.run(for: .milliseconds(Int64.random(in: 100...1500, using: &random)))
                simulation.checkNoCollateralDelay(isWaiting)
            }
        }
        for index in simulation.upstreams.indices { simulation.upstreams[index].senderRefusal = nil }
        simulation.healAndRunToCompletion()
        return simulation
    }

    /// Sends a message to a new mailbox at a random domain, through a random node.
    @discardableResult
    private func sendToRandomDomain(from senders: [String], _ random: inout SeededRandom) -> MessageID? {
        let domain = random.pick(Simulation.domains)
        let node = Int.random(in: machines.indices, using: &random)
        return send(from: random.pick(senders), to: ["r\(nextMessageSerialNumber)@\(domain)"], at: node)
    }

    private func checkNoCollateralDelay(_ messages: [MessageID: Instant]) {
        for (id, since) in messages.sorted(by: { $0.key < $1.key })
        where clock - since > Simulation.maximumCollateralDelay {
            let replies = upstreams.compactMap { $0.senderRefusal.map { "'\($0.reply)' to \($0.stage)" } }
            return fail(
                "\(id) waits for \((clock - since).shortDescription) because others were refused: \(replies.joined(separator: ", "))"
            )
        }
    }

    /// Sends the refusal and returns true if the upstream refuses this sender at this stage, or has an incident there.
    func applySenderRefusal(_ path: [UInt8]?, at stage: Refusal.Stage, _ link: UpstreamLink) -> Bool {
        if applyIncident(at: stage, link) || applyHostBehaviour(at: stage, link) { return true }
        let upstream = upstreams[link.upstreamIndex]
        guard let refusal = upstream.senderRefusal, refusal.stage == stage, let path,
            upstream.refusedSenders.contains(path)
        else { return false }
        if refusal.reply.isPermanent { markRefused(from: path, link) }
        reply(refusal.reply, link)
        if refusal.reply.code == 421 { hangUp(link) }
        return true
    }
}
