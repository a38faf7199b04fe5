package import MailHistory
internal import Node
internal import NodeServices
internal import Relay
internal import SendingAPI
internal import Store

/// Makes every node give the same response to a request with an idempotency key.
extension SendingBackend {
    package func withIdempotencyKeyClaim<Value>(on name: String, _ work: (StoredResponse?) async -> Value) async
        -> Value?
    {
        guard let claim = await services.requestClaims.claimRequest(name, among: holders(of: name)?.homes) else {
            return nil
        }
        defer { services.requestClaims.release(claim) }
        return await work(claim.earlierResponse)
    }

    package func note(_ entry: StoredResponse) async -> Bool { await services.storage.note(entry) }

    package func replicate(_ entry: StoredResponse) async {
        guard let store = services.storage.requestStore else { return await sendToPeers(entry) }
        // Ignore a timeout: the mail is already accepted, and replication continues in the background.
        _ = await store.waitForMajority(within: PeerTimeout.listing)
    }

    package func findStoredResponse(_ name: String) async -> StoredResponse? {
        if let entry = services.storage.notedResponse(name) { return entry }
        if let entry = await services.idempotencyLog.find(name) { return entry }
        return services.storage.requestStore == nil ? await findAtHomeNodes(name) : nil
    }

    /// - Parameter name: A hexadecimal hash.
    func holders(of name: String) async -> KeyHolders? {
        await services.peers.holders(ofKeyWithHash: UInt64(name.prefix(8), radix: 16) ?? 0)
    }
}
