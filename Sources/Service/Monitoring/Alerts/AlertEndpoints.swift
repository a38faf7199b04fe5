package import MailAPI
internal import HTTP
package import NodeServices

extension Endpoints {
    package static let alerts = QueryEndpoint<AlertChannelsAnswer>.get("alerts", .read, "baton alert list")
    package static let addAlert = Endpoint<AddAlertChannelRequest, AddedAlertChannelAnswer>
        .post("alerts", .administer, audit: "alert add", needsMajority: true)
    package static let testAlert = Endpoint<Attribution, DoneAnswer>
        .post("alerts/{name}/test", .operate, audit: "alert test")
    package static let removeAlert = Endpoint<Attribution, DoneAnswer>
        .post("alerts/{name}/remove", .administer, audit: "alert remove")
    package static let alertLedgers = QueryEndpoint<[String: AlertLedger]>.peerOnly("GET", "alerts/ledgers")
}

package struct AddAlertChannelRequest: StrictRequest, Encodable {
    package static let fields = BodyField.all(in: Self())

    package var name, url, format: String?
    package var allowPrivate = false
    package var to: [String] = []
    package var from, severity, by: String?

    package init() {}

    package init(_ fields: inout ObjectReader) throws(RequestError) {
        name = try fields.text("name")
        url = try fields.text("url")
        allowPrivate = try fields.boolean("allowPrivate") ?? false
        format = try fields.text("format")
        from = try fields.text("from")
        to = try fields.texts("to")
        severity = try fields.text("severity")
    }
}
