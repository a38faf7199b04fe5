internal import Contacts
package import HTTP
internal import MailAPI
internal import NodeServices
internal import Primitives
internal import Relay

/// An HTTP API that serves lists and broadcasts. Both the admin API and the sending API conform, with the same paths.
package protocol CampaignAPI: Sendable {
    func campaigns(_ request: HTTPRequest) -> CampaignService
}

extension CampaignAPI {
    package static var campaignRoutes: [HTTPRoute<Self>] { lists + broadcasts }

    private static var broadcastKeys: String {
        "list, segment, template, templateVersion, from, replyTo[], tags[], trackOpens, trackClicks, sendAt, again, "
            + "restOf, excludeUnsubscribed, expectedContacts"
    }

    private static var lists: [HTTPRoute<Self>] {
        [
            .get("lists", .read, "baton list show") { try await $0.campaigns($1).lists(key: $1.value("key")) },
            .get("lists/{name}", .read, "baton segment list") {
                try await $0.campaigns($1).list($1.parameter, key: $1.value("key"))
            },
            // The role `read` gives no access to the attributes of contacts.
            .get("lists/{name}/contacts", .operate, "baton list export", takes: "email, after, limit") {
                try $1.checkQuery("key", "email", "after", "limit")
                return try await $0.campaigns($1).contacts(
                    of: $1.parameter, key: $1.value("key"), address: $1.value("email"), after: $1.value("after") ?? "",
                    limit: $1.value("email") == nil ? $1.limit(otherwise: 100) : 1)
            },
            .get("lists/{name}/preview", .operate, "baton segment preview", takes: "segment, limit") {
                try $1.checkQuery("key", "segment", "limit")
                return try await $0.campaigns($1).preview(
                    $1.value("segment"), of: $1.parameter, key: $1.value("key"), limit: $1.limit(otherwise: 10))
            },
            .post("lists/{name}/remove", .operate, audit: "list delete") {
                let key = try $1.fields { fields throws(RequestError) in try fields.nonEmptyText("key") }
                return try await $0.campaigns($1).removeList($1.parameter, key: key)
            },
            .post(
                "lists/{name}/contacts", .operate, audit: "list add", dryRun: .checkedByHandler,
                takes: "contacts[{email, attributes{}, unsubscribed, origin, optIn}]"
            ) {
                let (key, dryRun, rows) = try $1.fields { fields throws(RequestError) in
                    try (
                        fields.nonEmptyText("key"), fields.boolean("dryRun") == true,
                        fields.objects("contacts").map(CampaignService.Row.init)
                    )
                }
                return try await $0.campaigns($1).addContacts(rows, to: $1.parameter, key: key, dryRun: dryRun)
            },
            .post(
                "lists/{name}/contacts/remove", .operate, audit: "list remove", dryRun: .checkedByHandler,
                takes: "emails[]"
            ) {
                let (key, dryRun, addresses) = try $1.fields { fields throws(RequestError) in
                    try (fields.nonEmptyText("key"), fields.boolean("dryRun") == true, fields.texts("emails"))
                }
                return try await $0.campaigns($1).removeContacts(
                    addresses, from: $1.parameter, key: key, dryRun: dryRun)
            },
            .post("lists/{name}/title", .operate, audit: "list title", takes: "title") {
                let (key, title) = try $1.fields { fields throws(RequestError) in
                    try (fields.nonEmptyText("key"), fields.text("title") ?? "")
                }
                return try await $0.campaigns($1).setTitle(title, of: $1.parameter, key: key)
            },
            .post("lists/{name}/segments", .operate, audit: "segment add", takes: "name, filter") {
                let (key, name, filter) = try $1.fields { fields throws(RequestError) in
                    try (fields.nonEmptyText("key"), fields.text("name") ?? "", fields.text("filter") ?? "")
                }
                return try await $0.campaigns($1).addSegment(name, filter: filter, to: $1.parameter, key: key)
            },
            .post("lists/{name}/segments/remove", .operate, audit: "segment remove", takes: "name") {
                let (key, name) = try $1.fields { fields throws(RequestError) in
                    try (fields.nonEmptyText("key"), fields.text("name") ?? "")
                }
                return try await $0.campaigns($1).removeSegment(name, from: $1.parameter, key: key)
            },
        ]
    }

