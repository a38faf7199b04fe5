internal import HTTP
package import MailAPI
package import NodeServices

extension Endpoints {
    package static let broadcasts = Endpoint<Query<BroadcastsParameter>, BroadcastsAnswer>
        .get("broadcasts", .read, "baton broadcast list", unlisted: [.key])
    package static let broadcast = QueryEndpoint<BroadcastAnswer>.get("broadcasts/{id}", .read, "baton broadcast show")
    package static let broadcastReport = QueryEndpoint<BroadcastReport>
        .get("broadcasts/{id}/report", .read, "baton broadcast report")
    package static let broadcastRecipients = Endpoint<Query<RecipientsParameter>, BroadcastRecipients>
        .get("broadcasts/{id}/recipients", .operate, "baton broadcast export")
    package static let startBroadcast = Endpoint<BroadcastRequest, BroadcastAnswer>
        .post("broadcasts", .operate, audit: "broadcast send", dryRun: .supported)
    package static let testBroadcast = Endpoint<BroadcastTestRequest, BroadcastTest>
        .post("broadcasts/test", .operate, "baton broadcast send --test", audit: "broadcast test")
    package static let pauseBroadcast = Endpoint<BroadcastAction, BroadcastAnswer>
        .post("broadcasts/{id}/pause", .operate, audit: "broadcast pause")
    package static let resumeBroadcast = Endpoint<BroadcastAction, BroadcastAnswer>
        .post("broadcasts/{id}/resume", .operate, audit: "broadcast resume")
    package static let cancelBroadcast = Endpoint<BroadcastAction, BroadcastAnswer>
        .post("broadcasts/{id}/cancel", .operate, audit: "broadcast cancel")
}

package struct BroadcastAction: CampaignRequest, Encodable {
    package static let fields = BodyField.all(in: Self())

    package var by: String?
    package var reason: String?

    package init(by: String? = nil, reason: String? = nil) {
        (self.by, self.reason) = (by, reason)
    }

    package init(_ fields: inout ObjectReader) throws(RequestError) {}
}

/// A broadcast with the addresses that get a sample, in `to`.
package struct BroadcastTestRequest: CampaignRequest, Encodable {
    package static let fields = BodyField.all(in: BroadcastRequest())

    let broadcast: BroadcastRequest

    package init(of broadcast: BroadcastRequest) { self.broadcast = broadcast }

    package init(_ fields: inout ObjectReader) throws(RequestError) {
        broadcast = try BroadcastRequest(&fields, isTest: true)
    }

    package func encode(to encoder: any Encoder) throws { try broadcast.encode(to: encoder) }
}

extension BroadcastRequest: CampaignRequest {
    package static let fields = BroadcastTestRequest.fields.filter { $0.name != "to" }

    package init(_ fields: inout ObjectReader) throws(RequestError) { try self.init(&fields, isTest: false) }

    fileprivate init(_ fields: inout ObjectReader, isTest: Bool) throws(RequestError) {
        self.init()
        (list, key, segment) = try (fields.text("list"), fields.nonEmptyText("key"), fields.nonEmptyText("segment"))
        (template, templateVersion) = try (fields.text("template"), fields.scalarText("templateVersion"))
        (from, replyTo, tags) = try (fields.text("from"), fields.texts("replyTo"), fields.texts("tags"))
        (trackOpens, trackClicks) = try (fields.boolean("trackOpens"), fields.boolean("trackClicks"))
        (sendAt, again) = try (fields.nonEmptyText("sendAt"), fields.boolean("again"))
        excludeUnsubscribed = try fields.boolean("excludeUnsubscribed")
        restOf = try fields.nonEmptyText("restOf")
        (expectedContacts, by) = try (fields.integer("expectedContacts"), fields.text("by"))
        if isTest { to = try fields.texts("to") } else { dryRun = try fields.boolean("dryRun") }
    }
}

package enum BroadcastsParameter: String, QueryParameter { case key, before, limit }

package enum RecipientsParameter: String, QueryParameter { case before }
