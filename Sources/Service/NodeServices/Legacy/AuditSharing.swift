package import MailHistory

/// Sends audit entries to the other nodes directly: before cluster version 3, and if this node cannot write its store.
extension NodeServices {
    func sendToPeers(_ entry: AuditEntry, _ lists: [AuditedMessages]) async {
        _ = await gatherFromPeers(Endpoints.storeAudit, [entry], timeout: PeerTimeout.quickQuery)
        // A slow peer must not hold up the response. It fetches the remaining lists later.
        let deadline = ContinuousClock.now + .seconds(3)
        for list in lists where ContinuousClock.now < deadline { _ = await send(list, timeout: PeerTimeout.quickQuery) }
    }

    /// Sends a list of audited messages to the other nodes, and returns those that did not store it.
    package func send(_ list: AuditedMessages, timeout: Duration) async -> [String] {
        await gatherFromPeers(Endpoints.storeAuditedMessages, list, timeout: timeout).silent
    }
}
