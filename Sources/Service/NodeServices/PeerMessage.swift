internal import EventLoop
internal import FoundationEssentials
package import HTTP
package import Node
package import Primitives

/// Encodes requests and responses of the admin API for the `Ask` and `Answer` messages between nodes: a line of JSON,
/// then the body.
package enum PeerMessage {
    private struct RequestHead: Codable {
        var method: String
        var path: String
        var query: [[String]]
    }

    private struct ResponseHead: Codable {
        var status: Int
        var contentType: String
    }

    package static func encode(_ request: HTTPRequest) -> [UInt8] {
        let query = request.query.map { [$0.name, $0.value] }
        return jsonLine(RequestHead(method: request.method, path: request.path, query: query)) + request.body
    }

    package static func decode(request bytes: [UInt8]) -> HTTPRequest? {
        guard let (head, body) = split(bytes, as: RequestHead.self) else { return nil }
        var request = HTTPRequest(method: head.method, path: head.path)
        request.query = head.query.compactMap { $0.count == 2 ? (name: $0[0], value: $0[1]) : nil }
        request.body = body
        return request
    }

    package static func encode(_ response: HTTPResponse) -> [UInt8] {
        jsonLine(ResponseHead(status: response.status, contentType: response.contentType)) + response.body
    }

    package static func decode(response bytes: [UInt8]) -> HTTPResponse? {
        guard let (head, body) = split(bytes, as: ResponseHead.self) else { return nil }
        return HTTPResponse(status: head.status, contentType: head.contentType, body: body)
    }

    /// Splits ids into batches, because a request to another node is limited to 256 KiB.
    package static func idBatches(_ ids: [String]) -> [[String]] {
        stride(from: 0, to: ids.count, by: 4000).map { Array(ids[$0..<min(ids.count, $0 + 4000)]) }
    }

    private static func jsonLine(_ head: some Encodable) -> [UInt8] {
        // If encoding fails, the JSON line is empty, which the receiver rejects.
        ((try? JSONEncoder().encode(head)).map { Array($0) } ?? []) + [0x0a]
    }

    private static func split<Head: Decodable>(_ bytes: [UInt8], as: Head.Type) -> (Head, [UInt8])? {
        guard let end = bytes.firstIndex(of: 0x0a) else { return nil }
        guard let head = try? JSONDecoder().decode(Head.self, from: Data(bytes[..<end])) else { return nil }
        return (head, Array(bytes[(end + 1)...]))
    }
}

/// Timeouts for requests to other nodes.
package enum PeerTimeout {
    /// `status` responds within a second, even if nodes are down (`commands.md`, 'baton status').
    package static let quickQuery = Duration.milliseconds(700)
    package static let listing = Duration.seconds(5)
    /// A command waits for a majority to sync, and a bulk command for many syncs. This stays below the client's 30 s.
    package static let command = Duration.seconds(25)
    package static let doctorChecks = Duration.seconds(20)
}

/// The other nodes' responses to one request.
package struct PeerAnswers: Sendable {
    package struct NodeResponse: Sendable {
        package var node: String
        package var response: HTTPResponse
        /// The round-trip time.
        package var roundTripTime: Duration
    }

    package var answers: [NodeResponse] = []
    /// The nodes that did not respond in time.
    package var unresponsiveNodes: [String] = []

    package init() {}

    /// A suffix for an error message that lists the nodes that did not respond; empty if there are none.
    package static func errorSuffix(silent: [String]) -> String {
        silent.isEmpty ? "" : " (no response from: \(silent.joined(separator: ", ")))"
    }

    /// Decodes the successful responses. Any other response except 404 adds its node to `silent`.
    package mutating func decodeMarkingFailures<Answer: Decodable>(as: Answer.Type = Answer.self) -> [(
        node: String, answer: Answer
    )] {
        var good: [(node: String, answer: Answer)] = []
        for one in answers {
            if one.response.status == 200, let answer: Answer = one.response.decode() {
                good.append((one.node, answer))
            } else if one.response.status != 404 {
                unresponsiveNodes.append(one.node)
            }
        }
        unresponsiveNodes.sort()
        return good
    }
}

extension NodeServices {
    /// Calls an endpoint on other nodes in parallel, by default on all. `silent` names those that failed or did not respond.
    package func gatherFromPeers<Request: Encodable, Response: Decodable>(
        _ endpoint: Endpoint<Request, Response>, _ body: Request? = nil, from members: [Membership.Member]? = nil,
        timeout: Duration
    ) async -> (responses: [(node: String, answer: Response)], silent: [String]) {
        let members = if let members { members } else { await otherNodes() }
        var peers = await askPeers(endpoint.request(body), members, timeout)
        let responses = peers.decodeMarkingFailures(as: Response.self)
        return (responses, peers.unresponsiveNodes)
    }

    /// Calls an endpoint on one other node; nil if it failed or did not respond.
    package func callPeer<Request: Encodable, Response: Decodable>(
        _ endpoint: Endpoint<Request, Response>, _ body: Request? = nil, on node: String, timeout: Duration
    ) async -> Response? {
        await gatherFromPeers(endpoint, body, from: otherNodes().filter { $0.name == node }, timeout: timeout).responses
            .first?
            .answer
    }

    /// Sends a request to all other nodes in parallel. Nodes that are down count as silent at once.
    package func askPeers(_ request: HTTPRequest, timeout: Duration) async -> PeerAnswers {
        await askPeers(request, await otherNodes(), timeout)
    }

    package func askPeers(_ request: HTTPRequest, _ members: [Membership.Member], _ timeout: Duration) async
        -> PeerAnswers
    {
        var all = await askPeers(request, members.filter(\.status.isAlive).map(\.status.replica), timeout)
        all.unresponsiveNodes = (all.unresponsiveNodes + members.filter { !$0.status.isAlive }.map(\.name)).sorted()
        return all
    }

    package func askPeers(_ request: HTTPRequest, _ replicas: [ReplicaID], _ timeout: Duration) async -> PeerAnswers {
        let question = PeerMessage.encode(request)
        var all = PeerAnswers()
        await withTaskGroup(of: (String, HTTPResponse?, Duration).self) { group in
            for replica in replicas {
                group.addTask {
                    let began = Clock.instant()
                    let answer = await peers.sendRequest(replica, question, timeout: timeout)
                    return (replica.node, answer.flatMap { PeerMessage.decode(response: $0) }, Clock.instant() - began)
                }
            }
            for await (node, response, took) in group {
                if let response {
                    all.answers.append(.init(node: node, response: response, roundTripTime: took))
                } else {
                    all.unresponsiveNodes.append(node)
                }
            }
        }
        all.answers.sort { $0.node < $1.node }
        all.unresponsiveNodes.sort()
        return all
    }

    /// Sends a request to one other node; nil if it did not respond.
    package func askPeer(_ node: String, _ request: HTTPRequest, timeout: Duration) async -> HTTPResponse? {
        await askPeers(request, otherNodes().filter { $0.name == node }, timeout).answers.first?.response
    }
}
