internal import AdminTypes
internal import FoundationEssentials
internal import HTTP
internal import MailHistory
internal import NodeServices
internal import Primitives

/// Replicates `audit.db` before cluster version 3: a node sends each new entry to its peers, and fetches those that it missed.
extension AdminAPI {
    private static let path = "/api/v1/audit/messages"
    /// The most entries in one response of another node.
    private static let page = 5000

    /// Stores entries that another node sends.
    func storeAudit(_ request: HTTPRequest) async throws -> HTTPResponse {
        let entries = try JSONDecoder().decode([AuditEntry].self, from: Data(request.body))
        if let error = await services.audit.add(entries) { throw ServiceError("\(error)", .failed) }
        return .json(DoneAnswer(text: ""))
    }

    /// Fetches the entries that this node missed while it was down, or lost with its disk.
    func catchUpAudit() async {
        var query = AuditLog.Query()
        query.limit = 1
        guard case .success(let newest) = await services.audit.find(query) else { return }
        // Go back an extra day, because a missed entry may be older than this node's newest entry.
        let since = newest.first.flatMap { WallTime(rfc3339: $0.time) }.map { $0 + .days(-1) }
        var question = HTTPRequest(method: "GET", path: "/api/v1/audit")
        question.query = [(name: "limit", value: "\(AdminAPI.page)"), (name: "scope", value: "local")]
        if let since { question.query.append((name: "since", value: since.rfc3339)) }
        var peers = await services.askPeers(question, timeout: PeerTimeout.listing)
        let entries = peers.decoded(as: AuditAnswer.self).flatMap(\.answer.entries).compactMap(\.validated)
        if !entries.isEmpty { await services.audit.add(entries) }
        await catchUpAuditedMessages(since: since ?? WallTime(milliseconds: 0))
    }

    func storeAuditedMessages(_ request: HTTPRequest) async throws -> HTTPResponse {
        let list = try JSONDecoder().decode(AuditedMessages.self, from: Data(request.body))
        if let error = await services.audit.add([], [list]) { throw ServiceError("\(error)", .failed) }
        return .json(DoneAnswer(text: ""))
    }

    /// Returns the list of audited messages stored under the parameter `key`, or else the keys of all lists after `after`.
    func auditedMessages(_ request: HTTPRequest) async throws(ServiceError) -> HTTPResponse {
        guard let key = request.value("key") else {
            return .json(try await services.audit.listKeys(after: request.value("after") ?? "").fromAudit())
        }
        return .json(try await services.audit.lists(from: key, limit: 1).fromAudit())
    }

    /// Fetches the lists that this node lacks. It asks for the keys first, because a list can be large.
    private func catchUpAuditedMessages(since: WallTime) async {
        let first = AuditLog.firstKey(at: since)
        guard case .success(let own) = await services.audit.listKeys(after: first) else { return }
        var known = Set(own)
        var peers = await services.askPeers(
            HTTPRequest(method: "GET", path: AdminAPI.path, query: [("after", first)]), timeout: PeerTimeout.listing)
        for (node, keys) in peers.decoded(as: [String].self) {
            for key in keys where !known.contains(key) {
                let request = HTTPRequest(method: "GET", path: AdminAPI.path, query: [("key", key)])
                guard let response = await services.ask(node, request, timeout: PeerTimeout.listing),
                    let lists: [AuditedMessages] = response.decode(), await services.audit.add([], lists) == nil
                else { break }
                known.insert(key)
            }
        }
    }
}
