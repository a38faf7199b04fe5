internal import EventLoop
internal import FoundationEssentials
package import MailHistory
internal import Node
package import NodeServices
internal import Primitives

/// Replicates `requests.db` before cluster version 3.
///
/// In a large cluster, a new entry is pushed only to its key's home nodes, which the other nodes query (`NodeKeyLookups.swift`).
extension SendingBackend {
    func sendToPeers(_ entry: StoredResponse) async {
        let request = Endpoints.storeResponses.request([entry])
        if let holders = await holders(of: entry.name) {
            _ = await services.askPeers(request, holders.homes + holders.subscribers, PeerTimeout.listing)
        } else {
            _ = await services.askPeers(request, timeout: PeerTimeout.listing)
        }
    }

    func findAtHomeNodes(_ name: String) async -> StoredResponse? {
        guard let homes = await holders(of: name)?.homes else { return nil }
        let request = Endpoints.storedResponse[name].request()
        var answers = await services.askPeers(request, homes, PeerTimeout.quickQuery)
        return answers.decodeMarkingFailures(as: StoredResponse.self).first?.answer
    }

    package func findLocalResponse(_ name: String) async throws(ServiceError) -> StoredResponse {
        guard let entry = await services.idempotencyLog.find(name) else {
            throw ServiceError("no such entry", .notFound)
        }
        return entry
    }

    package func storeResponses(_ entries: [StoredResponse]) async {
        await services.idempotencyLog.add(entries, erasures: services.storage.historyEvenIfDisabled?.erasures)
    }

    package func listStoredResponses(_ parameters: Query<StoredResponsesParameter>) async throws(ServiceError)
        -> [StoredResponse]
    {
        guard let since = parameters[.since].flatMap({ Int64($0) }) else {
            throw ServiceError("since: expected milliseconds since 1970")
        }
        return await services.idempotencyLog.entries(since: WallTime(milliseconds: since))
    }

    /// Fetches the entries that this node missed while it was down, lost with its disk, or never got because it is not a home node.
    package func fetchMissedResponses() async {
        let dayAgo = Clock.wall() + .days(-1)
        // Go back an extra hour, because a missed entry can be slightly older than this node's newest entry.
        let newest = await services.idempotencyLog.entries(since: dayAgo).first.map {
            WallTime(milliseconds: $0.at) + .hours(-1)
        }
        let since = "\(max(newest ?? dayAgo, dayAgo).milliseconds)"
        let peers = await services.gatherFromPeers(
            Endpoints.storedResponses.query(.since, since), timeout: PeerTimeout.listing)
        let entries = peers.responses.flatMap(\.answer)
        if !entries.isEmpty {
            await services.idempotencyLog.add(entries, erasures: services.storage.historyEvenIfDisabled?.erasures)
        }
    }
}
