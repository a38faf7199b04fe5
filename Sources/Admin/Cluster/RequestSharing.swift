internal import EventLoop
internal import FoundationEssentials
internal import HTTP
package import MailHistory
internal import Primitives
internal import Relay
internal import SendingAPI

/// Replicates the idempotency log, so that every node gives the same response to a retry.
extension NodeServices {
    private static let path = "/api/v1/requests"

    package func replicate(_ entry: RequestLog.Entry) async {
        let request = HTTPRequest(method: "POST", path: NodeServices.path, body: HTTPResponse.json([entry]).body)
        _ = await askPeers(request, timeout: PeerTimeout.listing)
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

    /// Fetches the entries that this node missed while it was down, or lost with its disk.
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
