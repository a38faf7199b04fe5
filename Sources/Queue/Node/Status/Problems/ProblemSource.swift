/// A part of a node, outside its core, that can have problems. `NodeSubsystems.status()` asks each.
package protocol ProblemSource: Sendable {
    /// - Parameter status: What the core has reported.
    func problems(given status: NodeStatus) async -> [Problem]
}
