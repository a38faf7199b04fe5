package import NodeServices

/// Announces the messages that an export will read, so that one audit entry covers them.
package struct ExportRequest: EndpointRequest, Codable {
    package static let fields = BodyField.all(in: Self(ids: []))

    package let ids: [String]
    let by: String?

    package init(ids: [String], by: String? = nil) {
        self.ids = ids
        self.by = by
    }

    package init(body: JSONBody) throws(ServiceError) { self = try body.decode(like: #"{"ids": ["01J…"]}"#) }
}

package struct ExportAnswer: Codable, Sendable {
    package let ticket: String

    package init(ticket: String) { self.ticket = ticket }
}

/// The parameters that tell the node how to audit a read of content.
package enum ContentAuditParameter: String, QueryParameter { case by, ticket }
