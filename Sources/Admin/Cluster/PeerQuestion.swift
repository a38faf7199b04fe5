internal import EventLoop
internal import FoundationEssentials
internal import HTTP
internal import Node
internal import Primitives

/// How a question and its answer travel between nodes, inside `Ask` and `Answer`: the same request that a person would
/// make there, and the same response. A line of JSON, then the body as it is.
enum PeerQuestion {
    private struct Question: Codable {
        var method: String
        var path: String
        var query: [[String]]
    }

    private struct Reply: Codable {
        var status: Int
        var contentType: String
    }

    static func encode(_ request: HTTPRequest) -> [UInt8] {
        let query = request.query.map { [$0.name, $0.value] }
        return line(Question(method: request.method, path: request.path, query: query)) + request.body
    }

    static func decode(request bytes: [UInt8]) -> HTTPRequest? {
        guard let (head, body) = split(bytes, as: Question.self) else { return nil }
        var request = HTTPRequest(method: head.method, path: head.path)
        request.query = head.query.compactMap { $0.count == 2 ? (name: $0[0], value: $0[1]) : nil }
        request.body = body
        return request
    }

    static func encode(_ response: HTTPResponse) -> [UInt8] {
        line(Reply(status: response.status, contentType: response.contentType)) + response.body
    }

    static func decode(response bytes: [UInt8]) -> HTTPResponse? {
        guard let (head, body) = split(bytes, as: Reply.self) else { return nil }
        return HTTPResponse(status: head.status, contentType: head.contentType, body: body)
    }

    private static func line(_ head: some Encodable) -> [UInt8] {
        // An empty head is refused by whoever reads it.
        ((try? JSONEncoder().encode(head)).map { Array($0) } ?? []) + [0x0a]
    }

    private static func split<Head: Decodable>(_ bytes: [UInt8], as: Head.Type) -> (Head, [UInt8])? {
        guard let end = bytes.firstIndex(of: 0x0a) else { return nil }
        guard let head = try? JSONDecoder().decode(Head.self, from: Data(bytes[..<end])) else { return nil }
        return (head, Array(bytes[(end + 1)...]))
    }
}

/// How long another node is waited for.
enum PeerTimeout {
    /// `status` answers within a second, whoever is silent (`commands.md`, 'baton status').
    static let glance = Duration.milliseconds(700)
    static let listing = Duration.seconds(5)
    /// A command waits for the disks of a majority, a bulk one for many of them; the client waits 30 s.
    static let command = Duration.seconds(25)
    static let examination = Duration.seconds(20)
}

/// What the other nodes said to one question.
struct PeerAnswers: Sendable {
    struct One: Sendable {
        var node: String
        var response: HTTPResponse
        /// From the question to the answer.
        var took: Duration
    }

    var answers: [One] = []
    /// Who did not answer: dead, cut off, or too slow.
    var silent: [String] = []

    /// The answers that are of this kind; any other is as good as none.
    mutating func decoded<Answer: Decodable>(as: Answer.Type = Answer.self) -> [(node: String, answer: Answer)] {
        var good: [(node: String, answer: Answer)] = []
        for one in answers {
            if one.response.status == 200, let answer: Answer = one.response.decode() {
                good.append((one.node, answer))
            } else if one.response.status != 404 {
                silent.append(one.node)
            }
        }
        silent.sort()
        return good
    }
}

extension NodeServices {
    /// Handles another node's request from local data only.
    func answer(peer what: [UInt8]) async -> [UInt8] {
        guard let request = PeerQuestion.decode(request: what) else {
            return PeerQuestion.encode(.error(400, "malformed request from a peer"))
        }
        return PeerQuestion.encode(await AdminAPI(self, scope: .peer).answer(request))
    }

    /// Sends a request to all other nodes in parallel. Nodes that are down count as silent at once.
    func askPeers(_ request: HTTPRequest, timeout: Duration) async -> PeerAnswers {
        await askPeers(request, Membership(await state.status(), me: await state.facts().name).others, timeout)
    }

    func askPeers(_ request: HTTPRequest, _ members: [Membership.Member], _ timeout: Duration) async -> PeerAnswers {
        var all = await askPeers(request, members.filter(\.status.isAlive).map(\.status.replica), timeout)
        all.silent = (all.silent + members.filter { !$0.status.isAlive }.map(\.name)).sorted()
        return all
    }

    func askPeers(_ request: HTTPRequest, _ replicas: [ReplicaID], _ timeout: Duration) async -> PeerAnswers {
        let question = PeerQuestion.encode(request)
        var all = PeerAnswers()
        await withTaskGroup(of: (String, HTTPResponse?, Duration).self) { group in
            for replica in replicas {
                group.addTask {
                    let began = Clock.instant()
                    let answer = await peers.ask(replica, question, timeout: timeout)
                    return (replica.node, answer.flatMap { PeerQuestion.decode(response: $0) }, Clock.instant() - began)
                }
            }
            for await (node, response, took) in group {
                if let response {
                    all.answers.append(.init(node: node, response: response, took: took))
                } else {
                    all.silent.append(node)
                }
            }
        }
        all.answers.sort { $0.node < $1.node }
        all.silent.sort()
        return all
    }

    /// Sends a request to one node, which may be this one; nil if it did not respond.
    func ask(_ node: String, _ request: HTTPRequest, timeout: Duration) async -> HTTPResponse? {
        let facts = await state.facts()
        if node == facts.name { return await AdminAPI(self, scope: .peer).answer(request) }
        let members = Membership(await state.status(), me: facts.name).others.filter { $0.name == node }
        return await askPeers(request, members, timeout).answers.first?.response
    }
}

extension HTTPRequest {
    /// Whether only this node's own knowledge is wanted.
    var isLocal: Bool { value("scope") == "local" }
}
