internal import FoundationEssentials
internal import HTTP
internal import Node
internal import Primitives
internal import Relay

/// What people do to nodes, upstreams and the cluster: records that every node keeps, so that they outlive restarts
/// (`queue.md`, 'Cluster records').
extension AdminAPI {
    // MARK: Nodes

    /// Whether the others can do without this node, and what it has under way.
    func drainCheck(_ node: String, _ request: HTTPRequest) async throws(BadRequest) -> DrainCheckAnswer {
        let status = await status(request)
        guard let found = status.nodes.first(where: { $0.name == node }) else { throw AdminAPI.unknown(node, status) }
        return DrainCheckAnswer(found, status)
    }

    func drain(_ node: String, _ request: HTTPRequest) async throws(BadRequest) -> DoneAnswer {
        let status = await status(request)
        guard let found = status.nodes.first(where: { $0.name == node }) else { throw AdminAPI.unknown(node, status) }
        guard !status.drainedNodes.contains(node) else {
            return DoneAnswer(done: true, text: "\(node) is \(found.state); a drain was already requested", silent: [])
        }
        try await confirm(services.records.record("drain/\(node)", value(request, status)), as: .init(node), request)
        return DoneAnswer(done: true, text: "\(node) is handing over its journals", silent: [])
    }

    func resume(_ node: String, _ request: HTTPRequest) async throws(BadRequest) -> DoneAnswer {
        let status = await status(request)
        // A node that is unknown here, or down, may be resumed all the same: the record is what counts.
        guard status.drainedNodes.contains(node) else {
            guard status.nodes.contains(where: { $0.name == node }) else { throw AdminAPI.unknown(node, status) }
            return DoneAnswer(done: true, text: "\(node) is not drained", silent: [])
        }
        try await confirm(services.records.record("drain/\(node)", nil), as: .init(node), request)
        return DoneAnswer(done: true, text: "\(node) is back in service", silent: [])
    }

    /// A node that is gone for good: nobody waits for it any more. One that lives would come back at once.
    func forget(_ node: String, _ request: HTTPRequest) async throws(BadRequest) -> DoneAnswer {
        let status = await status(request)
        guard let found = status.nodes.first(where: { $0.name == node }) else { throw AdminAPI.unknown(node, status) }
        guard !found.alive else {
            throw BadRequest(
                "\(node) is still running; drain and stop it first: "
                    + "baton drain \(node), systemctl stop baton (on \(node))",
                status: 409)
        }
        let only = status.journals.filter { journal in
            journal.unfinished > 0 && journal.copies.allSatisfy { $0.node == node || $0.lost }
        }
        try await confirm(services.records.forget(node), as: .init(node), request)
        let lost = only.isEmpty ? "" : "; \(only.count) journals had their only copy on its disk"
        return DoneAnswer(
            done: true, text: "\(node) was removed from the cluster\(lost)", silent: status.silent.filter { $0 != node }
        )
    }

    // MARK: The configuration

    /// This node's own file: others have theirs.
    func reload(_ request: HTTPRequest) async throws(BadRequest) -> ReloadAnswer {
        if case .peer = scope { throw BadRequest("a node cannot be reloaded by another node", status: 403) }
        switch await services.state.reload() {
        case .success(let outcome):
            let keys = outcome.changed.joined(separator: ", ")
            await audit(.init(keys.isEmpty ? "no changes" : keys), request)
            return ReloadAnswer(changed: outcome.changed, restart: outcome.restart)
        case .failure(let refusal):
            throw BadRequest("the old configuration stays in effect: \(refusal.text)", status: 409)
        }
    }

    // MARK: The cluster

    /// From now on frames, records and messages of this version may be written. There is no way back for older binaries, so
    /// every member must have announced it.
    func finalize(_ request: HTTPRequest) async throws(BadRequest) -> DoneAnswer {
        let body = try? JSONDecoder().decode(CommandBody.self, from: Data(request.body))
        guard let version = body?.version.flatMap({ UInt32(exactly: $0) }), version > 0 else {
            throw BadRequest("expected {\"version\": NUMBER}")
        }
        try await confirm(
            services.records.finalize(version, reason: value(request, await status(request))),
            as: .init("version \(version)"), request)
        return DoneAnswer(done: true, text: "the cluster now writes version \(version)", silent: [])
    }

    func switchUpstream(
        _ name: String, isOn: Bool, _ request: HTTPRequest
    ) async throws(BadRequest) -> UpstreamsAnswer {
        let status = await status(request)
        // One that is gone from the configuration may still have been switched off.
        guard status.upstreams.contains(where: { $0.name == name }) || isOn && status.disabledUpstreams.contains(name)
        else {
            throw BadRequest("no upstream is named \(name)", status: 404)
        }
        let outcome = await services.records.record("upstream/\(name)/off", isOn ? nil : value(request, status))
        try await confirm(outcome, as: .init(name), request)
        return await upstreams(request)
    }

    // MARK: Records

    /// Audits a write to the cluster's records, and throws unless a majority has stored it.
    func confirm(_ outcome: RecordOutcome, as change: AuditedChange, _ request: HTTPRequest) async throws(BadRequest) {
        switch outcome {
        case .done: await audit(change, request)
        case .refused(let reason): throw BadRequest(reason, status: 409)
        case .unanswered:
            // The request fails, but the record was written and will spread.
            var pending = change
            pending.subject += ", not yet confirmed by a majority"
            await audit(pending, request)
            throw BadRequest(
                "too few nodes responded; the change takes effect once a majority of "
                    + "the nodes has stored it (see baton status)",
                status: 503)
        }
    }

    /// Who did it, when and why, for whoever finds it in force.
    private func value(_ request: HTTPRequest, _ status: StatusAnswer) -> [UInt8] {
        let (by, reason) = request.attribution
        let words = ["by": by, "at": status.time, "reason": reason]
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Array((try? encoder.encode(words)) ?? Data("{}".utf8))
    }

    static func unknown(_ node: String, _ status: StatusAnswer) -> BadRequest {
        BadRequest(
            "no node is named \(node); known: \(status.nodes.map(\.name).joined(separator: ", "))", status: 404)
    }
}

extension DrainCheckAnswer {
    init(_ found: StatusAnswer.NodeAnswer, _ status: StatusAnswer) {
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
            return journal.copies.contains { $0.node == name } && journal.unfinished > 0
                && left < journal.copies.count / 2 + 1
        }
        if !short.isEmpty {
            let messages = short.reduce(0) { $0 + $1.unfinished }
            reasons.append(
                "\(messages) messages would wait: \(short.count) journals have no majority of copies without \(name)")
        }
        let healing = short.filter(\.isLackingCopy).reduce(0) { $0 + $1.unfinished }
        if healing > 0 {
            reasons.append(
                "\(healing) messages would be lost with the disk of \(name), because copies lost on other "
                    + "nodes are still being rebuilt; wait for them with: baton wait --for can-lose-one")
        }
        // Any node may be the source of such a copy.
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
            clients: found.clientConnections ?? 0)
    }
}
