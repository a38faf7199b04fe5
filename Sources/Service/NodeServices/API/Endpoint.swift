package import HTTP
internal import Primitives

/// The namespace of the admin API's endpoints. Each feature adds its own, beside their request and response types.
package enum Endpoints {
    package static let prefix = "/api/v1/"
}

/// What the route table enforces for an endpoint, and what the manual says about it.
package struct EndpointDescription: Sendable {
    package enum Access: Hashable, Sendable {
        case role(AdminRole)
        /// Other nodes of the cluster only. For everyone else the endpoint does not exist.
        case peers
    }

    package enum DryRunSupport: Hashable, Sendable {
        /// The handler honours `"dryRun": true`.
        case supported
        /// The same, but the body is not searched for a misplaced `dryRun`, because its type rejects every unknown field.
        case checkedByHandler
        /// A request for a dry run is rejected before it reaches the handler.
        case rejected
    }

    package let method: String
    /// Relative to `Endpoints.prefix`. One segment may be a `{placeholder}`.
    package let path: String
    package let access: Access
    let requestType: any EndpointRequest.Type
    /// For the manual: the equivalent command, such as `baton queue list`, or else what the endpoint returns.
    package var summary = ""
    var queryParameterNames: [String] = []
    /// The action that the audit log records. Nil for queries and between nodes.
    package var auditAction: String?
    /// Nil for queries and between nodes.
    package var dryRun: DryRunSupport?
    /// Whether the handler writes a whole record from what this node knows, which on a stale node would undo a removal or a
    /// rotation. Removals and rules do not, so that an operator can always stop mail.
    package var needsMajority = false
    var acceptedFields: [String]?
    var acceptedNestedFields: [String]?

    /// The body's fields, apart from `by` and `dryRun`.
    var fields: [BodyField] {
        requestType.fields
            .filter { acceptedFields?.contains($0.name) ?? !["by", "dryRun"].contains($0.name) }
            .map { $0.keeping(members: acceptedNestedFields) }
    }

    /// For the manual: the query parameters of a GET, or the fields in the body of a POST.
    package var inputSummary: String { (queryParameterNames + fields.map(\.description)).joined(separator: ", ") }
}

/// One endpoint of the admin API. The server binds a handler to it, and commands and other nodes call it.
///
/// `Response` is sent as JSON, unless it is `HTTPResponse`.
package struct Endpoint<Request: EndpointRequest, Response>: Sendable {
    package private(set) var description: EndpointDescription
    private var pathParameter = ""
    private var queryItems: [(name: String, value: String)] = []
}

package typealias QueryEndpoint<Response> = Endpoint<NoBody, Response>

// MARK: Declaring

extension Endpoint {
    package static func get(_ path: String, _ role: AdminRole, _ summary: String) -> Self
    where Request == NoBody {
        Self(
            description: .init(
                method: "GET", path: path, access: .role(role), requestType: Request.self, summary: summary))
    }

    /// - Parameter unlisted: The parameters that the manual's table omits, such as those that only nodes send.
    package static func get<Name>(_ path: String, _ role: AdminRole, _ summary: String, unlisted: [Name] = []) -> Self
    where Request == Query<Name> {
        Self(
            description: .init(
                method: "GET", path: path, access: .role(role), requestType: Request.self, summary: summary,
                queryParameterNames: Name.allCases.filter { !unlisted.contains($0) }.map(\.rawValue)))
    }

    /// An endpoint that changes state, and so must name an audit action. The summary defaults to `baton` and that action.
    package static func post(
        _ path: String, _ role: AdminRole, _ summary: String? = nil, audit: String,
        dryRun: EndpointDescription.DryRunSupport = .rejected, needsMajority: Bool = false
    ) -> Self {
        Self(
            description: .init(
                method: "POST", path: path, access: .role(role), requestType: Request.self,
                summary: summary ?? "baton \(audit)", auditAction: audit, dryRun: dryRun, needsMajority: needsMajority))
    }

    /// An endpoint that only other nodes may call.
    package static func peerOnly(_ method: String, _ path: String) -> Self {
        Self(description: .init(method: method, path: path, access: .peers, requestType: Request.self))
    }

    /// Treats the other fields of a shared request type as unknown.
    package func acceptingFields(_ keys: Request.CodingKeys...) -> Self where Request: MultiEndpointRequest {
        var endpoint = self
        endpoint.description.acceptedFields = keys.map(\.stringValue)
        return endpoint
    }

    /// Treats the other fields of nested objects as unknown. With no keys, nested objects are not checked.
    package func acceptingNestedFields(_ keys: [any CodingKey]) -> Self {
        var endpoint = self
        endpoint.description.acceptedNestedFields = keys.map(\.stringValue)
        return endpoint
    }
}

// MARK: Calling

extension Endpoint {
    /// Fills in the path's placeholder.
    package subscript(parameter: String) -> Self {
        var endpoint = self
        endpoint.pathParameter = parameter
        return endpoint
    }

    package func query<Name>(_ query: Query<Name>) -> Self where Request == Query<Name> { appending(query) }

    /// Adds a query parameter, unless its value is nil.
    package func query<Name>(_ name: Name, _ value: String?) -> Self where Request == Query<Name> {
        query([name: value])
    }

    /// Asks for the responding node's data only.
    package var withLocalScope: Self { appending([CommonParameter.scope: "local"]) }

    /// Adds parameters that the request type does not describe, because it is the body of a POST.
    package func appending<Name>(_ query: Query<Name>) -> Self {
        var endpoint = self
        endpoint.queryItems += query.items
        return endpoint
    }

    /// Names the type of a response that depends on the request's parameters.
    package func returning<Body>(_: Body.Type) -> Endpoint<Request, Body> where Response == HTTPResponse {
        .init(description: description, pathParameter: pathParameter, queryItems: queryItems)
    }

    /// The percent-encoded path and query, relative to `Endpoints.prefix`.
    package var relativeURL: String {
        let query = queryItems.map { "\($0.name)=\($0.value.percentEncoded)" }.joined(separator: "&")
        return path(with: pathParameter.percentEncoded) + (query.isEmpty ? "" : "?" + query)
    }

    /// The request as it is sent to another node.
    package func request(bytes: [UInt8] = []) -> HTTPRequest {
        HTTPRequest(
            method: description.method, path: Endpoints.prefix + path(with: pathParameter), query: queryItems,
            body: bytes)
    }

    package func request(_ body: Request?) -> HTTPRequest where Request: Encodable {
        request(bytes: body.map { HTTPResponse.json($0).body } ?? [])
    }

    private func path(with parameter: String) -> String {
        description.path.split(bytes: "/").map { $0.hasPrefix("{") ? parameter : $0 }.joined(separator: "/")
    }
}
