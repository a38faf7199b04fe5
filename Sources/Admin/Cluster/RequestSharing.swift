internal import EventLoop
internal import FoundationEssentials
internal import HTTP
package import MailHistory
internal import Node
internal import Primitives
internal import Relay
internal import SendingAPI

/// Replicates the idempotency log, so that every node gives the same response to a retry.
///
/// In a large cluster only an entry's home nodes get it at once, and the others ask them (`NodeKeyLookups.swift`).
extension NodeServices {
    private static let path = "/api/v1/requests"

    package func replicate(_ entry: RequestLog.Entry) async {
        let request = HTTPRequest(method: "POST", path: NodeServices.path, body: HTTPResponse.json([entry]).body)
        if let holders = await holders(of: entry.name) {
            _ = await askPeers(request, holders.homes + holders.subscribers, PeerTimeout.listing)
        } else {
            _ = await askPeers(request, timeout: PeerTimeout.listing)
        }
    }

    package func findEntry(_ name: String) async -> RequestLog.Entry? {
        if let entry = await idempotencyLog.find(name) { return entry }
        guard let homes = await holders(of: name)?.homes else { return nil }
        let request = HTTPRequest(method: "GET", path: "\(NodeServices.path)/\(name)")
        var answers = await askPeers(request, homes, PeerTimeout.glance)
        return answers.decoded(as: RequestLog.Entry.self).first?.answer
    }

    func findEntryHere(_ request: HTTPRequest) async -> HTTPResponse {
        await idempotencyLog.find(request.parameter).map { .json($0) } ?? .error(404, "no such entry")
    }

    /// - Parameter name: A hexadecimal hash.
    private func holders(of name: String) async -> KeyHolders? {
        await peers.holders(ofKeyWithHash: UInt64(name.prefix(8), radix: 16) ?? 0)
    }

    func storeRequests(_ request: HTTPRequest) async throws -> HTTPResponse {
        let entries = try JSONDecoder().decode([RequestLog.Entry].self, from: Data(request.body))
        await idempotencyLog.add(entries, erasures: follower?.erasures)
        return .text("")
    }

    func listRequests(_ request: HTTPRequest) async throws(BadRequest) -> HTTPResponse {
        guard let since = request.value("since").flatMap({ Int64($0) }) else {
            throw BadRequest("since: expected milliseconds since 1970")
        }
        return await .json(idempotencyLog.entries(since: WallTime(milliseconds: since)))
    }

    /// Fetches the entries that this node missed while it was down, lost with its disk, or is no home of.
    func catchUpRequests() async {
        let dayAgo = Clock.wall() + .days(-1)
        // Missed entries can be a little older than the newest one here.
        let newest = await idempotencyLog.entries(since: dayAgo).first.map {
            WallTime(milliseconds: $0.at) + .hours(-1)
        }
        let query = [(name: "since", value: "\(max(newest ?? dayAgo, dayAgo).milliseconds)")]
        var peers = await askPeers(
            HTTPRequest(method: "GET", path: NodeServices.path, query: query), timeout: PeerTimeout.listing)
        let entries = peers.decoded(as: [RequestLog.Entry].self).flatMap(\.answer)
        if !entries.isEmpty { await idempotencyLog.add(entries, erasures: follower?.erasures) }
    }
}
