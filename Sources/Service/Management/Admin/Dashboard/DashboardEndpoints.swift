internal import HTTP
internal import MailAPI
internal import NodeServices
internal import SenderDomains

/// The endpoints that no command calls.
extension Endpoints {
    static let listeners = QueryEndpoint<ListenersAnswer>
        .get("listeners", .read, "where each node accepts mail over SMTP and HTTP")
    static let checkDomain = QueryEndpoint<DomainCheckAnswer>
        .get("domains/{name}/check", .read, "SPF, DKIM and DMARC as in `domain check`, with the node's resolver")
    static let sendTestMessage = Endpoint<TestMessageRequest, TestMessageAnswer>
        .post(
            "mail/test", .operate, "queues a test message with a fixed text, and returns its `id`", audit: "mail test")
}

struct ListenersAnswer: Codable, Sendable {
    struct Listener: Codable, Sendable {
        var host: String
        var port: UInt16
        /// `off`, `optional`, `required` or `implicit`.
        var tls: String
        /// `off`, `optional` or `required`.
        var authentication: String
    }

    struct Node: Codable, Sendable {
        var name: String
        var smtp: [Listener]
        var api: Listener?
        var relayFrom: [String]
        /// The host names in the certificates of these listeners.
        var certificateNames: [String]
    }

    var nodes: [Node]
    var silent: [String]
}

struct TestMessageRequest: StrictRequest, Encodable {
    static let fields = BodyField.all(in: Self())

    var from, to: String?

    init() {}

    init(_ fields: inout ObjectReader) throws(RequestError) {
        from = try fields.text("from")
        to = try fields.text("to")
    }
}

struct TestMessageAnswer: Codable, Sendable {
    var id: String
}
