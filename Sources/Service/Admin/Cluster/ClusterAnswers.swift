package import ClusterStatus
package import Node
package import Relay

/// `GET /api/v1/nodes`.
package struct NodesAnswer: Codable, Hashable, Sendable {
    package var time: String
    package var from: String
    package var nodes: [StatusAnswer.NodeAnswer]
    package var silent: [String]
}

/// `GET /api/v1/leases`: the owner of each journal.
package struct LeasesAnswer: Codable, Hashable, Sendable {
    package struct Lease: Codable, Hashable, Sendable {
        package var journal: String
        package var epoch: UInt64
        /// Nil while it has no owner.
        package var owner: String?
        package var state: String
        /// The time left on the lease; nil if it never ends (a journal with one copy), or the owner did not respond.
        package var leaseSeconds: Double?
        package var members: [String]
        package var unfinished: Int
    }

    package var time: String
    package var from: String
    package var leases: [Lease]
    package var silent: [String]
}

/// `GET /api/v1/journals`: the copies of each journal, and their progress.
package struct JournalsAnswer: Codable, Hashable, Sendable {
    package var time: String
    package var from: String
    /// The number of copies of a new journal.
    package var wanted: Int
    package var journals: [StatusAnswer.JournalAnswer]
    package var silent: [String]
}

/// `GET /api/v1/upstreams`.
package struct UpstreamsAnswer: Codable, Hashable, Sendable {
    package var upstreams: [UpstreamStatus]
    package var silent: [String]
}

/// `GET /api/v1/events`: what happened to nodes, journals and upstreams, each as one node saw it.
package struct EventsAnswer: Codable, Hashable, Sendable {
    package struct Event: Codable, Hashable, Sendable {
        /// Counts the reporting node's events, and restarts with its process.
        package var sequence: UInt64
        package var time: String
        package var node: String
        /// Stable: `takeover`, `peer-down`, `upstream-down`, …
        package var name: String
        package var text: String
    }

    package var events: [Event]
    /// The `after` of the next request.
    package var cursor: String
    package var silent: [String]
}

/// `GET /api/v1/examination`, what `baton doctor` prints.
package struct ExaminationAnswer: Codable, Hashable, Sendable {
    package enum Result: String, Codable, Sendable { case pass, warn, fail }

    package struct Line: Codable, Hashable, Sendable {
        package var node: String
        package var result: Result
        /// `sync`, `space`, `files`, `clock`, `peer`, `upstream`, `name`, …
        package var check: String
        package var text: String

        package init(_ node: String, _ result: Result, _ check: String, _ text: String) {
            (self.node, self.result, self.check, self.text) = (node, result, check, text)
        }
    }

    package var lines: [Line]
    package var silent: [String]
}

/// `GET /api/v1/nodes/NAME/drain`: whether the cluster can do without the node.
package struct DrainCheckAnswer: Codable, Hashable, Sendable {
    package var node: String
    package var state: String
    package var safe: Bool
    /// Why draining the node is unsafe; empty if it is safe.
    package var reasons: [String]
    package var drained: Bool
    package var liveNodesAfter: Int
    package var needed: Int
    package var journals: Int
    package var messages: Int
    package var clients: Int
    /// Only while a drain waits for balancers or clients.
    package var drain: DrainProgress?
}

/// The configuration keys that a reload changed.
package struct ReloadAnswer: Codable, Hashable, Sendable {
    package var changed: [String]
    /// The changed keys that take effect only after a restart.
    package var restart: [String]
}

/// The body of commands on nodes and upstreams.
package struct CommandBody: Codable, Hashable, Sendable {
    package var by: String?
    package var reason: String?
    package var version: Int?
    /// Replaces `delivery.drainTimeout` for one drain.
    package var timeout: String?

    package init(by: String? = nil, reason: String? = nil, version: Int? = nil, timeout: String? = nil) {
        (self.by, self.reason, self.version, self.timeout) = (by, reason, version, timeout)
    }
}

/// `GET /api/v1/me`: the caller's name and role.
package struct UserAnswer: Codable, Hashable, Sendable {
    package var name: String
    package var role: String
}
