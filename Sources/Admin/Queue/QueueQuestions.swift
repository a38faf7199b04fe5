internal import HTTP
internal import Node
internal import Primitives

/// Which node owns each journal, as this node sees it.
struct Owners {
    private let me: String
    /// Nil for a journal that nobody owns now.
    private var owners: [JournalID: String?] = [:]
    private var firstHolder: [JournalID: String] = [:]

    init(_ status: NodeStatus, me: String) {
        self.me = me
        let members = Membership(status, me: me)
        let alive = Set(members.others.filter(\.status.isAlive).map(\.name))
        for journal in status.journals {
            switch journal.role {
            case .owner, .takingOver: owners[journal.id] = me
            case .claiming, .replica, .blind:
                owners[journal.id] = .some(journal.owner.flatMap { alive.contains($0.node) ? $0.node : nil })
            }
            firstHolder[journal.id] = journal.copies.filter { $0.isAlive && alive.contains($0.replica.node) }
                .map(\.replica.node).min()
        }
    }

    /// A journal that is gone by now was this node's, or nobody's: the node itself answers for it.
    func owner(of message: MessageStatus) -> String? { owners[message.journal] ?? me }

    /// Several nodes list the messages of a journal without an owner; where counts are summed, only one of them may count them.
    func countsHere(_ message: MessageStatus) -> Bool {
        guard let owner = owner(of: message) else { return me <= firstHolder[message.journal] ?? me }
        return owner == me
    }
}

extension ClusterQueries {
    private func listHere(
        _ given: ActionRequest.Filter, ids: [String], limit: Int
    ) async throws(BadRequest) -> QueueListAnswer {
        let filter = try given.queueFilter(ids: ids)
        let status = await services.state.status()
        let owners = Owners(status, me: await services.state.facts().name)
        let (messages, matched) = await find(filter, isOnlyIDs: given.isEmpty, limit: limit)
        let answers = messages.map { MessageAnswer($0, at: status.time, owner: owners.owner(of: $0)) }
        return QueueListAnswer(matched: matched, messages: answers, silent: [])
    }

    /// Searches this node's queue. Complete ids are looked up directly, without scanning the queue on the event loop.
    func find(
        _ filter: QueueFilter, isOnlyIDs: Bool, limit: Int
    ) async -> (messages: [MessageStatus], matched: Int) {
        guard isOnlyIDs, !filter.ids.isEmpty, filter.ids.allSatisfy({ $0.lowerBound == $0.upperBound }) else {
            return await services.queue.list(filter, limit: limit)
        }
        var messages: [MessageStatus] = []
        for range in filter.ids {
            if let message = await services.queue.message(MessageID(range.lowerBound)) { messages.append(message) }
        }
        return (messages, messages.count)
    }

    /// Unfinished messages, oldest first. Each appears once, as its owner reports it.
    func list(_ filter: ActionRequest.Filter, ids: [String], limit: Int) async throws(BadRequest) -> QueueListAnswer {
        let own = try await listHere(filter, ids: ids, limit: limit)
        guard reach == .cluster else { return own }
        let request = filter.listing(ids: ids, limit: limit)
        let me = await services.state.facts().name
        var peers = await services.askPeers(request, timeout: PeerTimeout.listing)
        let others = peers.decoded(as: QueueListAnswer.self).map { node, listed in
            let exact = listed.messages.filter(filter.matchesAddresses)
            let matched = listed.matched - (listed.messages.count - exact.count)
            return (node: node, answer: QueueListAnswer(matched: matched, messages: exact, silent: []))
        }
        var merged: [String: MessageAnswer] = [:]
        for (node, answer) in [(node: me, answer: own)] + others {
            for message in answer.messages where merged[message.id] == nil || message.owner == node {
                merged[message.id] = message
            }
        }
        let all = [own] + others.map(\.answer)
        let doubles = all.reduce(0) { $0 + $1.messages.count } - merged.count
        let messages = merged.values.sorted { $0.id < $1.id }.prefix(limit)
        return QueueListAnswer(
            matched: all.reduce(0) { $0 + $1.matched } - doubles, messages: Array(messages), silent: peers.silent)
    }

