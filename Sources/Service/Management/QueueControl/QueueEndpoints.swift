package import HTTP
package import NodeServices

extension Endpoints {
    package static let queue = Endpoint<Query<QueueParameter>, QueueListAnswer>
        .get("queue", .read, "baton queue list", unlisted: [.by])
    package static let queueSummary = Endpoint<Query<QueueParameter>, QueueSummaryAnswer>
        .get("queue/summary", .read, "baton queue summary", unlisted: [.id, .limit, .after])
    package static let message = QueryEndpoint<MessageAnswer>.get("queue/{id}", .read, "baton queue show")
    /// Requires the role `operate`, because the role `read` must not see the content of mail.
    package static let messageContent = QueryEndpoint<HTTPResponse>
        .get("queue/{id}/raw", .operate, "baton queue show --raw")
    package static let announceExport = Endpoint<ExportRequest, ExportAnswer>
        .post(
            "queue/export", .operate, "audits an export in one entry, and returns a `ticket` for its reads",
            audit: "queue view")
    package static let trace = QueryEndpoint<TraceAnswer>.get("trace/{id}", .read, "baton trace")
    package static let dialogue = QueryEndpoint<DialogueAnswer>
        .get("trace/{id}/dialogue", .read, "baton trace --dialogue")
    package static let queueAction = Endpoint<QueueActionRequest, QueueActionAnswer>
        .post("queue/actions", .operate, "the queue actions", audit: "queue", dryRun: .supported)
    package static let queueActionAlias = Endpoint<QueueActionRequest, QueueActionAnswer>
        .post("queue/exact-actions", .operate, "an alias of `queue/actions`", audit: "queue", dryRun: .supported)
    package static let suppressions = Endpoint<Query<SuppressionsParameter>, SuppressionsAnswer>
        .get(
            "suppressions", .read, "baton suppressions list")
    package static let suppression = QueryEndpoint<SuppressionAnswer>
        .get("suppressions/{address}", .read, "baton suppressions list ADDRESS")
    package static let addSuppressions = Endpoint<SuppressionsRequest, SuppressionsChangeAnswer>
        .post("suppressions", .operate, audit: "suppressions add", dryRun: .supported)
    package static let suppressedMail = Endpoint<Query<SuppressedMailParameter>, SuppressedMailAnswer>
        .get("suppressed-mail", .read, "the number of queued `messages` that entries for these addresses stop")
    package static let removeSuppressions = Endpoint<SuppressionsRequest, SuppressionsChangeAnswer>
        .post("suppressions/remove", .operate, audit: "suppressions remove", dryRun: .supported)
        .acceptingFields(.suppressions).acceptingNestedFields([SuppressionsRequest.Entry.CodingKeys.address])
}

extension QueueActionRequest: EndpointRequest {
    package static let fields = BodyField.all(in: Self(verb: "")).filter {
        !["filterKeys", "rules", "cause", "discardsKeptMail"].contains($0.name)
    }

    package init(body: JSONBody) throws(ServiceError) {
        self = try body.decode(like: #"{"verb": "retry", "ids": ["01J…"]}"#)
        struct Keys: Decodable { let filter: [String: IgnoredValue] }
        filterKeys = body.decodeIfValid(Keys.self)?.filter.keys.sorted() ?? []
    }
}

extension SuppressionsRequest: MultiEndpointRequest {
    package static let fields = BodyField.all(in: Self([Entry(address: "")]))

    package init(body: JSONBody) throws(ServiceError) {
        self = try body.decode(like: #"{"suppressions": [{"address": "ann@example.net", "reason": "unsubscribed"}]}"#)
    }
}

package enum QueueParameter: String, QueryParameter {
    case to, from, user, client, provider, messageId, upstream, state, olderThan, since, tag, list, broadcast, subject
    case uncertain, id, limit, after, by
}

package enum SuppressedMailParameter: String, QueryParameter { case address }

package enum SuppressionsParameter: String, QueryParameter { case match, cause, olderThan, after, limit, count }
