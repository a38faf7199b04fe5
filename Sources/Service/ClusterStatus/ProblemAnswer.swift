package import Node
internal import NodeServices

package struct ProblemAnswer: Codable, Hashable, Sendable {
    /// The remedy in `you` as an API request, to be posted to `/api/v1/` followed by `path`.
    package struct Action: Codable, Hashable, Sendable {
        package var label: String
        package var path: String
        package var body: [String: String]
    }

    package var name: String
    package var severity: String
    package var summary: String
    /// What the upstream or provider replied, verbatim.
    package var says: String?
    package var effect: String
    package var baton: String
    package var you: String
    /// The nodes that report the problem, or that the problem concerns.
    package var nodes: [String]
    /// Reports from several nodes that have the same name and subject are merged into one problem.
    package var subject: String?
    /// The mailbox provider, if an upstream has the problem only at that provider.
    package var provider: String?
    /// The number of affected messages; `effect` begins with the number.
    package var messages: Int?
    /// Nil if no API request can fix the problem.
    package var action: Action?
}

extension ProblemAnswer {
    package init(_ problem: Problem, nodes: [String]) {
        name = problem.kind.rawValue
        severity = problem.severity.rawValue
        summary = problem.summary
        says = problem.says
        effect = problem.effect
        baton = problem.baton
        you = problem.you
        self.nodes = nodes
        subject = problem.subject
        provider = problem.provider
        messages = problem.messages
        action = Action(problem, nodes: nodes)
    }

    /// Merges the same problem of another node into this one.
    mutating func add(_ other: ProblemAnswer) {
        nodes += other.nodes
        if other.severity == Problem.Severity.degraded.rawValue { severity = other.severity }
        guard let count = other.messages else { return }
        // Replace the number at the start of `effect` with the sum of both counts. A missing count is treated as 0.
        effect = "\(count + (messages ?? 0))" + other.effect.dropFirst("\(count)".count)
        messages = count + (messages ?? 0)
    }

    /// One problem for each link on which at least 5 % of the packets are retransmitted. Both ends use the same subject.
    static func packetLoss(_ facts: NodeFacts) -> [ProblemAnswer] {
        facts.packetLoss.filter { $0.value >= 0.05 }.sorted { $0.key < $1.key }.map { peer, share in
            let problem = Problem(
                .packetLoss, severity: .warning, subject: [facts.name, peer].sorted().joined(separator: " and "),
                summary: "\(facts.name) retransmits \(Int((share * 100).rounded())) % of its packets to \(peer)",
                effect: "replication between them is slow, so clients may wait longer",
                baton: "acknowledges mail as soon as any majority has stored it",
                you: "check the network between \(facts.name) and \(peer): ping, mtr, ip -s link")
            return ProblemAnswer(problem, nodes: [facts.name])
        }
    }

    /// One problem for each reason, however many peers are refused for it.
    static func refusals(_ facts: NodeFacts) -> [ProblemAnswer] {
        var reasons: [String] = []
        for peer in facts.refusedPeers where !reasons.contains(peer.reason) { reasons.append(peer.reason) }
        return reasons.map { reason in
            let peers = facts.refusedPeers.filter { $0.reason == reason }
            let more = peers.count > 1 ? " and \(peers.count - 1) more" : ""
            var first = peers[0]
            first.address += more
            return ProblemAnswer(.refused(first), nodes: [facts.name])
        }
    }
}
