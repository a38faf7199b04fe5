internal import Node
package import NodeServices
internal import Primitives

extension QueueActionRequest.Filter {
    /// Reads a filter from query parameters, which have the same names as its JSON keys.
    package init(query: Query<QueueParameter>) throws(ServiceError) {
        self.init()
        for (name, value) in try query.validated() {
            switch name {
            case .to: to = value
            case .from: from = value
            case .user: user = value
            case .client: client = value
            case .provider: provider = value
            case .messageId: messageId = value
            case .upstream: upstream = value
            case .state: state = value
            case .olderThan: olderThan = value
            case .uncertain: uncertain = value != "0" && value != "false"
            case .limit, .id, .after, .by: break
            }
        }
    }

    /// The filter as query parameters, for other nodes.
    var query: Query<QueueParameter> {
        [
            .to: to, .from: from, .user: user, .client: client, .provider: provider, .messageId: messageId,
            .upstream: upstream, .state: state, .olderThan: olderThan, .uncertain: uncertain == true ? "1" : nil,
        ]
    }

    /// The request that lists a peer's matching messages.
    func listEndpoint(ids: [String], after: ULID? = nil, limit: Int) -> Endpoint<Query<QueueParameter>, QueueListAnswer>
    {
        var query = query
        query[all: .id] = ids
        return Endpoints.queue.query(query).query(.limit, "\(limit)")
            .query(.after, after?.description)
    }

    func queueFilter(ids: [String]) throws(ServiceError) -> QueueFilter {
        for (name, value) in query.items {
            try RequestLimits.check(value, name, atMost: RequestLimits.maximumFilterBytes)
        }
        var result = QueueFilter()
        result.to = to?.lowercased()
        result.from = from?.lowercased()
        result.user = user
        result.client = client
        result.sender = sender
        result.provider = provider?.lowercased()
        result.messageID = messageId?.lowercased()
        result.upstream = upstream
        result.uncertainOnly = uncertain ?? false
        if let state {
            let plain = state == "waiting" ? MessageStatus.State.waitingForUpstream.rawValue : state
            guard let known = MessageStatus.State(rawValue: plain) else {
                let names = MessageStatus.State.allCases.map { $0 == .waitingForUpstream ? "waiting" : $0.rawValue }
                throw ServiceError("state: expected one of \(names.joined(separator: ", ")), got \(state)")
            }
            result.state = known
        }
        if let olderThan {
            guard let duration = Duration(text: olderThan) else {
                throw ServiceError("olderThan: expected a duration such as 2h, got \(olderThan)")
            }
            result.olderThan = duration
        }
        for id in ids { result.ids.append(try Parse.idRange(id)) }
        return result
    }
}
