package import MailHistory

extension Endpoints {
    package static let storeAudit = Endpoint<[AuditEntry], DoneAnswer>.peerOnly("POST", "audit")
    package static let storeAuditedMessages = Endpoint<AuditedMessages, DoneAnswer>.peerOnly("POST", "audit/messages")
}

extension AuditedMessages: PeerRequest {}
extension AuditEntry: PeerRequest {}

/// Sends audit entries to the other nodes directly, if this node cannot write its store.
extension NodeServices {
    func sendToPeers(_ entry: AuditEntry, _ lists: [AuditedMessages]) async {
        _ = await gatherFromPeers(Endpoints.storeAudit, [entry], timeout: PeerTimeout.quickQuery)
        // A slow peer must not hold up the response.
        let deadline = ContinuousClock.now + .seconds(3)
        for list in lists where ContinuousClock.now < deadline {
            _ = await gatherFromPeers(Endpoints.storeAuditedMessages, list, timeout: PeerTimeout.quickQuery)
        }
    }

    /// Stores what another node sends.
    package func storeAudit(_ entries: [AuditEntry], _ lists: [AuditedMessages]) async throws(ServiceError)
        -> DoneAnswer
    {
        if let error = await audit.add(entries, lists) { throw ServiceError("\(error)", .failed) }
        return DoneAnswer(text: "")
    }
}
