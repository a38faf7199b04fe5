internal import AdminTypes
internal import MailHistory
internal import NodeServices
internal import Primitives

/// The audit log. Every node stores all of it, but a query asks the others too, in case this node is behind.
extension AdminAPI {
    func auditEntries(_ request: RoutedRequest, _ parameters: Query<AuditParameter>) async throws(ServiceError)
        -> AuditAnswer
    {
        var query = AuditLog.Query()
        let now = await services.state.time()
        for (name, value) in try parameters.validated() {
            switch name {
            case .since: query.since = try parsePeriodBoundary(value, name.rawValue, now)
            case .before: query.beforeID = value
            case .by: query.by = value
            case .text: query.text = value
            case .limit: break
            }
        }
        query.limit = try request.limit(otherwise: 100)
        return try await auditEntries(matching: query, parameters: parameters, reach: queryScope(request))
    }

    /// - Parameter parameters: The same query as it is sent to peers.
    func auditEntries(matching query: AuditLog.Query, parameters: Query<AuditParameter>, reach: QueryScope)
        async throws(ServiceError) -> AuditAnswer
    {
        var answer = AuditAnswer(entries: try await services.audit.find(query).unwrapAuditRead(), silent: [])
        guard reach == .cluster else { return answer }
        let peers = await services.gatherFromPeers(Endpoints.audit.query(parameters), timeout: PeerTimeout.listing)
        var known = Set(answer.entries.map(\.id))
        for (_, other) in peers.responses {
            answer.entries += other.entries.filter { known.insert($0.id).inserted }
        }
        answer.entries = Array(answer.entries.sorted { $0.id > $1.id }.prefix(query.limit))
        answer.silent = peers.silent
        return answer
    }
}
