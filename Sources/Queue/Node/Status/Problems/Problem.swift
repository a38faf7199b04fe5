/// A problem that `status` reports, with its effect, what Baton does about it, and what the operator can do
/// (`commands.md`, 'Problems').
package struct Problem: Hashable, Sendable {
    package enum Severity: String, Sendable { case warning, degraded }

    /// One thing that the operator can do. The property names are JSON keys of `status`.
    package struct Step: Codable, Hashable, Sendable, ExpressibleByStringInterpolation {
        package var text: String?
        package var command: String?

        package init(stringLiteral text: String) { self.text = text }

        private init(text: String?, command: String?) { (self.text, self.command) = (text, command) }

        package static func step(_ text: String, run command: String? = nil) -> Step {
            Step(text: text, command: command)
        }
        package static func run(_ command: String) -> Step { Step(text: nil, command: command) }
    }

    package var kind: Kind
    package var name: String { kind.rawValue }
    package var severity: Severity
    /// What the problem concerns, such as an upstream's name. Several nodes' problems with the same subject are merged.
    /// Nil for a problem that is local to a node.
    package var subject: String?
    /// For an upstream's problem at one mailbox provider, that provider.
    package var provider: String?
    /// The upstream that the problem concerns, if any.
    package var upstream: String?
    package var summary: String
    /// The remote server's reply, if the problem has one.
    package var remoteReply: String?
    /// The number of affected messages. If it is set, the text of `effect` begins with this number.
    package var affectedMessageCount: Int?
    package var effect: String
    package var automaticAction: String
    package var steps: [Step]
    /// Whether only old results show it, which another node may have outdated. It is then reported only as the cause of another problem.
    package var isPast = false

    package var remedy: String {
        steps.map { [$0.text, $0.command].compactMap(\.self).joined(separator: ": ") }.joined(separator: " · ")
    }

    package init(
        _ kind: Kind, severity: Severity, subject: String? = nil, summary: String, remoteReply: String? = nil,
        affectedMessageCount: Int? = nil, effect: String, automaticAction: String, remedy: [Step]
    ) {
        self.kind = kind
        self.severity = severity
        self.subject = subject
        self.summary = summary
        self.remoteReply = remoteReply
        self.affectedMessageCount = affectedMessageCount
        self.effect = affectedMessageCount.map { "\($0) \(effect)" } ?? effect
        self.automaticAction = automaticAction
        steps = remedy
    }
}

extension Problem {
    package func concerning(upstream name: String) -> Problem {
        var problem = self
        problem.upstream = name
        return problem
    }
}
