internal import Primitives
internal import Store

/// Looks up suppressions and unsubscribes on other nodes, for a node whose store is behind while read leases are not in force
/// (`store.md`). Confined to the loop.
final class PeerSuppressionLookup {
    /// The first byte of a lookup request and of its response. Admin API requests are JSON and begin with a brace.
    private static let typeByte: UInt8 = 2
    /// The number of maximum-length keys that fit into one request.
    private static let keysPerRequest = 400
    private static let maximumKeyLength = StoreEntry.maximumKeySize + 32
    private static let timeout = Duration.seconds(1)
    private static let retryInterval = Duration.milliseconds(100)

    private unowned let host: NodeHost
    /// The last peer that was up to date. It is asked first, so that a stalled peer does not delay every lookup.
    private var preferredPeer: ReplicaID?

    init(_ host: NodeHost) { self.host = host }

    /// Retries until a peer responds or this node has caught up. Gives up if no majority of the nodes is live.
    func find(_ keys: [String], while isBehind: () -> Bool) async -> [StoreEntry] {
        let host = host
        var (rest, found) = (
            keys.filter { $0.utf8.count <= PeerSuppressionLookup.maximumKeyLength }[...], [StoreEntry]()
        )
        while !rest.isEmpty, isBehind(), host.hasLiveMajority {
            if let entries = await queryLivePeers(Array(rest.prefix(PeerSuppressionLookup.keysPerRequest))) {
                found += entries
                rest = rest.dropFirst(PeerSuppressionLookup.keysPerRequest)
            } else if await !host.sleepWhileRunning(PeerSuppressionLookup.retryInterval) {
                break
            }
        }
        return found
    }

    /// Asks one peer after another until one is up to date. Nil if none responded.
    private func queryLivePeers(_ keys: [String]) async -> [StoreEntry]? {
        var request = ByteWriter()
        request.write(PeerSuppressionLookup.typeByte)
        for key in keys { request.writeString(key) }
        var found: [StoreEntry]?
        let live = host.livePeers
        for peer in live.filter({ $0 == preferredPeer }) + live.filter({ $0 != preferredPeer }) {
            // Older releases respond with an error.
            guard
                let response = await host.peerRequests.ask(peer, request.bytes, timeout: PeerSuppressionLookup.timeout),
                response.first == PeerSuppressionLookup.typeByte, response.count >= 2,
                let entries = try? StoreExport.decode(Array(response.dropFirst(2)))
            else { continue }
            found = (found ?? []) + entries
            if response[1] == 1 {
                preferredPeer = peer
                break
            }
        }
        return found
    }

    /// Responds to a lookup with `typeByte`, an up-to-date flag and the matching entries. Returns nil for any other request.
    static func answer(_ request: [UInt8], from store: SuppressionStore?) async -> [UInt8]? {
        guard request.first == typeByte else { return nil }
        var (reader, keys) = (ByteReader(request, in: 1..<request.count), [String]())
        while !reader.isAtEnd {
            guard let key = try? reader.readText() else { return nil }
            keys.append(key)
        }
        let isCurrent = store?.isBehind == false
        let entries = await store?.localEntries(keys)
        return [typeByte, isCurrent && entries != nil ? 1 : 0] + StoreExport.encode(entries ?? [])
    }
}
