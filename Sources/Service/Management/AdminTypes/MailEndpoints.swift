package import QueueControl
package import MailAPI
internal import FoundationEssentials
internal import HTTP
package import NodeServices

extension Endpoints {
    package static let importMessage = Endpoint<ImportRequest, ImportAnswer>
        .post("queue/import", .administer, audit: "journal import")
    package static let quarantine = QueryEndpoint<QuarantineAnswer>.get("quarantine", .read, "baton quarantine list")
    package static let quarantinedItem = QueryEndpoint<QuarantineAnswer.Item>
        .get("quarantine/{id}", .read, "baton quarantine show")
    package static let releaseQuarantined = Endpoint<QuarantineActionRequest, DoneAnswer>
        .post("quarantine/{id}/release", .operate, audit: "quarantine release")
    package static let cancelQuarantined = Endpoint<QuarantineActionRequest, DoneAnswer>
        .post("quarantine/{id}/cancel", .operate, audit: "quarantine cancel")
    package static let rules = QueryEndpoint<RulesAnswer>.get("rules", .read, "baton queue suspend --list")
    package static let setRule = Endpoint<RuleRequest, DoneAnswer>
        .post("rules", .operate, "baton queue suspend", audit: "queue")
        .acceptingFields(.mail, .value, .action, .provider, .upstream, .until, .by, .reason)
    package static let removeRule = Endpoint<RuleRequest, DoneAnswer>
        .post("rules/remove", .operate, audit: "queue resume")
        .acceptingFields(.mail, .value, .action, .provider, .sender)
    package static let releaseRule = Endpoint<RuleRequest, QueueActionAnswer>
        .post("rules/release", .operate, "baton queue release --to-domain", audit: "queue resume", dryRun: .supported)
        .acceptingFields(.mail, .value, .action, .provider, .sender, .dryRun)
    package static let holdSender = Endpoint<SenderHoldRequest, DoneAnswer>
        .post("reputation/hold", .operate, audit: "reputation hold")
    package static let releaseSender = Endpoint<SenderHoldRequest, EndSenderHoldsAnswer>
        .post("reputation/release", .operate, audit: "reputation release", dryRun: .supported)
    package static let cancelSender = Endpoint<SenderHoldRequest, EndSenderHoldsAnswer>
        .post("reputation/cancel", .operate, audit: "reputation cancel", dryRun: .supported)
    package static let bans = QueryEndpoint<BansAnswer>.get("bans", .read, "baton bans")
    package static let liftBans = Endpoint<LiftBansRequest, DoneAnswer>.post("bans/lift", .operate, audit: "bans lift")
}

extension ImportRequest: EndpointRequest {
    package static let fields = BodyField.all(in: Self(id: "", sender: "", recipients: [], content: Data()))

    package init(body: JSONBody) throws(ServiceError) {
        self = try body.decode(like: #"{"id", "sender", "recipients": […], "content": base64}"#)
    }
}

extension RuleRequest: MultiEndpointRequest {
    package static let fields = BodyField.all(in: Self(mail: "", value: "", action: ""))

    package init(body: JSONBody) throws(ServiceError) {
        self = try body.decode(like: #"{"mail": "user", "value": "shop", "action": "reject", "until": "7d"}"#)
    }
}

extension LiftBansRequest: EndpointRequest {
    package static let fields = BodyField.all(in: Self([], by: nil))

    package init(body: JSONBody) throws(ServiceError) {
        self = try body.decode(like: #"{"addresses": ["192.0.2.1"]}"#)
    }
}

package struct QuarantineActionRequest: StrictRequest, Encodable {
    package static let fields = BodyField.all(in: Self())

    package var by: String?

    package init(by: String? = nil) {
        self.by = by
    }

    package init(_ fields: inout ObjectReader) throws(RequestError) {}
}

/// Selects a sender's mail for a reputation hold.
package struct SenderHoldRequest: StrictRequest, Encodable {
    package static let fields = BodyField.all(in: Self())

    package var user, client, to, broadcast, list, tag, content, traffic: String?
    package var by, reason: String?
    package var dryRun: Bool?

    package init() {}

    package init(_ fields: inout ObjectReader) throws(RequestError) {
        user = try fields.text("user")
        client = try fields.text("client")
        to = try fields.text("to")
        broadcast = try fields.text("broadcast")
        list = try fields.nonEmptyText("list")
        tag = try fields.nonEmptyText("tag")
        content = try fields.nonEmptyText("content")
        traffic = try fields.nonEmptyText("traffic")
        dryRun = try fields.boolean("dryRun")
    }
}
