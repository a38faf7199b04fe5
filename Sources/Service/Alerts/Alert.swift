internal import ClusterStatus
internal import Node
internal import Primitives

/// A problem from `baton status`, in the form that is sent to alert channels.
struct Alert: Codable, Hashable, Sendable {
    /// Identifies a problem for as long as it lasts, whichever node reports it.
    struct Key: Codable, Hashable, Sendable {
        var name, subject, severity: String

        var text: String { "\(severity) \(name) \(subject)" }
    }

    var key: Key
    var summary: String
    var reply = "", effect = "", remedy = ""
    var nodes: [String] = []
    /// In Unix milliseconds.
    var started: Int64
    var ended: Int64?
    /// Increases with each notification about this problem. When nodes merge their ledgers, the highest version wins.
    var version: Int64 = 0
    /// Whether the problem recurred soon after it was resolved.
    var isFlapping = false
}

extension Alert {
    /// Problems of the whole cluster, whose list of nodes changes while they last.
    private static let clusterWideKinds: Set<Problem.Kind?> = [
        .tooFewNodes, .noMajority, .noAnswer, .clock, .copyLacking, .singleCopy, .versionSkew, .configurationSkew,
    ]

    init(_ problem: ProblemAnswer, at now: WallTime) {
        let nodes = Alert.clusterWideKinds.contains(Problem.Kind(rawValue: problem.name)) ? [] : problem.nodes
        self.init(
            key: Key(
                name: problem.name, subject: problem.subject ?? nodes.joined(separator: ", "),
                severity: problem.severity),
            summary: problem.summary.truncated(toBytes: 500), reply: problem.says?.truncated(toBytes: 300) ?? "",
            effect: problem.effect, remedy: problem.remedy, nodes: problem.nodes, started: now.milliseconds)
    }
}
