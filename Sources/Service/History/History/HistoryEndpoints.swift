package import HTTP
package import NodeServices

extension Endpoints {
    package static let findMail = QueryEndpoint<WithRefusals<FindAnswer>>
        .get(
            "mail", .read, "baton find",
            query: [
                "to", "from", "subject", "messageId", "queueId", "user", "upstream", "state", "reply", "complained",
                "late", "uncertain", "since", "until", "id", "limit",
            ])
    package static let report = QueryEndpoint<WithRefusals<ReportAnswer>>
        .get(
            "report", .read, "baton report",
            query: ["by", "since", "until", "provider", "upstream", "user", "tag", "compare", "fill"])
    package static let historyExtent = QueryEndpoint<HistoryAnswer>
        .get("history", .read, "the start date and disk usage of this node's message history")
    package static let erase = Endpoint<EraseRequest, EraseAnswer>.post("mail/erase", .administer, audit: "erase")
    package static let erasureProgress = QueryEndpoint<ErasureAnswer>
        .get("mail/erasures/{id}", .read, "baton erase --wait")
    package static let historyPart = QueryEndpoint<HTTPResponse>.peer("GET", "history/{part}")
    package static let compareHistory = Endpoint<NoBody, HTTPResponse>.peer("POST", "history/compare")
    package static let compactJournals = Endpoint<NoBody, HTTPResponse>.peer("POST", "history/compact")
}

extension EraseRequest: EndpointRequest {
    package static let fields = BodyField.all(in: Self("", by: nil, reason: nil))

    package init(body: JSONBody) throws(ServiceError) {
        self = try body.decode(like: #"{"address": "ann@example.net"}"#)
    }
}
