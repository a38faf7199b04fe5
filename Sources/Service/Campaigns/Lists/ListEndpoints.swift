internal import Contacts
internal import HTTP
package import MailAPI
package import NodeServices
internal import Primitives
internal import Suppressions

extension Endpoints {
    package static let lists = Endpoint<Query<ListParameter>, ListsAnswer>.get(
        "lists", .read, "baton list show", unlisted: [.key])
    package static let list = Endpoint<Query<ListParameter>, ListAnswer>.get(
        "lists/{name}", .read, "baton segment list", unlisted: [.key])
    /// The role `read` gives no access to the attributes of contacts.
    package static let contacts = Endpoint<Query<ContactsParameter>, ContactsAnswer>
        .get("lists/{name}/contacts", .operate, "baton list export", unlisted: [.key])
    package static let previewSegment = Endpoint<Query<SegmentParameter>, SegmentPreview>
        .get("lists/{name}/preview", .operate, "baton segment preview", unlisted: [.key])
    package static let removeList = Endpoint<ListRemovalRequest, DoneAnswer>
        .post("lists/{name}/remove", .operate, audit: "list delete")
    package static let addContacts = Endpoint<ContactsRequest, ContactsChange>
        .post("lists/{name}/contacts", .operate, audit: "list add", dryRun: .checkedByHandler)
    package static let removeContacts = Endpoint<ContactRemovalRequest, ContactsChange>
        .post("lists/{name}/contacts/remove", .operate, audit: "list remove", dryRun: .checkedByHandler)
    package static let setListTitle = Endpoint<ListTitleRequest, DoneAnswer>
        .post("lists/{name}/title", .operate, audit: "list title")
    package static let addSegment = Endpoint<SegmentRequest, DoneAnswer>
        .post("lists/{name}/segments", .operate, audit: "segment add")
    package static let removeSegment = Endpoint<SegmentRemovalRequest, DoneAnswer>
        .post("lists/{name}/segments/remove", .operate, audit: "segment remove")
}

package struct ListRemovalRequest: CampaignRequest, Encodable {
    package static let fields = BodyField.all(in: Self())

    package var key: String?
    package var by: String?

    package init(key: String? = nil, by: String? = nil) {
        self.key = key
        self.by = by
    }

    package init(_ fields: inout ObjectReader) throws(RequestError) {
        key = try fields.nonEmptyText("key")
    }
}

package struct ListTitleRequest: CampaignRequest, Encodable {
    package static let fields = BodyField.all(in: Self(title: ""))

    package var title: String
    package var key: String?
    package var by: String?

    package init(title: String, key: String? = nil, by: String? = nil) {
        self.title = title
        self.key = key
        self.by = by
    }

    package init(_ fields: inout ObjectReader) throws(RequestError) {
        key = try fields.nonEmptyText("key")
        title = try fields.text("title") ?? ""
    }
}

package struct SegmentRequest: CampaignRequest, Encodable {
    package static let fields = BodyField.all(in: Self(name: "", filter: ""))

    package var name: String
    package var filter: String
    package var key: String?
    package var by: String?

    package init(name: String, filter: String, key: String? = nil, by: String? = nil) {
        self.name = name
        self.filter = filter
        self.key = key
        self.by = by
    }

    package init(_ fields: inout ObjectReader) throws(RequestError) {
        key = try fields.nonEmptyText("key")
        name = try fields.text("name") ?? ""
        filter = try fields.text("filter") ?? ""
    }
}

package struct SegmentRemovalRequest: CampaignRequest, Encodable {
    package static let fields = BodyField.all(in: Self(name: ""))

    package var name: String
    package var key: String?
    package var by: String?

    package init(name: String, key: String? = nil, by: String? = nil) {
        self.name = name
        self.key = key
        self.by = by
    }

    package init(_ fields: inout ObjectReader) throws(RequestError) {
        key = try fields.nonEmptyText("key")
        name = try fields.text("name") ?? ""
    }
}

package struct ContactRemovalRequest: CampaignRequest, Encodable {
    package static let fields = BodyField.all(in: Self(emails: [], dryRun: false))

    package var emails: [String]
    package var dryRun: Bool
    package var key: String?
    package var by: String?

    package init(emails: [String], dryRun: Bool, key: String? = nil, by: String? = nil) {
        self.emails = emails
        self.dryRun = dryRun
        self.key = key
        self.by = by
    }

    package init(_ fields: inout ObjectReader) throws(RequestError) {
        key = try fields.nonEmptyText("key")
        dryRun = try fields.boolean("dryRun") == true
        emails = try fields.texts("emails")
    }
}

/// Not `Encodable`, because an import encodes each contact while it reads the file.
package struct ContactsRequest: CampaignRequest {
    package static let fields = [
        BodyField("contacts", .list, nestedFields: CampaignService.ContactRow.fields), BodyField("key"),
    ]

    let key: String?
    let dryRun: Bool
    let contacts: [CampaignService.ContactRow]

    package init(_ fields: inout ObjectReader) throws(RequestError) {
        key = try fields.nonEmptyText("key")
        dryRun = try fields.boolean("dryRun") == true
        contacts = try fields.objects("contacts").map(CampaignService.ContactRow.init)
    }
}

extension CampaignService.ContactRow {
    fileprivate static let fields = [
        BodyField("email"), BodyField("attributes", .object), BodyField("unsubscribed"), BodyField("origin"),
        BodyField("optIn"),
    ]

    fileprivate init(_ fields: ObjectReader) throws(RequestError) {
        var fields = fields
        self.init(
            address: try fields.text("email") ?? "",
            attributes: try fields.pairs("attributes", nullAsEmpty: true).map { Contact.Attribute($0, $1) })
        if let text = try fields.scalarText("unsubscribed"), text != "false" {
            guard text == "true" || WallTime(rfc3339: text) != nil else {
                throw RequestError(.malformed, fields.path("unsubscribed"), "expected true, false or a time")
            }
            unsubscribed = text
        }
        if let text = try fields.text("origin") {
            origin = OptOut.Origin(rawValue: text)
            if origin == nil {
                throw RequestError(.malformed, fields.path("origin"), OptOut.Origin.expectedValuesMessage)
            }
            if unsubscribed == nil { throw RequestError(.malformed, fields.path("origin"), "needs unsubscribed") }
        }
        hasOptedIn = try fields.boolean("optIn") == true
        // Ignore the read-only fields, so that a contact from a response can be posted back unchanged.
        fields.ignore("added", "opened", "clicked")
        try fields.rejectUnreadFields()
    }
}

package enum ListParameter: String, QueryParameter { case key }

package enum ContactsParameter: String, QueryParameter { case key, email, after, limit }

package enum SegmentParameter: String, QueryParameter { case key, segment, limit }
