internal import EventStore
internal import HTTP
internal import MailEvents
package import NodeServices

extension Endpoints {
    package static let webhookRequests = QueryEndpoint<WebhookRequestsAnswer>
        .get("webhooks/{name}/requests", .read, "the last 20 requests that the running nodes sent to a webhook")
}

package struct WebhookRequestsAnswer: Codable, Sendable {
    /// Newest first.
    var requests: [RecentWebhookRequests.Request]
    var silent: [String]
}

extension WebhookService {
    /// Asks every node, because the nodes take turns at sending.
    package func recentRequests(_ name: String, reach: QueryScope) async throws(ServiceError) -> WebhookRequestsAnswer {
        let id = try await webhook(named: name).id
        var requests = try await services.withEventServices { $0.log.recentRequests.all(ofWebhook: id) }
        let node = await services.state.processFacts().name
        for index in requests.indices { requests[index].node = node }
        let peers = await services.gatherFromPeers(
            Endpoints.webhookRequests[name], from: reach == .local ? [] : nil, timeout: PeerTimeout.listing)
        requests += peers.responses.flatMap(\.answer.requests)
        requests.sort { $0.time > $1.time }
        return WebhookRequestsAnswer(
            requests: Array(requests.prefix(RecentWebhookRequests.maximumPerWebhook)), silent: peers.silent)
    }
}