    /// The one unfinished message whose id has this prefix.
    func message(_ prefix: String) async throws(BadRequest) -> MessageAnswer {
        guard ULID.range(prefix: prefix) != nil else {
            throw BadRequest("\(prefix) is not the beginning of a message id")
        }
        let answer = try await list(.init(), ids: [prefix], limit: 2)
        let missing = AdminAPI.missing(answer.silent)
        guard let message = answer.messages.first else {
            throw BadRequest("no queued message has the id \(prefix)\(missing)", status: 404)
        }
        guard answer.messages.count == 1 else {
            throw BadRequest("\(prefix) matches \(answer.matched) message ids; give more characters", status: 409)
        }
        return message
    }
}

extension AdminAPI {
    func list(_ request: HTTPRequest) async throws(BadRequest) -> QueueListAnswer {
        try await queries(request).list(
            ActionRequest.Filter(query: request.query), ids: request.query.filter { $0.name == "id" }.map(\.value),
            limit: limit(request, otherwise: 100))
    }

    func summary(_ request: HTTPRequest) async throws(BadRequest) -> QueueSummaryAnswer {
        let by = request.value("by") ?? "to"
        guard let key = QueueSummaryAnswer.Key(rawValue: by) else {
            let names = QueueSummaryAnswer.Key.allCases.map(\.rawValue).joined(separator: ", ")
            throw BadRequest("by: expected one of \(names), got \(by)")
        }
        let filter = try ActionRequest.Filter(query: request.query).queueFilter(ids: [])
        let (messages, matched) = await services.queue.list(filter, limit: AdminAPI.maximumActed)
        let status = await services.state.status()
        let owners = Owners(status, me: await services.state.facts().name)
        let counted = messages.filter(owners.countsHere)
        var answer = QueueSummaryAnswer(
            counted, by: key, matched: matched - (messages.count - counted.count), deferring: status.destinations,
            at: status.time)
        guard !isLocal(request) else { return answer }
        var peers = await services.askPeers(request, timeout: PeerTimeout.listing)
        for (_, other) in peers.decoded(as: QueueSummaryAnswer.self) { answer.add(other) }
        answer.silent = peers.silent
        return answer
    }

    static func missing(_ silent: [String]) -> String {
        silent.isEmpty ? "" : " (no response from: \(silent.joined(separator: ", ")))"
    }

    /// Whole in memory: one person's question, bounded by `smtp.maximumMessageSize`.
    func raw(_ prefix: String, _ request: HTTPRequest) async throws(BadRequest) -> HTTPResponse {
        let message = try await queries(request).message(prefix)
        let me = await services.state.facts().name
        if message.owner == nil || message.owner == me || isLocal(request), let id = ULID(text: message.id),
            let found = await services.queue.message(MessageID(id)),
            let content = await services.queue.content(of: found)
        {
            return HTTPResponse(contentType: "message/rfc822", body: content)
        }
        if !isLocal(request) {
            let question = HTTPRequest(method: "GET", path: "/api/v1/queue/\(message.id)/raw")
            var nodes = Membership(await services.state.status(), me: me).others
            if let owner = message.owner { nodes = nodes.filter { $0.name == owner } }
            let answers = await services.askPeers(question, nodes, PeerTimeout.command).answers
            if let good = answers.first(where: { $0.response.status == 200 }) { return good.response }
        }
        throw BadRequest("the content of \(message.id) cannot be read now", status: 503)
    }

    func limit(_ request: HTTPRequest, otherwise: Int) throws(BadRequest) -> Int {
        let text = request.value("limit") ?? "\(otherwise)"
        guard let limit = Int(text) else { throw BadRequest("limit: expected a number, got \(text)") }
        return min(max(1, limit), AdminAPI.maximumListed)
    }
}
