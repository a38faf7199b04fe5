internal import AdminTypes
internal import Canaries
internal import HTTP
internal import Mailboxes
internal import Node
internal import NodeServices
internal import Primitives
internal import Routing
internal import SMTP
internal import Submission

extension AdminAPI {
    func explainRoute(_ parameters: Query<RouteParameter>) async throws(ServiceError) -> RouteExplanationAnswer {
        let (subject, from) = try AdminAPI.parseRouteSubject(parameters)
        return await RouteExplanationAnswer(
            subsystems.node.explainRoute(subject), from: from, to: subject.recipient.description,
            rewrite: subsystems.node.rewriteDescription(of: subject), node: services.state.processFacts().name)
    }

    /// Builds the hypothetical message from the query parameters. `from` is its sender as the response shows it.
    private static func parseRouteSubject(
        _ parameters: Query<RouteParameter>
    ) throws(ServiceError) -> (subject: RouteMatchInput, from: String) {
        func address(_ text: String, _ name: String) throws(ServiceError) -> Address {
            guard let address = try? Address(path: text.utf8) else {
                throw ServiceError("\(name): expected a mail address such as x@gmail.com, got \(text)")
            }
            return address
        }
        var recipient: Address?
        var facts = MessageRoutingAttributes()
        // The default is an arbitrary non-null sender. The null sender is routed differently, and needs `from=<>`.
        var sender: Address? = Address(parsed: Array("anyone@invalid".utf8))
        var from = "anyone"
        var providers: [ControlProvider?] = []
        for (name, value) in try parameters.validated() {
            switch name {
            case .to: recipient = try address(value, name.rawValue)
            case .from:
                sender = value == "<>" ? nil : try address(value, name.rawValue)
                from = value
            case .user: facts.user = value
            case .client:
                guard IPAddress(client: value) != nil else {
                    throw ServiceError("client: expected an address such as 10.0.3.9, got \(value)")
                }
                facts.client = value
            case .size:
                guard let size = ByteCount(text: value) else {
                    throw ServiceError("size: expected a size such as 5MiB, got \(value)")
                }
                facts.size = size.bytes
            case .header:
                guard let (field, rest) = value.split(atFirst: ":"), !field.isEmpty else {
                    throw ServiceError("header: expected a header field such as X-Campaign: news, got \(value)")
                }
                let text = String(rest.unicodeScalars.drop { $0 == " " })
                facts.headerFields.append(Array("\(field.lowercased()):\(text)".utf8))
                providers.append(
                    ControlFieldDetector.provider(ofField: ArraySlice(field.utf8), value: ArraySlice(text.utf8)))
            }
        }
        guard let recipient else { throw ServiceError("to: missing: expected a mail address such as x@gmail.com") }
        var subject = RouteMatchInput(sender: sender, recipient: recipient, facts: facts)
        subject.controlProviders = providers.compactMap(\.self)
        return (subject, from)
    }

    func trust(_ upstream: String, _ parameters: Query<TrustParameter>) async throws(ServiceError) -> TrustAnswer {
        let provider = parameters[.at]
        guard let found = await subsystems.node.trust(of: upstream, at: provider) else {
            if await subsystems.node.trust(of: upstream, at: nil) == nil {
                throw ServiceError("no upstream is named \(upstream)", .notFound)
            }
            throw ServiceError("at: unknown mailbox provider \(provider ?? "")", .notFound)
        }
        return TrustAnswer(found, node: await services.state.processFacts().name)
    }

    /// Returns the upstreams' trust after the reset.
    func resetTrust(_ upstream: String?, _ request: RoutedRequest) async throws(ServiceError) -> [TrustAnswer] {
        let parameters = Query<TrustParameter>(items: request.query)
        let provider = parameters[.at]
        var names = [upstream].compactMap(\.self)
        if upstream == nil { names = await services.state.status().upstreams.map(\.name) }
        // Rejects an unknown name before anything is reset.
        for name in names { _ = try await trust(name, parameters) }
        await subsystems.node.resetReputation(of: upstream, at: provider)
        subsystems.bounceWatcher?.retry(names)
        // Gossip spreads the reset of trust, but each node has to clear its own recent results.
        if !hasLocalScope(request) {
            let endpoint = upstream.map { Endpoints.resetTrust[$0] } ?? Endpoints.resetAllTrust
            _ = await services.gatherFromPeers(endpoint.appending(parameters), timeout: PeerTimeout.command)
        }
        await audit(.init((upstream ?? "all") + (provider.map { " at \($0)" } ?? "")), request)
        if !isPeer { try await subsystems.canaries?.commands.reset(names, at: provider) }
        var answers: [TrustAnswer] = []
        for name in names { answers.append(try await trust(name, parameters)) }
        return answers
    }

    func canaryCommands() throws(ServiceError) -> CanaryCommands {
        guard let canaries = subsystems.canaries else { throw ServiceError("this node sends no canaries", .conflict) }
        return canaries.commands
    }

    func testUpstream(_ request: RoutedRequest, _ body: CanaryTestRequest) async throws(ServiceError) -> CanariesAnswer
    {
        let answer: CanariesAnswer
        if let node = body.node, await node != services.state.processFacts().name {
            answer = try await testUpstream(request.pathParameter, body, from: node)
        } else {
            answer = try await canaryCommands().test(request.pathParameter, body)
        }
        await audit(.init(request.pathParameter, count: answer.canaries.count), request)
        return answer
    }

    private func testUpstream(_ name: String, _ body: CanaryTestRequest, from node: String) async throws(ServiceError)
        -> CanariesAnswer
    {
        guard await services.otherNodes().contains(where: { $0.name == node }) else {
            throw ServiceError("no node is named \(node); see baton nodes", .notFound)
        }
        var body = body
        body.node = nil
        let response = await services.askPeer(
            node, Endpoints.testUpstream[name].request(body), timeout: PeerTimeout.command)
        if response?.status == 200, let answer: CanariesAnswer = response?.decode() { return answer }
        guard let failure: ErrorAnswer = response?.decode() else {
            throw ServiceError("\(node) did not respond; see baton status", .unavailable)
        }
        throw ServiceError("\(node): \(failure.error)", response?.status == 400 ? .invalid : .peerFailed)
    }
}
