internal import Node
internal import Primitives

/// A problem from `baton status`, in the form that is sent to alert channels.
package struct Alert: Codable, Hashable, Sendable {
    /// Identifies a problem for as long as it lasts, whichever node reports it.
    package struct Key: Codable, Hashable, Sendable {
        package var name, subject, severity: String

        package init(name: String, subject: String, severity: String) {
            (self.name, self.subject, self.severity) = (name, subject, severity)
        }

        package var text: String { "\(severity) \(name) \(subject)" }
        var kind: Problem.Kind? { Problem.Kind(rawValue: name) }
    }

    package var key: Key
    package var summary: String
    package var reply = "", effect = "", remedy = ""
    package var nodes: [String] = []
    /// In Unix milliseconds.
    package var started: Int64
    package var ended: Int64?
    /// Increases with each notification about this problem. When nodes merge their ledgers, the highest version wins.
    package var version: Int64 = 0
    /// Whether the problem recurred soon after it was resolved.
    package var isFlapping = false

    package init(key: Key, summary: String, started: Int64) {
        (self.key, self.summary, self.started) = (key, summary, started)
    }

    package var isDegraded: Bool { key.severity == Problem.Severity.degraded.rawValue }
}

extension Alert {
    init(_ problem: ProblemAnswer, at now: WallTime) {
        let nodes = problem.traits.flags.contains(.clusterWide) ? [] : problem.nodes
        self.init(
            key: Key(
                name: problem.name, subject: problem.subject ?? nodes.joined(separator: ", "),
                severity: problem.severity),
            summary: problem.summary.truncated(toBytes: 500), started: now.milliseconds)
        reply = problem.says?.truncated(toBytes: 300) ?? ""
        (effect, remedy, self.nodes) = (problem.effect, problem.remedy, problem.nodes)
    }

    /// The alerts for the milder forms of this problem. They have not ended while it lasts.
    var milderKeys: [Key] {
        let names = [key.name] + (key.kind?.traits.milderKind.map { [$0.rawValue] } ?? [])
        let severities: [Problem.Severity] = isDegraded ? [.warning, .degraded] : [.warning]
        return names.flatMap { name in severities.map { Key(name: name, subject: key.subject, severity: $0.rawValue) } }
            .filter { $0 != key }
    }
}
