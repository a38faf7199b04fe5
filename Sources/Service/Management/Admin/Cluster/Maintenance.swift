internal import AdminTypes
internal import Cluster
internal import ClusterStatus
internal import FoundationEssentials
internal import Node
internal import NodeServices
internal import Primitives

/// The operator's commands on nodes, upstreams and the cluster. They are stored as records, so they outlive restarts
/// (`queue.md`, 'Cluster records').
extension AdminAPI {
    // MARK: Nodes

    /// Whether the node can be drained safely, and what work it has in flight.
    func drainCheck(_ node: String, _ request: RoutedRequest) async throws(ServiceError) -> DrainCheckAnswer {
        let status = await status(request)
        guard let found = status.nodes.first(where: { $0.name == node }) else {
            throw AdminAPI.unknownNodeError(node, status)
        }
        return DrainCheckAnswer(found, status)
    }

    func drain(_ node: String, _ request: RoutedRequest, _ body: DrainRequest) async throws(ServiceError) -> DoneAnswer
    {
        let status = await status(request)
        guard let found = status.nodes.first(where: { $0.name == node }) else {
            throw AdminAPI.unknownNodeError(node, status)
        }
        let timeout = body.timeout
        guard !status.drainedNodes.contains(node) || timeout != nil && found.drain != nil else {
            return DoneAnswer(text: "\(node) is \(found.state); a drain was already requested")
        }
        let record = commandRecordValue(request, status, timeout: timeout)
        try await auditAndRequireMajority(
            services.records.writeRecord("drain/\(node)", record), as: .init(node), request)
        return DoneAnswer(text: "\(node) is handing over its journals")
    }

    func resumeNode(_ node: String, _ request: RoutedRequest) async throws(ServiceError) -> DoneAnswer {
        let status = await status(request)
        // Resuming only removes the drain's cluster record, so it also works for a node that is down or unknown.
        guard status.drainedNodes.contains(node) else {
            guard status.nodes.contains(where: { $0.name == node }) else {
                throw AdminAPI.unknownNodeError(node, status)
            }
            let others = status.drainedNodes.sorted().map { "baton resume \($0.shellQuoted)" }
            return DoneAnswer(
                text: "\(node) is not drained" + (others.isEmpty ? "" : "; try \(others.joinedAsList("or"))"))
        }
        let outcome =
            NodeRemovalGuard(status).isLeaving(node)
            ? await services.records.write(
                [Node.removalKey(node), "drain/\(node)"].map { RecordWrite(key: $0, value: nil) })
            : await services.records.writeRecord("drain/\(node)", nil)
        try await auditAndRequireMajority(outcome, as: .init(node), request)
        return DoneAnswer(text: "\(node) is back in service")
    }

    /// Takes the next step of a node's removal. The client repeats the request until `done` is true.
    func advanceNodeRemoval(_ node: String, _ request: RoutedRequest, _ body: NodeRemovalRequest)
        async throws(ServiceError)
        -> DoneAnswer
    {
        let status = await status(request)
        guard let found = status.nodes.first(where: { $0.name == node }) else {
            guard await wasForgotten(node) else { throw AdminAPI.unknownNodeError(node, status) }
            return DoneAnswer(text: "\(node) was already removed")
        }
        let (later, known) = (body.with ?? [], status.nodes.map(\.name))
        for name in later where !known.contains(name) && !EnsureMode.isRequested {
            guard await wasForgotten(name) else { throw AdminAPI.unknownNodeError(name, status) }
        }
        let check = NodeRemovalGuard(status)
        let objection = check.objection(toRemoving: [node] + later.filter(known.contains))
        guard check.isLeaving(node) else {
            if let objection { throw ServiceError("\(node) was not removed: \(objection)", .conflict) }
            try EnsureMode.endIfDryRun()
            let writes = [
                RecordWrite(key: Node.removalKey(node), value: Array(found.disk.utf8)),
                RecordWrite(key: "drain/\(node)", value: commandRecordValue(request, status)),
            ]
            try await auditAndRequireMajority(
                services.records.write(writes), as: .init("\(node), begun"), request)
            let warning = check.losesZoneTolerance(without: [node] + later) ? "; afterwards no zone may fail" : ""
            return DoneAnswer(
                done: false, text: "moving the copies of \(node) to the other nodes\(warning)", silent: status.silent)
        }
        if node == status.from, let objection { throw ServiceError(objection, .conflict) }
        try EnsureMode.endIfDryRun()
        if let waiting = objection ?? check.remainingWork(on: node) {
            return DoneAnswer(done: false, text: "waiting: \(waiting)", silent: status.silent)
        }
        try await auditAndRequireMajority(
            services.records.forgetNode(node, acceptsLoss: false), as: .init(node), request)
        let stop = found.alive ? "; now run there: systemctl disable --now baton" : ""
        return DoneAnswer(text: "\(node) was removed from the cluster\(stop)")
    }

