internal import FoundationEssentials
internal import HTTP
internal import MailHistory
internal import NodeServices
internal import Primitives

/// Copies the audit log's message lists between nodes. Released nodes lack these routes, and fetch the lists once upgraded.
extension AdminAPI {
    private static let path = "/api/v1/audit/messages"

    func storeAuditedMessages(_ request: HTTPRequest) async throws -> HTTPResponse {
        let list = try JSONDecoder().decode(AuditedMessages.self, from: Data(request.body))
        if let error = await services.audit.add([], [list]) { throw ServiceError("\(error)", .failed) }
        return .json(DoneAnswer(text: ""))
    }

    /// The list with the parameter `key`, or else all keys after the parameter `after`.
    func auditedMessages(_ request: HTTPRequest) async throws(ServiceError) -> HTTPResponse {
        guard let key = request.value("key") else {
            return .json(try await services.audit.listKeys(after: request.value("after") ?? "").fromAudit())
        }
        return .json(try await services.audit.lists(from: key, limit: 1).fromAudit())
    }

    /// Fetches the lists that this node lacks. It asks for the keys first, because a list can be large.
    func catchUpAuditedMessages(since: WallTime) async {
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
