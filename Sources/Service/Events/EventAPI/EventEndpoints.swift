package import EventStore
internal import HTTP
package import NodeServices

extension Endpoints {
    package static let webhooks = QueryEndpoint<WebhooksAnswer>.get("webhooks", .read, "baton webhook list")
    package static let addWebhook = Endpoint<WebhookSettings, AddedWebhookAnswer>
        .post("webhooks", .administer, audit: "webhook add", needsMajority: true)
    package static let removeWebhook = Endpoint<WebhookActionRequest, DoneAnswer>
        .post("webhooks/{name}/remove", .administer, audit: "webhook remove")
        .acceptingFields()
    package static let testWebhook = Endpoint<WebhookActionRequest, DoneAnswer>
        .post("webhooks/{name}/test", .operate, audit: "webhook test")
        .acceptingFields(.event)
    package static let replayWebhook = Endpoint<WebhookActionRequest, DoneAnswer>
        .post("webhooks/{name}/replay", .operate, audit: "webhook replay")
        .acceptingFields(.since, .until)
    package static let unsubscribes = Endpoint<Query<UnsubscribesParameter>, UnsubscribesAnswer>
        .get("unsubscribes", .read, "baton unsubscribes list")
    package static let addUnsubscribes = Endpoint<UnsubscribesRequest, UnsubscribesChangeAnswer>
        .post("unsubscribes", .operate, audit: "unsubscribes add", dryRun: .supported)
    package static let removeUnsubscribes = Endpoint<UnsubscribesRequest, UnsubscribesChangeAnswer>
        .post("unsubscribes/remove", .operate, audit: "unsubscribes remove", dryRun: .supported)
        .acceptingNestedFields([.address, .user, .list] as [UnsubscribesAnswer.Entry.CodingKeys])
    package static let rotateTrackingKey = Endpoint<Attribution, DoneAnswer>
        .post("tracking/rotate", .administer, audit: "tracking rotate", needsMajority: true)
    package static let feedSlice = Endpoint<Query<FeedParameter>, FeedSlice>.peerOnly("GET", "events/log")
}

extension WebhookSettings: EndpointRequest {
    package static let fields = BodyField.all(in: Self(name: "", url: nil))

    package init(body: JSONBody) throws(ServiceError) {
        self = try body.decode(like: #"{"name": "shop", "url": "https://shop.example.com/events"}"#)
    }
}

extension WebhookActionRequest: MultiEndpointRequest {
    package static let fields = BodyField.all(in: Self(by: nil))

    package init(body: JSONBody) throws(ServiceError) {
        self = body.isEmpty ? Self(by: nil) : try body.decode(like: #"{"since": "2h"}"#)
    }
}

extension UnsubscribesRequest: EndpointRequest {
    package static let fields = BodyField.all(
        in: Self([.init(address: "", user: "", list: "")], dryRun: false, by: nil))

    package init(body: JSONBody) throws(ServiceError) {
        self = try body.decode(
            like: #"{"unsubscribes": [{"address": "ann@example.net", "user": "shop", "list": "news"}]}"#)
    }
}

package enum UnsubscribesParameter: String, QueryParameter { case user, list, match, after, limit }

package enum FeedParameter: String, QueryParameter { case user, after }
