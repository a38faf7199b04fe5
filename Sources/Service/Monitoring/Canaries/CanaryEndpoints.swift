internal import HTTP
package import MailAPI
package import Node
package import NodeServices

extension Endpoints {
    package static let canaries = QueryEndpoint<CanariesAnswer>
        .get("upstreams/{name}/canaries", .read, "the upstream's recent canaries, as in `upstreams test`")
    package static let testUpstream = Endpoint<CanaryTestRequest, CanariesAnswer>
        .post("upstreams/{name}/test", .operate, audit: "upstreams test")
}

package struct CanaryTestRequest: StrictRequest, Encodable {
    package static let fields = BodyField.all(in: Self())

    package var from, to, node, by: String?

    package init() {}

    package init(_ fields: inout ObjectReader) throws(RequestError) {
        from = try fields.text("from")
        to = try fields.text("to")
        node = try fields.text("node")
    }
}

package struct CanariesAnswer: Codable, Sendable {
    package var canaries: [CanaryStatus]
    /// `canary.timeout`.
    package var timeoutSeconds: Double
}
