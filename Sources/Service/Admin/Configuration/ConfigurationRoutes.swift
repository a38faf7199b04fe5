internal import AdminTypes
internal import Configuration
internal import FoundationEssentials
internal import HTTP
internal import Node
internal import NodeServices
internal import Primitives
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
        if action != .reload {
            let peers = await services.gatherFromPeers(Endpoints.configurationRevision, timeout: .seconds(3))
            step.revision = peers.responses.map(\.answer).reduce(await files.revision) {
                $1.number > $0.number ? $1 : $0
            }
        }
        if action == .rollback, step.revision.digest.isEmpty {
            throw ServiceError("nothing to roll back: no reachable node has a record of a config apply", .conflict)
        }
        guard action == .apply else { return await validateAndRollOut(step, files, body, request) }
        guard let text = body.text else { throw ServiceError("text: expected the text of a configuration file") }
        do {
            step.revision.number &+= 1
            step.revision.digest = try await files.offerToPeers(.init(text: Data(text.utf8), files: body.files ?? [:]))
        } catch let problem as ConfigurationProblem {
            throw ServiceError("text: \(problem)")
        }
        let answer = await validateAndRollOut(step, files, body, request)
        await files.withdrawOffer()
        return answer
    }

    private func validateAndRollOut(
        _ check: ConfigurationRolloutStep, _ files: ConfigurationFiles, _ body: ConfigurationRequest,
        _ request: RoutedRequest
    ) async -> ConfigurationAnswer {
        let members = await services.otherNodes()
        let checked = await ConfigurationAnswer(nodes: perform(check, files, on: members))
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
            step, step.action == .apply ? files.offeredSnapshotsByDigest[step.revision.digest] : nil)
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
        guard let new = offered?[step.revision.digest] else {
            return .init(files.nodeName, .missed, error: "it could not fetch the configuration from \(step.origin)")
        }
        return await files.perform(step, new)
    }
}
