internal import EventLoop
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

    init(_ context: ListingContext, me: String) {
        self.localNode = me
        let members = Membership(peers: context.peers, me: me)
        let alive = Set(members.others.filter(\.status.isAlive).map(\.name))
        for journal in context.journals {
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
    /// After this time a listing reads no further page from the journals.
    private static let timePerListing = Duration.seconds(2)

    let services: NodeServices
    let reach: QueryScope

    package init(_ services: NodeServices, reach: QueryScope = .cluster) {
        (self.services, self.reach) = (services, reach)
    }

    private func listLocally(
        _ selection: MailFilter, ids: [String], after: ULID?, limit: Int
    ) async throws(ServiceError) -> QueueListAnswer {
        var walk = try await QueueWalk(selection, ids: ids, services)
        walk.filter.after = after
        let deadline = Clock.instant() + Self.timePerListing
        var answer = QueueListAnswer(matched: 0, messages: [], silent: [])
        var room = RequestLimits.maximumRecipientsPerPage
        repeat {
            let page = await walk.nextPage(size: walk.isDecidedByIndex ? limit : QueueWalk.usualPageSize)
            answer.matched += page.messages.count
            answer.unchecked.addCount(page.unchecked)
            let isSingle = ids.count == 1 && selection.isEmpty && page.messages.count + walk.remaining == 1
            for var message in page.messages.prefix(limit - answer.messages.count) where room > 0 {
                if isSingle, let whole = await services.queue.messageWithOptOuts(message.id) { message = whole }
                room -= message.recipients.count
                answer.messages.append(
                    MessageAnswer(message, at: page.context.time, owner: page.owners.owner(of: message)))
            }
        } while !walk.isDecidedByIndex && walk.continues(before: deadline)
        if answer.messages.count < answer.matched {
            answer.next = answer.messages.last?.id
        } else if walk.remaining > 0 {
            answer.next = walk.filter.afterInJournal.values.max()?.description
        }
        answer.matched += walk.remaining
        if !walk.isDecidedByIndex { answer.remaining.addCount(walk.remaining) }
        return answer
    }

    /// A page of unfinished messages, oldest first. Each appears once, as its owner reports it.
    package func list(
        _ filter: MailFilter, ids: [String], after: ULID? = nil, limit: Int
    ) async throws(ServiceError) -> QueueListAnswer {
        if reach == .cluster { try await services.requireSupport(of: filter) }
        let own = try await listLocally(filter, ids: ids, after: after, limit: limit)
        guard reach == .cluster else { return own }
        let me = await services.state.processFacts().name
        var query = filter.query
        (query[all: .id], query[.limit], query[.after]) = (ids, "\(limit)", after?.description)
        let timeout = try DetailConditions(filter).isEmpty ? PeerTimeout.listing : PeerTimeout.command
        let peers = await services.gatherFromPeers(Endpoints.queue.query(query), timeout: timeout)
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
        var answer = QueueListAnswer(
            matched: all.reduce(0) { $0 + $1.matched } - doubles, messages: Array(messages.prefix(limit)),
            silent: peers.silent, next: messages.count > limit ? messages[limit - 1].id : end)
        for part in all {
            answer.remaining.addCount(part.remaining)
            answer.unchecked.addCount(part.unchecked)
        }
        return answer
    }

    /// All pages for these ids. Stops early if there are more messages than ids, which means that a prefix is ambiguous.
    package func listAll(_ filter: MailFilter, ids: [String]) async throws(ServiceError)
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
