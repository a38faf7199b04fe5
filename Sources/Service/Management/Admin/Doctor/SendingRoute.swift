internal import AdminTypes
internal import NodeServices
internal import SMTP

extension AdminAPI {
    func sendingSetup(_ request: RoutedRequest, _ parameters: Query<SendingParameter>) async throws(ServiceError)
        -> SendingSetupAnswer
    {
        guard let domain = parameters[.domain], !domain.isEmpty else {
            throw ServiceError("expected domain=DOMAIN")
        }
        let own = await subsystems.node.sendingSetup(of: domain.lowercased()).map { [$0] } ?? []
        guard !hasLocalScope(request) else { return SendingSetupAnswer(nodes: own, silent: []) }
        let peers = await services.gatherFromPeers(
            Endpoints.sendingSetup.query(parameters), timeout: PeerTimeout.listing)
        let others = peers.responses.flatMap(\.answer.nodes)
        var answer = SendingSetupAnswer(nodes: (own + others).sorted { $0.name < $1.name }, silent: peers.silent)
        let pending = await services.process.managedDKIMKeys().filter {
            $0.state == .pending && $0.key.domain == domain.lowercased()
        }
        if !pending.isEmpty { answer.pending = pending.map { SendingSetupAnswer.Key($0.key) } }
        return answer
    }
}