    private static var broadcasts: [HTTPRoute<Self>] {
        [
            .get("broadcasts", .read, "baton broadcast list", takes: "before, limit") {
                try await $0.campaigns($1).broadcasts(
                    key: $1.value("key"), before: $1.value("before"), limit: $1.limit(otherwise: 20))
            },
            .get("broadcasts/{id}", .read, "baton broadcast show") {
                try await $0.campaigns($1).broadcast($1.parameter)
            },
            .get("broadcasts/{id}/report", .read, "baton broadcast report") {
                try await $0.campaigns($1).broadcastReport($1.parameter)
            },
            .get("broadcasts/{id}/recipients", .operate, "baton broadcast export", takes: "before") {
                try await $0.campaigns($1).recipients(ofBroadcast: $1.parameter, before: $1.value("before"))
            },
            .post("broadcasts", .operate, audit: "broadcast send", dryRun: .supported, takes: broadcastKeys) {
                try await $0.campaigns($1).startBroadcast($1.broadcast(isTest: false))
            },
            .post(
                "broadcasts/test", .operate, "baton broadcast send --test", audit: "broadcast test",
                takes: "\(broadcastKeys), to[]"
            ) { try await $0.campaigns($1).testBroadcast($1.broadcast(isTest: true)) },
            .post("broadcasts/{id}/pause", .operate, audit: "broadcast pause") {
                try $1.fields { _ in }
                return try await $0.campaigns($1).pauseBroadcast($1.parameter, isPaused: true)
            },
            .post("broadcasts/{id}/resume", .operate, audit: "broadcast resume") {
                try $1.fields { _ in }
                return try await $0.campaigns($1).pauseBroadcast($1.parameter, isPaused: false)
            },
            .post("broadcasts/{id}/cancel", .operate, audit: "broadcast cancel") {
                try $1.fields { _ in }
                return try await $0.campaigns($1).cancelBroadcast($1.parameter)
            },
        ]
    }
}

extension HTTPRequest {
    /// Rejects other parameters, because a misspelt one would select the whole list.
    fileprivate func checkQuery(_ names: String...) throws(ServiceError) {
        guard let unknown = query.first(where: { !names.contains($0.name) }) else { return }
        throw ServiceError("\(unknown.name.prefix(100)): unknown parameter; expected \(names.joined(separator: ", "))")
    }

    fileprivate func broadcast(isTest: Bool) throws(ServiceError) -> BroadcastRequest {
        try fields { fields throws(RequestError) in try BroadcastRequest(&fields, isTest: isTest) }
    }
}

extension CampaignService.Row {
    fileprivate init(_ fields: ObjectReader) throws(RequestError) {
        var fields = fields
        self.init(
            address: try fields.text("email") ?? "",
            attributes: try fields.pairs("attributes", nullAsEmpty: true).map { Contact.Attribute($0, $1) })
        if let text = try fields.scalar("unsubscribed"), text != "false" {
            guard text == "true" || WallTime(rfc3339: text) != nil else {
                throw RequestError(.malformed, fields.path("unsubscribed"), "expected true, false or a time")
            }
            unsubscribed = text
        }
        if let text = try fields.text("origin") {
            origin = OptOut.Origin(rawValue: text)
            if origin == nil { throw RequestError(.malformed, fields.path("origin"), OptOut.Origin.expectation) }
            if unsubscribed == nil { throw RequestError(.malformed, fields.path("origin"), "needs unsubscribed") }
        }
        hasOptedIn = try fields.boolean("optIn") == true
        // Ignore the read-only fields, so that a contact from a response can be posted back unchanged.
        fields.ignore("added", "opened", "clicked")
        try fields.end()
    }
}

extension BroadcastRequest {
    fileprivate init(_ fields: inout ObjectReader, isTest: Bool) throws(RequestError) {
        self.init()
        (list, key, segment) = try (fields.text("list"), fields.nonEmptyText("key"), fields.nonEmptyText("segment"))
        (template, templateVersion) = try (fields.text("template"), fields.scalar("templateVersion"))
        (from, replyTo, tags) = try (fields.text("from"), fields.texts("replyTo"), fields.texts("tags"))
        (trackOpens, trackClicks) = try (fields.boolean("trackOpens"), fields.boolean("trackClicks"))
        (sendAt, again) = try (fields.nonEmptyText("sendAt"), fields.boolean("again"))
        excludeUnsubscribed = try fields.boolean("excludeUnsubscribed")
        restOf = try fields.nonEmptyText("restOf")
        (expectedContacts, by) = try (fields.integer("expectedContacts"), fields.text("by"))
        if isTest { to = try fields.texts("to") } else { dryRun = try fields.boolean("dryRun") }
    }
}
