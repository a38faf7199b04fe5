internal import AdminTypes
internal import HTTP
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
            case .before:
                guard let id = ULID(text: value) else {
                    throw ServiceError("before: expected the value of next in the previous page")
                }
                query.beforeID = id.description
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
        func shown(_ entries: [AuditEntry]) -> [AuditEntry] {
            isPeer ? entries : entries.compactMap { $0.withMaskedURL(ifItMatches: query.text) }
        }
        // One entry more shows whether there is another page. Hidden entries must not count, or `next` would reveal them.
        var (rest, parameters) = (query, parameters)
        rest.limit += 1
        parameters[.limit] = "\(rest.limit)"
        var answer = AuditAnswer(entries: [], silent: [])
        while answer.entries.count <= query.limit {
            let found = try await services.audit.find(rest).unwrapAuditRead()
            answer.entries += shown(found)
            guard found.count == rest.limit else { break }
            rest.beforeID = found.last?.id
        }
        if reach == .cluster {
            let peers = await services.gatherFromPeers(Endpoints.audit.query(parameters), timeout: PeerTimeout.listing)
            var known = Set(answer.entries.map(\.id))
            for (_, other) in peers.responses {
                answer.entries += shown(other.entries).filter { known.insert($0.id).inserted }
            }
            answer.silent = peers.silent
        }
        let hasMore = answer.entries.count > query.limit
        answer.entries = Array(answer.entries.sorted { $0.id > $1.id }.prefix(query.limit))
        answer.next = hasMore ? answer.entries.last?.id : nil
        return answer
    }
}

extension AuditEntry {
    /// Up to 0.4.0, the subject `NAME: URL` could contain a password or a secret path. Returns nil if the entry was found only by
    /// that part, because searches would reveal it letter by letter.
    fileprivate func withMaskedURL(ifItMatches text: String?) -> AuditEntry? {
        guard ["webhook add", "alert add"].contains(action), let (name, rest) = subject.split(atFirst: ":") else {
            return self
        }
        let target = String(rest.dropFirst().prefix { $0 != " " }).trimmingScalars { $0 == "," }
        // An alert channel was shown by its mail addresses, or by its host and port.
        let isURL = target.contains(bytes: "://")
        guard isURL || !target.contains(bytes: "@") && WebURL("https://\(target)") == nil else { return self }
        var entry = self
        let isMasked = ["https://***", "http://***"].contains(target)
        entry.subject = "\(name): \(isMasked ? target : WebURL.masked(target))\(rest.dropFirst(1 + target.count))"
        let isMatch = text.map { "\(action) \(entry.subject) \(reason)".lowercased().contains(bytes: $0.lowercased()) }
        return isMatch == false ? nil : entry
    }
}
