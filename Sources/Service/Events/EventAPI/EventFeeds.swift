package import EventStore
package import MailEvents
package import NodeServices
internal import Relay
internal import SQLiteDatabase

/// Users' event feeds. A client follows the log of one node, and the other nodes forward its requests to that node.
extension NodeServices {
    package func feedPage(_ query: FeedQuery, of user: String) async throws(ServiceError) -> FeedPage {
        guard !query.isDescending, query.until == nil else {
            return try await withEventServices { events throws(DatabaseError) in
                try await events.log.pageByTime(query, of: user)
            }
        }
        let node = process.directory.replica.node
        return try await withEventServices { events throws(DatabaseError) in
            try await LogOrderedEventFeed(events.log, of: user, on: node).page(query) { position in
                let peers = await gatherFromPeers(
                    Endpoints.feedSlice.query(.user, user).query(.after, "\(position)"),
                    from: otherNodes().filter { position.isOnNode($0.name) }, timeout: PeerTimeout.listing)
                return peers.responses.first?.answer
            }
        }
    }

    /// Responds to another node's request for a part of this node's log.
    package func feedSlice(_ parameters: Query<FeedParameter>) async throws(ServiceError) -> FeedSlice {
        guard let user = parameters[.user], let position = parameters[.after].flatMap({ FeedPosition($0) })
        else {
            throw ServiceError("expected user and after")
        }
        let slice = try await withEventServices { events throws(DatabaseError) in
            try await LogOrderedEventFeed(events.log, of: user, on: process.directory.replica.node).slice(
                after: position)
        }
        guard let slice else { throw ServiceError("the position is not in this node's log", .notFound) }
        return slice
    }
}
