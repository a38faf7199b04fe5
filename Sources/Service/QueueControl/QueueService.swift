internal import HTTP
internal import Node
package import NodeServices
package import Primitives

/// Which node owns each journal, as this node sees it.
struct JournalOwners {
    private let localNode: String
    /// The owner of each journal; the value is nil while a journal has no owner.
    private var owners: [JournalID: String?] = [:]
    private var firstLivePeerByJournal: [JournalID: String] = [:]

    init(_ status: NodeStatus, me: String) {
        self.localNode = me
        let members = Membership(status, me: me)
        let alive = Set(members.others.filter(\.status.isAlive).map(\.name))
        for journal in status.journals {
            switch journal.role {
            case .owner, .takingOver: owners[journal.id] = me
            case .claiming, .replica, .blind:
                owners[journal.id] = .some(journal.owner.flatMap { alive.contains($0.node) ? $0.node : nil })
            }
            firstLivePeerByJournal[journal.id] = journal.copies.filter { $0.isAlive && alive.contains($0.replica.node) }
                .map(\.replica.node).min()
        }
    }

    /// The node that owns the message's journal, or nil. If the journal has since been retired, this node counts as the owner.
    func owner(of message: MessageStatus) -> String? { owners[message.journal] ?? localNode }

    /// Whether this node counts the message in cluster totals: as its owner or, if it has none, as the first live holder by name.
    func isCountedLocally(_ message: MessageStatus) -> Bool {
        guard let owner = owner(of: message) else {
            return localNode <= firstLivePeerByJournal[message.journal] ?? localNode
        }
        return owner == localNode
    }
}

