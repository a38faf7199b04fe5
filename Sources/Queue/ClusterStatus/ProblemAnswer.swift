package import Node

package struct ProblemAnswer: Codable, Hashable, Sendable {
    /// The remedy as an API request, to be posted to `/api/v1/` followed by `path`.
    package struct Action: Codable, Hashable, Sendable {
        package var label: String
        package var path: String
        package var body: [String: String]
    }

    /// A page of the dashboard that shows more.
    package struct Link: Codable, Hashable, Sendable {
        package var label: String
        package var url: String
    }

    package var name: String
    package var severity: String
    package var summary: String
    /// What the upstream or provider replied, verbatim.
    package var says: String?
    package var effect: String
    package var automaticAction: String
    package var remedy: String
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
    /// The upstream that the problem concerns, if any.
    package var upstream: String?
    /// The problems that follow from this one, and are not listed separately.
    package var includes: [ProblemAnswer]?
    /// Those of them that add to `effect`, in words.
    package var consequences: [String]?
    /// `remedy` in parts.
    package var steps: [Problem.Step]
    package var links: [Link]?
    /// See `Problem.isPast`.
    var past: Bool?

    private enum CodingKeys: String, CodingKey {
        case name, severity, summary, says, effect
        case automaticAction = "baton"
        case remedy = "you"
        case nodes, subject, provider, messages, action, upstream, includes, consequences, steps, links, past
    }

    /// Nil for a problem of a newer version.
    package var kind: Problem.Kind? { Problem.Kind(rawValue: name) }
    package var traits: Problem.Traits { kind?.traits ?? .unknown }
    package var isDegraded: Bool { severity == Problem.Severity.degraded.rawValue }
}

extension ProblemAnswer {
    package init(_ problem: Problem, nodes: [String]) {
        name = problem.kind.rawValue
        severity = problem.severity.rawValue
        summary = problem.summary
        says = problem.remoteReply
        effect = problem.effect
        automaticAction = problem.automaticAction
        remedy = problem.remedy
        self.nodes = nodes
        subject = problem.subject
        provider = problem.provider
        messages = problem.affectedMessageCount
        upstream = problem.upstream
        steps = problem.steps
        past = problem.isPast ? true : nil
        addActionAndLinks()
    }

    /// Merges the same problem of another node into this one.
    mutating func add(_ other: ProblemAnswer) {
        nodes += other.nodes.filter { !nodes.contains($0) }
        // The node with a present failure describes it.
        if past == true, other.past == nil {
            let all = nodes
            self = other
            nodes = all
            return
        }
        if other.isDegraded { severity = other.severity }
        guard let count = other.messages else { return }
        // Replace the number at the start of `effect` with the sum of both counts. A missing count is treated as 0.
        effect = "\(count + (messages ?? 0))" + other.effect.dropFirst("\(count)".count)
        messages = count + (messages ?? 0)
    }
}
