internal import EventLoop
internal import FoundationEssentials
internal import MailHistory
internal import Primitives

/// Nodes tell each other which named requests they have answered, so that any of them gives the same answer.
extension AdminAPI {
    static let maximumRequests = 50_000

    private static let path = "/api/v1/requests"

    func tell(_ entry: RequestLog.Entry) async {
        var request = HTTPRequest(method: "POST", path: AdminAPI.path)
        // Texts and numbers alone: they can be written.
        request.body = (try? JSONEncoder().encode([entry])).map { Array($0) } ?? []
        _ = await askPeers(request, timeout: PeerTimeout.listing)
    }

    func keepRequests(_ request: HTTPRequest) async throws(BadRequest) -> HTTPResponse {
        guard case .peer = scope,
            let entries = try? JSONDecoder().decode([RequestLog.Entry].self, from: Data(request.body))
        else { throw BadRequest("nothing to post to at \(request.path)", status: 404) }
        await source.keep(entries)
        return .text("")
    }

    func requests(_ request: HTTPRequest) async throws(BadRequest) -> HTTPResponse {
        guard case .peer = scope, let since = request.value("since").flatMap({ Int64($0) }) else {
            throw BadRequest("nothing is at \(request.path)", status: 404)
        }
        return await .json(source.requests(since: WallTime(milliseconds: since)))
    }

    /// Asks the others for what this node has missed: it was away, or has a new disk.
    package func completeRequests() async {
        let dayAgo = Clock.wall() + .days(-1)
        // What was told while it was away is not older than this.
        let newest = await source.requests(since: dayAgo).first.map { WallTime(milliseconds: $0.at) + .hours(-1) }
        var question = HTTPRequest(method: "GET", path: AdminAPI.path)
        question.query = [(name: "since", value: "\(max(newest ?? dayAgo, dayAgo).milliseconds)")]
        var peers = await askPeers(question, timeout: PeerTimeout.listing)
        let entries = peers.decoded(as: [RequestLog.Entry].self).flatMap(\.answer)
        if !entries.isEmpty { await source.keep(entries) }
    }
}
