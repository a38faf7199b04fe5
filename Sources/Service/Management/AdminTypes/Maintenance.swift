package import ClusterStatus
package import Node

/// The configuration keys that a reload changed.
package struct ReloadAnswer: Codable, Hashable, Sendable {
    package var changed: [String]
    /// The changed keys that take effect only after a restart.
    package var restart: [String]

    package init(changed: [String], restart: [String]) { (self.changed, self.restart) = (changed, restart) }
}

/// `GET /api/v1/nodes/NAME/drain`: whether the cluster can do without the node.
package struct DrainCheckAnswer: Codable, Hashable, Sendable {
    package var node: String
    package var state: String
    package var safe: Bool
    /// Why draining the node is unsafe; empty if it is safe.
    package var reasons: [String]
    /// Whether `baton drain` asks first.
    package var needsConfirmation: Bool
    package var drained: Bool
    package var liveNodesAfter: Int
    package var needed: Int
    package var journals: Int
    package var messages: Int
    package var clients: Int
    /// The drain's progress; set only while it waits for load balancers or clients.
    package var drain: DrainProgress?
}

extension DrainCheckAnswer {
    package init(_ found: StatusAnswer.NodeAnswer, _ status: StatusAnswer) {
        let name = found.name
        let owned = status.journals.filter { $0.owner == name }
        let outlook = NodeRemovalGuard(status).forecast(draining: name)
        var reasons = outlook.disruptionReasons
        let drained = status.nodes.filter { $0.alive && $0.name != name && status.drainedNodes.contains($0.name) }
        if !reasons.isEmpty, let other = drained.first?.name {
            reasons.append(
                "\(other) is drained, and counts as stopped: first run baton resume \(other), or to give hosts up, "
                    + "baton node remove")
        }
        if !reasons.isEmpty, let other = status.silentLiveNodes.first(where: { $0 != name }) {
            reasons.append("\(other) did not respond, and counts as stopped: try again, or run baton doctor")
        }
        // Draining is unsafe while another node is copying the history, because the drained node may be its source.
        let copying = status.nodes.filter { $0.name != name && $0.history?.state == .copying }.map(\.name)
        if !copying.isEmpty {
            reasons.append(
                "the message history is still being copied to \(copying.joined(separator: ", ")), and could be lost "
                    + "with the disk of \(name); wait for the copy with: baton wait --for can-lose-one")
        }
        reasons += status.startObstacles.filter { $0.node == name }.map(\.text)
        // A drained node keeps its copies, so other drains and lagging copies only make it unsafe to stop it.
        let alone = NodeLossForecast(status, without: [name])
        let isRisky =
            !alone.acceptanceStopReasons.isEmpty || !copying.isEmpty
            || alone.journalsWithoutMajority(countingLag: false).contains(where: \.holdsMail)
        self.init(
            node: name, state: found.state, safe: reasons.isEmpty, reasons: reasons, needsConfirmation: isRisky,
            drained: status.drainedNodes.contains(name), liveNodesAfter: outlook.remainingNodes.count,
            needed: status.copies.needed,
            journals: owned.count, messages: owned.reduce(0) { $0 + $1.unfinished },
            clients: found.clientConnections ?? 0, drain: found.drain)
    }
}

extension StatusAnswer {
    /// The nodes that would stay down after a restart, and why.
    package var startObstacles: [(node: String, text: String)] {
        problems.filter { $0.name == Problem.Kind.reloadRefused.rawValue }.flatMap { problem in
            problem.nodes.map { ($0, "on \($0), \(problem.summary)") }
        }
    }
}
