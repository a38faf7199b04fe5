package import MailHistory
internal import NodeServices
internal import Primitives
internal import Relay
internal import SendingAPI
internal import Store

/// Makes every node give the same response to a request with an idempotency key.
extension SendingBackend {
    package func withIdempotencyKeyClaim<Value>(on name: String, _ work: (StoredResponse?) async -> Value) async
        -> Value?
    {
        guard let claim = await services.requestClaims.claimRequest(name, among: homes(of: name)) else {
            return nil
        }
        defer { services.requestClaims.release(claim) }
        return await work(claim.earlierResponse)
    }

    package func note(_ entry: StoredResponse) async -> Bool { await services.storage.note(entry) }

    package func replicate(_ entry: StoredResponse) async {
        // Ignore a timeout: the mail is already accepted, and replication continues in the background.
        _ = await services.stores.requests.waitForMajority(within: PeerTimeout.listing)
    }

    package func findStoredResponse(_ name: String) async -> StoredResponse? {
        if let entry = services.storage.notedResponse(name) { return entry }
        return await services.idempotencyLog.find(name)
    }

    /// - Parameter name: A hexadecimal hash.
    private func homes(of name: String) async -> [ReplicaID]? {
        await services.peers.homes(ofKeyWithHash: UInt64(name.prefix(8), radix: 16) ?? 0)
    }
}
