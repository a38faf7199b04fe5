internal import AdminTypes
internal import HTTP
internal import MailHistory
internal import NodeServices
internal import Primitives

/// Replicates `audit.db` before cluster version 3: a node sends each new entry to its peers, and fetches those that it missed.
extension AdminAPI {
    /// The most entries in one response of another node.
    private static let auditEntriesPerPage = 5000

    /// Stores entries that another node sends.
    func storeAudit(_ entries: [AuditEntry], _ lists: [AuditedMessages]) async throws(ServiceError) -> DoneAnswer {
        if let error = await services.audit.add(entries, lists) { throw ServiceError("\(error)", .failed) }
        return DoneAnswer(text: "")
    }

    /// Fetches the entries that this node missed while it was down, or lost with its disk.
    func catchUpAudit() async {
        var query = AuditLog.Query()
        query.limit = 1
        guard case .success(let newest) = await services.audit.find(query) else { return }
        // Go back an extra day, because a missed entry may be older than this node's newest entry.
        let since = newest.first.flatMap { WallTime(rfc3339: $0.time) }.map { $0 + .days(-1) }
        let peers = await services.gatherFromPeers(
            Endpoints.audit.query(.limit, "\(AdminAPI.auditEntriesPerPage)").withLocalScope.query(
                .since, since?.rfc3339),
            timeout: PeerTimeout.listing)
        let entries = peers.responses.flatMap(\.answer.entries).compactMap(\.validated)
        if !entries.isEmpty { await services.audit.add(entries) }
        await catchUpAuditedMessages(since: since ?? WallTime(milliseconds: 0))
    }

    /// Returns the list of audited messages stored under the parameter `key`, or else the keys of all lists after `after`.
    func auditedMessages(_ parameters: Query<AuditedMessagesParameter>) async throws(ServiceError) -> HTTPResponse {
        guard let key = parameters[.key] else {
            return .json(try await services.audit.messageListKeys(after: parameters[.after] ?? "").unwrapAuditRead())
        }
        return .json(try await services.audit.messageLists(from: key, limit: 1).unwrapAuditRead())
    }

    /// Fetches the lists that this node lacks. It asks for the keys first, because a list can be large.
    private func catchUpAuditedMessages(since: WallTime) async {
        let first = AuditLog.firstKey(at: since)
        guard case .success(let own) = await services.audit.messageListKeys(after: first) else { return }
        var known = Set(own)
        let peers = await services.gatherFromPeers(
            Endpoints.auditedMessages.query(.after, first).returning([String].self), timeout: PeerTimeout.listing)
        for (node, keys) in peers.responses {
            for key in keys where !known.contains(key) {
                let endpoint = Endpoints.auditedMessages.query(.key, key).returning([AuditedMessages].self)
                guard let lists = await services.callPeer(endpoint, on: node, timeout: PeerTimeout.listing),
                    await services.audit.add([], lists) == nil
                else { break }
                known.insert(key)
            }
        }
    }
}
