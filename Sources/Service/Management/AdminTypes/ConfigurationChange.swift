package import FoundationEssentials

/// The body of the requests under `/api/v1/config`.
package struct ConfigurationRequest: Codable, Sendable {
    package enum CodingKeys: CodingKey { case text, files, local, force, dryRun, by, reason }

    /// A whole file that `baton setup` has drafted for one node.
    package struct LocalFile: Codable, Sendable {
        /// The node refuses the request if it reads another file.
        package let path: String
        package let content: Data

        package init(path: String, content: Data) { (self.path, self.content) = (path, content) }
    }

    package var text: String?
    /// The content of each file that `text` refers to, keyed by its path as written there.
    package var files: [String: Data]?
    /// Given instead of `text`, it changes this node only, and its local settings too.
    package var local: LocalFile?
    /// Applies a login that the upstream rejects, and the values of a node that has missed a change.
    package var force: Bool?
    package var dryRun: Bool?
    package var by: String?
    package var reason: String?

    package init(by: String? = nil, reason: String? = nil) { (self.by, self.reason) = (by, reason) }
}

/// What a change of the configuration did, or would do, on each node.
package struct ConfigurationAnswer: Codable, Sendable {
    package struct Node: Codable, Sendable {
        package enum State: String, Codable, Sendable { case valid, invalid, changed, unchanged, missed }

        package var name: String
        package var state: State
        package var error: String?
        /// Set if the error is an upstream's rejection of a new login.
        package var loginRejected: Bool?
        package var difference: [String] = []
        package var warnings: [String] = []
        package var changed: [String] = []
        package var restart: [String] = []

        package init(_ name: String, _ state: State, error: String? = nil) {
            (self.name, self.state, self.error) = (name, state, error)
        }
    }

    package var nodes: [Node]
    package var isInvalid: Bool { nodes.contains { $0.state == .invalid } }

    package init(nodes: [Node]) { self.nodes = nodes.sorted { $0.name < $1.name } }
}
