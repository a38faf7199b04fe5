/// A part of a node, outside its core, that can have problems. `RelayHandle` and `NodeSubsystems` each list theirs.
package protocol ProblemSource {
    /// Adds its problems, and any figures that only it knows.
    func reportStatus(in status: inout NodeStatus) async
}

extension NodeStatus {
    /// Asks the sources in order, on the caller's executor. Nil stands for a part that this node does not have.
    package mutating func collect(from sources: [(any ProblemSource)?]) async {
        for case let source? in sources { await source.reportStatus(in: &self) }
    }
}
