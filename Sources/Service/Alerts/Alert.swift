internal import ClusterStatus
internal import Node
internal import Primitives

/// A problem of `status`, as the channels get it.
struct Alert: Codable, Hashable, Sendable {
    /// What stays the same while a problem lasts, whichever node reports it.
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
    /// Orders what different nodes have told a channel about this problem.
    var version: Int64 = 0
    /// It returned soon after it had ended.
    var isFlapping = false
}

extension Alert {
    /// Problems of the whole cluster, whose list of nodes changes while they last.
    private static let clusterWide: Set<Problem.Kind?> = [
        .tooFewNodes, .noMajority, .noAnswer, .clock, .copyLacking, .singleCopy, .versionSkew, .configurationSkew,
    ]

    init(_ problem: ProblemAnswer, at now: WallTime) {
        let nodes = Alert.clusterWide.contains(Problem.Kind(rawValue: problem.name)) ? [] : problem.nodes
        self.init(
            key: Key(
                name: problem.name, subject: problem.subject ?? nodes.joined(separator: ", "),
                severity: problem.severity),
            summary: problem.summary.truncated(toBytes: 500), reply: problem.says?.truncated(toBytes: 300) ?? "",
            effect: problem.effect, remedy: problem.you, nodes: problem.nodes, started: now.milliseconds)
    }
}
