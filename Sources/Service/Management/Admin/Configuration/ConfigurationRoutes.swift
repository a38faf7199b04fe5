internal import AdminTypes
internal import Configuration
internal import FoundationEssentials
internal import HTTP
internal import Node
internal import NodeServices
internal import Relay

/// Changes of the configuration. Nothing is replicated: each node checks, writes and reloads its own file.
extension AdminAPI {
    func configurationFiles() throws(ServiceError) -> ConfigurationFiles {
        guard let files = subsystems.configuration else {
            throw ServiceError("this node has no configuration file", .conflict)
        }
        return files
    }

    func reload(_ request: RoutedRequest) async throws(ServiceError) -> ReloadAnswer {
        if isPeer { throw ServiceError("a node cannot be reloaded by another node", .forbidden) }
        switch try await configurationFiles().reload() {
        case .success(let outcome):
            let keys = outcome.changedKeys.joined(separator: ", ")
            await audit(.init(keys.isEmpty ? "no changes" : keys), request)
            return ReloadAnswer(changed: outcome.changedKeys, restart: outcome.keysNeedingRestart)
        case .failure(let refusal):
            throw ServiceError("the old configuration stays in effect: \(refusal.text)", .conflict)
        }
    }

    func changeConfiguration(
        _ action: ConfigurationRolloutStep.Action, _ request: RoutedRequest, _ body: ConfigurationRequest
    )
        async throws
        -> ConfigurationAnswer
    {
        switch (requestOrigin, action) {
        case (.unixSocket, _), (.tcp, .reload): break
        default:
            throw ServiceError(
                "a configuration can name any file, so this works only over a node's local admin socket", .forbidden)
        }
        let files = try configurationFiles()
        var step = ConfigurationRolloutStep(action: action, origin: files.nodeName)
        var nodesAhead: [String] = []
        if action != .reload {
            let peers = await services.gatherFromPeers(Endpoints.configurationRevision, timeout: .seconds(3)).responses
            let own = await files.state
            let states = [own] + peers.map(\.answer)
            step.change = states.map(\.lastChange).max { $0.number < $1.number } ?? own.lastChange
            step.newestRevision = states.map(\.applied).max()
            nodesAhead = peers.filter { $0.answer.applied > own.applied }.map(\.node)
        }
        if action == .rollback, step.change.digest.isEmpty {
            throw ServiceError("nothing to roll back: no reachable node has a record of a config apply", .conflict)
        }
        guard action == .apply else { return await validateAndRollOut(step, files, body, request) }
        guard let text = body.local?.content ?? body.text.map({ Data($0.utf8) }) else {
            throw ServiceError("text: expected the text of a configuration file")
        }
        if let local = body.local {
            try await files.requireOwn(local.path)
            if body.dryRun != true { try await files.requireWritable(Array((body.files ?? [:]).keys)) }
        }
        (step.isLocal, step.triesLogins) = (body.local != nil, body.force != true)
        do {
            step.change.number &+= 1
            step.change.digest = try await files.offerToPeers(.init(text: text, files: body.files ?? [:]))
        } catch let problem as ConfigurationProblem {
            throw ServiceError("text: \(problem)")
        }
        let answer = await validateAndRollOut(step, files, body, request, sparing: body.force == true ? [] : nodesAhead)
        await files.withdrawOffer()
        return answer
    }

    /// - Parameter nodesAhead: Nodes with changes that this node has missed, and must not undo.
    private func validateAndRollOut(
        _ check: ConfigurationRolloutStep, _ files: ConfigurationFiles, _ body: ConfigurationRequest,
        _ request: RoutedRequest, sparing nodesAhead: [String] = []
    ) async -> ConfigurationAnswer {
        let members = check.isLocal ? [] : await services.otherNodes()
        let checked = await ConfigurationAnswer(nodes: perform(check, files, on: members))
            .refusingOldValues(of: check.origin, on: nodesAhead)
        guard body.dryRun != true, !checked.isInvalid else { return checked }
        let missed = checked.nodes.filter { $0.state == .missed }
        // Audit first, in case this node dies midway. Omit the values, because the role `read` can see the audit log.
        let settings = Set(
            checked.nodes.flatMap(\.difference).map { String($0.dropFirst(2).prefix { $0 != ":" }.prefix(100)) })
        let nodes = checked.nodes.filter { $0.state == .valid }.map(\.name)
        let subject = settings.isEmpty ? "" : AuditedChange.abbreviatedList(settings.sorted()) + " "
        await audit(.init("\(subject)on \(nodes.joined(separator: ", "))"), request)
        var step = check
        step.isCheck = false
        return await .init(nodes: missed + perform(step, files, on: members.filter { nodes.contains($0.name) }))
    }

    private func perform(_ step: ConfigurationRolloutStep, _ files: ConfigurationFiles, on members: [Membership.Member])
        async
        -> [ConfigurationAnswer.Node]
    {
        let request = Endpoints.configurationStep.request(step)
        async let own = files.perform(
            step, step.action == .apply ? files.offeredSnapshotsByDigest[step.change.digest] : nil)
        let peers = await services.askPeers(request, members, files.stepTimeout)
        let others: [ConfigurationAnswer.Node] = peers.answers.map { peer in
            peer.response.decode() ?? .init(peer.node, .missed, error: "it failed with status \(peer.response.status)")
        }
        return await [own] + others + peers.unresponsiveNodes.map { .init($0, .missed, error: "no response") }
    }

    /// Performs a step for a peer. Fetches the configuration from that peer, because a request between nodes is too small for it.
    func performConfigurationStep(_ step: ConfigurationRolloutStep) async throws -> ConfigurationAnswer.Node {
        let files = try configurationFiles()
        guard step.action == .apply else { return await files.perform(step, nil) }
        let offered = await services.callPeer(
            Endpoints.configurationOffer, on: step.origin, timeout: PeerTimeout.command)
        guard let new = offered?[step.change.digest] else {
            return .init(files.nodeName, .missed, error: "it could not fetch the configuration from \(step.origin)")
        }
        return await files.perform(step, new)
    }
}

extension ConfigurationAnswer {
    /// Refuses the change if it does more on one of `nodesAhead` than on `origin`. The rest comes from the origin's old
    /// values, and not from the operator.
    fileprivate func refusingOldValues(of origin: String, on nodesAhead: [String]) -> Self {
        guard !isInvalid else { return self }
        let intended = Set(nodes.first { $0.name == origin }?.difference ?? [])
        return Self(
            nodes: nodes.map { node in
                guard nodesAhead.contains(node.name), !intended.isSuperset(of: node.difference) else { return node }
                var refusal = node
                refusal.state = .invalid
                refusal.error =
                    "\(origin) has missed a change, which this would undo. First run config apply on \(node.name), "
                    + "or to spread the values of \(origin) anyway, add --force"
                return refusal
            })
    }
}
