package import ClusterStatus
package import Node
package import NodeServices

package struct NodesAnswer: Codable, Hashable, Sendable {
    package var time: String
    package var from: String
    package var nodes: [StatusAnswer.NodeAnswer]
    package var silent: [String]
}

extension NodesAnswer {
    package init(_ status: StatusAnswer) {
        self.init(time: status.time, from: status.from, nodes: status.nodes, silent: status.silent)
    }
}

extension LeasesAnswer {
    package init(_ status: StatusAnswer) {
        let leases = status.journals.map { journal in
            Lease(
                journal: journal.id, epoch: journal.epoch, owner: journal.owner, state: journal.state,
                leaseSeconds: ["open", "sealed"].contains(journal.state) ? journal.leaseSeconds : nil,
                members: journal.copies.map(\.node), unfinished: journal.unfinished)
        }
        self.init(time: status.time, from: status.from, leases: leases, silent: status.silent)
    }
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

extension JournalsAnswer {
    package init(_ status: StatusAnswer) {
        self.init(
            time: status.time, from: status.from, wanted: status.copies.wanted, journals: status.journals,
            silent: status.silent)
    }
}

package struct UpstreamsAnswer: Codable, Hashable, Sendable {
    package var upstreams: [UpstreamStatus]
    package var silent: [String]

    package init(upstreams: [UpstreamStatus], silent: [String]) { (self.upstreams, self.silent) = (upstreams, silent) }
}

/// `GET /api/v1/events`: what happened to nodes, journals and upstreams, each as one node saw it.
package struct ClusterEventsAnswer: Codable, Hashable, Sendable {
    package struct Event: Codable, Hashable, Sendable {
        /// The event's number on the reporting node. The numbering restarts when that node's process restarts.
        package var sequence: UInt64
        package var time: String
        package var node: String
        /// The event type, such as `takeover`, `peer-down` or `upstream-down`. These names are stable.
        package var name: String
        package var text: String

        package init(sequence: UInt64, time: String, node: String, name: String, text: String) {
            (self.sequence, self.time, self.node, self.name, self.text) = (sequence, time, node, name, text)
        }
    }

    package var events: [Event]
    /// Pass this as `after` in the next request.
    package var cursor: String
    package var silent: [String]
    /// The number of earlier events that the limit has left out; nil if there are none.
    package var omitted: Int?

    package init(events: [Event], cursor: String, silent: [String]) {
        (self.events, self.cursor, self.silent) = (events, cursor, silent)
    }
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

    package init(lines: [Line], silent: [String]) { (self.lines, self.silent) = (lines, silent) }
}

/// The caller's name and role.
package struct CurrentUserAnswer: Codable, Hashable, Sendable {
    package var name: String
    package var role: String

    package init(name: String, role: String) {
        self.name = name
        self.role = role
    }
}
