package import HistoryRecording
package import MailHistory
package import HTTP
package import NodeServices

extension Endpoints {
    package static let findMail = Endpoint<Query<MailParameter>, WithRefusals<MailSearchAnswer>>
        .get(
            "mail", .read, "baton find", unlisted: [.ids, .rows, .addressPart])
    package static let report = Endpoint<Query<ReportParameter>, WithRefusals<ReportAnswer>>
        .get(
            "report", .read, "baton report", unlisted: [.links, .nodes, .counters, .day, .key])
    package static let reportProgress = QueryEndpoint<ReportProgressAnswer>
        .get("report/progress/{token}", .read, "how far the report that was requested with `progress=TOKEN` is")
    package static let reportPage = Endpoint<Query<ReportParameter>, ReportPage>.peerOnly("GET", "history/report")
    package static let historyExtent = Endpoint<Query<PeriodParameter>, HistoryExtentAnswer>
        .get(
            "history", .read, "the start date and disk usage of this node's message history",
            unlisted: [.since, .until])
    package static let erase = Endpoint<EraseRequest, EraseAnswer>.post("mail/erase", .administer, audit: "erase")
    package static let erasureProgress = QueryEndpoint<ErasureProgressAnswer>
        .get("mail/erasures/{id}", .read, "baton erase --wait")
    package static let historyOverview = QueryEndpoint<HistoryOverview>.peerOnly("GET", "history/overview")
    package static let committedOffsets = QueryEndpoint<[String: UInt64]>.peerOnly("GET", "history/committed")
    package static let historySegments = HistoryPageEndpoint<[String: MailHistory.SegmentPosition]>
        .peerOnly("GET", "history/segments")
    package static let historyTotals = HistoryPageEndpoint<[SegmentTotals]>
        .peerOnly("GET", "history/totals")
    package static let historyRows = HistoryPageEndpoint<SegmentRows>
        .peerOnly("GET", "history/rows")
    package static let compareHistory = Endpoint<NoBody, HTTPResponse>.peerOnly("POST", "history/compare")
    package static let compactJournals = Endpoint<NoBody, HTTPResponse>.peerOnly("POST", "history/compact")
}

extension EraseRequest: EndpointRequest {
    package static let fields = BodyField.all(in: Self("", by: nil, reason: nil))

    package init(body: JSONBody) throws(ServiceError) {
        self = try body.decode(like: #"{"address": "ann@example.net"}"#)
    }
}

package enum MailParameter: String, QueryParameter {
    case text, to, from, subject, messageId, queueId, user, upstream, tag, list, broadcast, state, reply, complained,
        late,
        uncertain, since, until, olderThan, id, before, limit, ids, rows, addressPart
}

package enum ReportParameter: String, QueryParameter {
    case by, since, until, provider, upstream, user, tag, compare, fill, limit, progress, links, nodes, counters, day,
        key
}

package enum PeriodParameter: String, QueryParameter { case since, until }

package enum ErasureParameter: String, QueryParameter { case at, key }

package enum HistoryPageParameter: String, QueryParameter { case day, journals, after }

package typealias HistoryPageEndpoint<Page> = Endpoint<Query<HistoryPageParameter>, Page>
