package import ClusterStatus
package import Node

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
        // A node with a stalled disk counts as failed.
        let live = Set(status.nodes.filter { $0.alive && $0.state != "stalled" && $0.name != name }.map(\.name))
        let liveAfter = live.count
        let serving = status.nodes.count { $0.state == "serving" && $0.name != name }
        var reasons: [String] = []
        if serving == 0 { reasons.append("no other node is serving, so no node would accept mail") }
        if liveAfter < status.copies.needed, status.copies.wanted > 1 {
            reasons.append(
                "\(liveAfter) of \(status.copies.nodes) nodes would be left, but \(status.copies.needed) are needed")
        }
        let short = status.journals.filter { journal in
            let left = journal.copies.count { !$0.lost && live.contains($0.node) }
            return journal.copies.contains { $0.node == name } && journal.holdsMail
                && left < journal.copies.count / 2 + 1
        }
        for journal in short where journal.broadcast == true {
            reasons.append(
                "the broadcast \(journal.id) has no majority of copies without \(name); "
                    + "wait for them with: baton wait --for can-lose-one")
        }
        let messages = short.reduce(0) { $0 + $1.unfinished }
        if messages > 0 {
            reasons.append(
                "\(messages) messages would wait: \(short.count) journals have no majority of copies without \(name)")
        }
        let healing = short.filter(\.isLackingCopy).reduce(0) { $0 + $1.unfinished }
        if healing > 0 {
            reasons.append(
                "\(healing) messages would be lost with the disk of \(name), because copies lost on other "
                    + "nodes are still being rebuilt; wait for them with: baton wait --for can-lose-one")
        }
        // Draining is unsafe while another node is copying the history, because the drained node may be its source.
        let copying = status.nodes.filter { $0.name != name && $0.history?.state == .copying }.map(\.name)
        if !copying.isEmpty {
            reasons.append(
                "the message history is still being copied to \(copying.joined(separator: ", ")), and could be lost "
                    + "with the disk of \(name); wait for the copy with: baton wait --for can-lose-one")
        }
        self.init(
            node: name, state: found.state, safe: reasons.isEmpty, reasons: reasons,
            drained: status.drainedNodes.contains(name), liveNodesAfter: liveAfter, needed: status.copies.needed,
            journals: owned.count, messages: owned.reduce(0) { $0 + $1.unfinished },
            clients: found.clientConnections ?? 0, drain: found.drain)
    }
}