/// Lists, traces and changes queued messages, and merges the results of all nodes.
package struct QueueService: Sendable {
    let services: NodeServices
    let reach: QueryScope

    package init(_ services: NodeServices, reach: QueryScope = .cluster) {
        (self.services, self.reach) = (services, reach)
    }

    private func listLocally(
        _ given: QueueActionRequest.Filter, ids: [String], after: ULID?, limit: Int
    ) async throws(ServiceError) -> QueueListAnswer {
        var filter = try given.queueFilter(ids: ids)
        filter.after = after
        let status = await services.state.status()
        let owners = JournalOwners(status, me: await services.state.processFacts().name)
        let (messages, matched) = await find(filter, isOnlyIDs: given.isEmpty, limit: limit)
        var room = RequestLimits.maximumRecipientsPerPage
        let page = messages.prefix(limit).prefix { message in
            defer { room -= message.recipients.count }
            return room > 0
        }
        let isCut = matched > limit || page.count < messages.count
        return QueueListAnswer(
            matched: matched, messages: page.map { MessageAnswer($0, at: status.time, owner: owners.owner(of: $0)) },
            silent: [], next: isCut ? page.last?.id.description : nil)
    }

    /// Searches this node's queue. Complete ids are looked up directly, without scanning the queue on the event loop.
    func find(
        _ filter: QueueFilter, isOnlyIDs: Bool, limit: Int
    ) async -> (messages: [MessageStatus], matched: Int) {
        guard isOnlyIDs, !filter.ids.isEmpty, filter.ids.allSatisfy({ $0.lowerBound == $0.upperBound }) else {
            return await services.queue.list(filter, limit: limit)
        }
        var messages: [MessageStatus] = []
        for id in Set(filter.ids.map(\.lowerBound)).sorted() where filter.after.map({ $0 < id }) ?? true {
            if let message = await services.queue.message(MessageID(id)) { messages.append(message) }
        }
        return (messages, messages.count)
    }

    /// A page of unfinished messages, oldest first. Each appears once, as its owner reports it.
    package func list(
        _ filter: QueueActionRequest.Filter, ids: [String], after: ULID? = nil, limit: Int
    ) async throws(ServiceError) -> QueueListAnswer {
        let own = try await listLocally(filter, ids: ids, after: after, limit: limit)
        guard reach == .cluster else { return own }
        let me = await services.state.processFacts().name
        let peers = await services.gatherFromPeers(
            filter.listEndpoint(ids: ids, after: after, limit: limit), timeout: PeerTimeout.listing)
        let others = peers.responses
        var merged: [String: MessageAnswer] = [:]
        for (node, answer) in [(node: me, answer: own)] + others {
            for message in answer.messages where merged[message.id] == nil || message.owner == node {
                merged[message.id] = message
            }
        }
        let all = [own] + others.map(\.answer)
        let doubles = all.reduce(0) { $0 + $1.messages.count } - merged.count
        // End the merged page at the earliest end of any node's page, because that node's later messages are not known yet.
        let end = all.compactMap(\.next).min()
        let messages = merged.values.filter { $0.id <= end ?? $0.id }.sorted { $0.id < $1.id }
        return QueueListAnswer(
            matched: all.reduce(0) { $0 + $1.matched } - doubles, messages: Array(messages.prefix(limit)),
            silent: peers.silent, next: messages.count > limit ? messages[limit - 1].id : end)
    }

    /// All pages for these ids. Stops early if there are more messages than ids, which means that a prefix is ambiguous.
    package func listAll(_ filter: QueueActionRequest.Filter, ids: [String]) async throws(ServiceError)
        -> QueueListAnswer
    {
        var all = try await list(filter, ids: ids, limit: RequestLimits.maximumPageSize)
        while all.messages.count <= ids.count, let after = all.next.flatMap({ ULID(text: $0) }) {
            let page = try await list(filter, ids: ids, after: after, limit: RequestLimits.maximumPageSize)
            all.messages += page.messages
            (all.silent, all.next) = (Set(all.silent + page.silent).sorted(), page.next)
        }
        return all
    }

    /// The one unfinished message whose id has this prefix.
    package func message(_ prefix: String) async throws(ServiceError) -> MessageAnswer {
        _ = try Parse.idRange(prefix)
        let answer = try await list(.init(), ids: [prefix], limit: 2)
        guard let message = answer.messages.first else {
            throw await absence("no queued message has the id \(prefix)", silent: answer.silent)
        }
        guard answer.messages.count == 1, answer.next == nil else {
            throw ServiceError("\(prefix) matches \(answer.matched) message ids; give more characters", .conflict)
        }
        return message
    }

    package func summary(_ given: QueueActionRequest.Filter, by: String) async throws(ServiceError)
        -> QueueSummaryAnswer
    {
        guard let key = QueueSummaryAnswer.Grouping(rawValue: by) else {
            let names = QueueSummaryAnswer.Grouping.allCases.map(\.rawValue).joined(separator: ", ")
            throw ServiceError("by: expected one of \(names), got \(by)")
        }
        let filter = try given.queueFilter(ids: [])
        let (messages, matched) = await services.queue.list(filter, limit: RequestLimits.messagesPerAction)
        let status = await services.state.status()
        let owners = JournalOwners(status, me: await services.state.processFacts().name)
        let counted = messages.filter(owners.isCountedLocally)
        var answer = QueueSummaryAnswer(
            counted, by: key, matched: matched - (messages.count - counted.count),
            deferring: status.backedOffDestinations,
            at: status.time)
        guard reach == .cluster else { return answer }
        let peers = await services.gatherFromPeers(
            Endpoints.queueSummary.query(given.query).query(.by, by), timeout: PeerTimeout.listing)
        for (_, other) in peers.responses { answer.add(other) }
        answer.silent = peers.silent
        return answer
    }

    /// Reads the whole message into memory. `smtp.maximumMessageSize` bounds its size.
    package func content(of message: MessageAnswer) async throws(ServiceError) -> [UInt8] {
        let me = await services.state.processFacts().name
        if message.owner == nil || message.owner == me || reach == .local, let id = ULID(text: message.id),
            let found = await services.queue.message(MessageID(id)),
            let content = await services.queue.content(of: found)
        {
            return content
        }
        if reach == .cluster {
            let request = Endpoints.messageContent[message.id].request()
            var nodes = await services.otherNodes()
            if let owner = message.owner { nodes = nodes.filter { $0.name == owner } }
            let answers = await services.askPeers(request, nodes, PeerTimeout.command).answers
            if let good = answers.first(where: { $0.response.status == 200 }) { return good.response.body }
        }
        throw ServiceError("the content of \(message.id) cannot be read now", .unavailable)
    }
}