    /// Removes a node that is gone, so that the others stop waiting for it.
    func forgetNode(_ node: String, _ request: RoutedRequest, _ body: ForgetNodeRequest) async throws(ServiceError)
        -> DoneAnswer
    {
        let status = await status(request)
        guard status.nodes.contains(where: { $0.name == node }) else { throw AdminAPI.unknownNodeError(node, status) }
        let acceptsLoss = body.acceptLoss == true
        if let objection = NodeRemovalGuard(status).objection(toForgetting: node, acceptsLoss: acceptsLoss) {
            throw ServiceError(objection, .conflict)
        }
        try EnsureMode.endIfDryRun()
        try await auditAndRequireMajority(
            services.records.forgetNode(node, acceptsLoss: acceptsLoss), as: .init(node), request)
        let stuck =
            status.journals.contains(where: \.hasLostMajority)
            ? "; some journals lack a majority: baton journal salvage" : ""
        return DoneAnswer(
            done: true, text: "\(node) was removed from the cluster\(stuck)",
            silent: status.silent.filter { $0 != node })
    }

    private func wasForgotten(_ node: String) async -> Bool {
        await !services.records.records(prefix: Node.prefixOfForgottenDisks(of: node)).isEmpty
    }

    // MARK: The cluster

    /// Lets nodes write frames, records and messages of the requested format version. Older binaries cannot run afterwards, so
    /// every member must have announced that it supports the version.
    func finalizeClusterVersion(_ request: RoutedRequest, _ body: FinalizeVersionRequest) async throws(ServiceError)
        -> DoneAnswer
    {
        guard let version = body.version.flatMap({ UInt32(exactly: $0) }), version > 0 else {
            throw ServiceError("expected {\"version\": NUMBER}")
        }
        try await auditAndRequireMajority(
            services.records.finalizeClusterVersion(
                version, reason: commandRecordValue(request, await status(request))),
            as: .init("version \(version)"), request)
        return DoneAnswer(text: "the cluster now writes version \(version)")
    }

    func enableOrDisableUpstream(
        _ name: String, isOn: Bool, _ request: RoutedRequest
    ) async throws(ServiceError) -> UpstreamsAnswer {
        let status = await status(request)
        // An upstream that was removed from the configuration may still be marked as disabled, so allow enabling it.
        guard status.upstreams.contains(where: { $0.name == name }) || isOn && status.disabledUpstreams.contains(name)
        else {
            throw ServiceError("no upstream is named \(name)", .notFound)
        }
        let outcome = await services.records.writeRecord(
            "upstream/\(name)/off", isOn ? nil : commandRecordValue(request, status))
        try await auditAndRequireMajority(outcome, as: .init(name), request)
        return await upstreams(request)
    }

    // MARK: Records

    /// The value of a command's record: its author, time and reason.
    private func commandRecordValue(_ request: RoutedRequest, _ status: StatusAnswer, timeout: String? = nil) -> [UInt8]
    {
        var words = ["by": request.callerName, "at": status.time, "reason": request.reason]
        words["timeout"] = timeout
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Array((try? encoder.encode(words)) ?? Data("{}".utf8))
    }

    static func unknownNodeError(_ node: String, _ status: StatusAnswer) -> ServiceError {
        ServiceError(
            "no node is named \(node); known: \(status.nodes.map(\.name).joined(separator: ", "))", .notFound)
    }
}
